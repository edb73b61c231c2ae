// Completes dist after tsc: marks it as CommonJS, puts the code of the renewal thread into a string, gives grpc-js
// real timers, and collects the licenses of the bundled code.

import { buildSync } from "esbuild";
import { copyFileSync, readdirSync, readFileSync, writeFileSync } from "node:fs";

const notices = new Set();

/** Records the license files of the package of a file, and the file's own copyright header. */
function credit(file) {
  const [root, name] = /^.*node_modules\/((?:@[^/]+\/)?[^/]+)/.exec(file) ?? [];
  if (!root) return;
  const texts = readdirSync(root)
    .filter((each) => /^(licen[cs]e|notice)/i.test(each))
    .map((each) => readFileSync(`${root}/${each}`, "utf8"));
  const header = /^\/\/ Copyright.*\n(?:\/\/.*\n)*|^ \* Copyright.*\n/m.exec(readFileSync(file, "utf8")) ?? [];
  for (const text of [...texts, ...header]) notices.add(`==== ${name} ====\n\n${text}`);
}

function bundle(file, options = {}) {
  const { outputFiles, metafile } = buildSync({
    entryPoints: [file],
    bundle: true,
    platform: "node",
    target: "node26",
    legalComments: "eof",
    metafile: true,
    write: false,
    ...options,
  });
  Object.keys(metafile.inputs).forEach(credit);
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

writeFileSync("dist/THIRD-PARTY-LICENSES.txt", [...notices].sort().join("\n"));
