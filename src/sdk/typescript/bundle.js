// Completes dist after tsc: marks it as CommonJS, and puts the code of the renewal thread into a string.

import { buildSync } from "esbuild";
import { copyFileSync, writeFileSync } from "node:fs";

copyFileSync("src/package.json", "dist/package.json");

const { outputFiles } = buildSync({
  entryPoints: ["dist/protocol/renewal-thread.js"],
  bundle: true,
  platform: "node",
  target: "node20",
  minifyWhitespace: true,
  legalComments: "eof",
  write: false,
});
writeFileSync("dist/protocol/renewal-source.js", `exports.source = ${JSON.stringify(outputFiles[0].text)};\n`);
