import js from "@eslint/js";
import { defineConfig } from "eslint/config";
import ts from "typescript-eslint";

const TOOL_GLOBALS = ["Buffer", "Response", "console", "expect", "exports", "process", "require", "test"];

export default defineConfig(
  { ignores: ["build", "dist", "src/gen"] },
  js.configs.recommended,
  {
    files: ["{bench,tools}/**/*.{js,mjs}"],
    languageOptions: { globals: Object.fromEntries(TOOL_GLOBALS.map((name) => [name, "readonly"])) },
  },
  // Only `check tools` installs its imports, and then checks its types.
  { files: ["tools/**/*.ts"], extends: [ts.configs.recommended] },
  {
    files: ["**/*.ts"],
    ignores: ["tools/**"],
    extends: [ts.configs.strictTypeChecked],
    languageOptions: { parserOptions: { projectService: true } },
    rules: {
      "@typescript-eslint/explicit-module-boundary-types": "error",
      "@typescript-eslint/no-confusing-void-expression": ["error", { ignoreArrowShorthand: true }],
      "@typescript-eslint/no-floating-promises": [
        "error",
        { allowForKnownSafeCalls: [{ from: "package", package: "node:test", name: "test" }] },
      ],
      "@typescript-eslint/no-unnecessary-condition": ["error", { allowConstantLoopConditions: true }],
      "@typescript-eslint/restrict-template-expressions": ["error", { allowNumber: true }],
    },
  },
);
