import js from "@eslint/js";
import { defineConfig } from "eslint/config";
import ts from "typescript-eslint";

const TOOL_GLOBALS = [
  "AbortController",
  "Buffer",
  "Response",
  "console",
  "expect",
  "exports",
  "jest",
  "process",
  "require",
  "test",
];
const TIMERS = [
  "clearInterval",
  "clearTimeout",
  "performance",
  "queueMicrotask",
  "setImmediate",
  "setInterval",
  "setTimeout",
];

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
      // It contradicts the first rule.
      "@typescript-eslint/no-unnecessary-type-annotations": "off",
      "@typescript-eslint/restrict-template-expressions": ["error", { allowNumber: true }],
    },
  },
  // These tests pass arguments that only JavaScript allows.
  { files: ["test/input.ts"], rules: { "@typescript-eslint/no-unsafe-never": "off" } },
  // A test of the program can replace these.
  {
    files: ["src/**/*.ts"],
    ignores: ["src/protocol/{grpc,timers}.ts"],
    rules: {
      "no-restricted-globals": ["error", ...TIMERS.map((name) => ({ name, message: "Use timers.ts." }))],
      "no-restricted-imports": ["error", { name: "@grpc/grpc-js", message: "Use grpc.ts." }],
      "no-restricted-properties": [
        "error",
        ...["hrtime", "nextTick"].map((property) => ({ object: "process", property })),
      ],
    },
  },
);
