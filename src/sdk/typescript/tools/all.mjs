// Builds and runs the programs of this directory with the installed package.

import assert from "node:assert/strict";
import { exec } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { after, test } from "node:test";
import { promisify } from "node:util";
import { startGroup } from "synod-client/testing";

const group = await startGroup({ partitions: 1 });
/** No package can be found from here. */
const outside = mkdtempSync(`${tmpdir()}/synod-bundle-`);
after(async () => {
  await group.stop();
  rmSync(outside, { recursive: true });
});

async function run(command) {
  const PATH = `${process.cwd()}/node_modules/.bin:${process.env.PATH}`;
  const env = { ...process.env, ...group.env, PATH, SYNOD_TIMEOUT: "1m", NEXT_TELEMETRY_DISABLED: "1" };
  try {
    return (await promisify(exec)(command, { env, timeout: 600_000 })).stdout;
  } catch (error) {
    assert.fail(`${error.message}${error.stdout}`);
  }
}

const bundle = (options, file) =>
  `esbuild main.js --bundle --platform=node ${options} --outfile=${outside}/${file} && cd ${outside} && node ${file}`;
const REQUIRE = 'import { createRequire } from "node:module"; const require = createRequire(import.meta.url);';

const COMMANDS = {
  CommonJS: "node main.js",
  NestJS:
    "tsc --module commonjs --target es2022 --strict --noImplicitAny false --types node --experimentalDecorators --emitDecoratorMetadata nest.ts && node nest.js",
  "a minified CommonJS bundle": bundle("--minify", "bundle.cjs"),
  "an ES module bundle": bundle(`--format=esm --banner:js='${REQUIRE}'`, "bundle.mjs"),
};

for (const [name, command] of Object.entries(COMMANDS))
  test(`a lock is renewed in ${name}`, async () => assert.equal(await run(command), "renewed\n"));

test("a lock is renewed in Jest, and fake timers stop nothing", () => run("jest"));

test("a lock is renewed in Next.js", async () => {
  await run("next build next");
  assert.equal(readFileSync("next/.next/server/app/index.body", "utf8"), "renewed");
});
