// Completes dist after tsc: marks it as CommonJS, puts the code of the renewal thread into a string, and gives grpc-js
// real timers.

import { buildSync } from "esbuild";
import { copyFileSync, writeFileSync } from "node:fs";

function bundle(file, options = {}) {
  const { outputFiles } = buildSync({
    entryPoints: [file],
    bundle: true,
    platform: "node",
    target: "node20",
    legalComments: "eof",
    write: false,
    ...options,
  });
  return outputFiles[0].text;
}

copyFileSync("src/package.json", "dist/package.json");

const thread = bundle("dist/protocol/renewal-thread.js", { minifyWhitespace: true });
writeFileSync("dist/protocol/renewal-source.js", `exports.source = ${JSON.stringify(thread)};\n`);

// grpc-js has no option for its timers, and no call ends while they are fake.
const GLOBALS = ["setTimeout", "clearTimeout", "setInterval", "clearInterval", "setImmediate", "Date"];
const grpc = bundle("src/protocol/grpc.ts", {
  banner: { js: '"use strict";\nconst realTimers = require("./timers.js");' },
  define: {
    ...Object.fromEntries(GLOBALS.map((name) => [name, `realTimers.${name}`])),
    "process.nextTick": "realTimers.nextTick",
  },
});
writeFileSync("dist/protocol/grpc.js", grpc);
