// The examples, the manual and the conformance driver.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { readdirSync, readFileSync } from "node:fs";
import { createInterface } from "node:readline";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { group, PATIENCE_MS, some } from "./group.js";
import "../examples/testing.js";

const root = new URL("../../", import.meta.url);

function run(program: string, ...args: string[]) {
  const env = { ...group.env, SYNOD_APPLICATION: program };
  return promisify(execFile)(process.execPath, [fileURLToPath(new URL(`build/${program}.js`, root)), ...args], {
    env,
    timeout: PATIENCE_MS,
  });
}

const OUTPUTS = {
  first: "admin\n1n\nanother client was faster\n",
  locks: "v2\ntrue\n",
  flags: "on true\n",
  watches: "apple pear\n",
  messages: "resize\norders.eu.1 book\n",
  worker: "photo.jpg\n",
  observing: "true\n",
};

for (const [name, stdout] of Object.entries(OUTPUTS)) {
  test(`example ${name} prints its results and exits`, async () => {
    assert.deepEqual({ ...(await run(`examples/${name}`)) }, { stdout, stderr: "" });
  });
}

test("example jobs finds its dead letter, and logs the error", async () => {
  const { stdout, stderr } = await run("examples/jobs");
  assert.equal(stdout, "false\ndead Never: no such customer\n");
  assert.match(stderr, /has failed: no such customer \(ID "invoice\/17", no retry\)/);
});

test("example leader works until SIGTERM, and resigns", async () => {
  await using client = await group.connect({ application: "examples/leader", timeoutMs: PATIENCE_MS });
  const leader = run("examples/leader");
  assert.equal((await client.queue("ticks").receive({ waitMs: PATIENCE_MS }))?.value, "tick");
  leader.child.kill();
  assert.deepEqual({ ...(await leader) }, { stdout: "", stderr: "" });
  assert.equal((await client.election("scheduler").get()).leader, undefined);
});

test("the code in the manual is from the examples", () => {
  const unindented = (path: string): string => readFileSync(new URL(path, root), "utf8").replace(/^ +/gm, "");
  const examples = readdirSync(new URL("examples", root)).map((file) => unindented(`examples/${file}`));
  const blocks = [...unindented("../../../docs/typescript.md").matchAll(/```ts\n([^]*?)\n```/g)];
  assert.ok(blocks.length > 0);
  for (const part of blocks.flatMap(([, block]) => some(block).split("\n\n"))) {
    assert.ok(
      examples.some((example) => example.includes(part)),
      part,
    );
  }
});

test("the conformance driver responds, and ends with its input", async () => {
  const driver = run("conformance");
  const input = driver.child.stdin;
  const lines = createInterface({ input: driver.child.stdout ?? assert.fail() })[Symbol.asyncIterator]();
  const next = async (): Promise<unknown> => JSON.parse((await lines.next()).value as string);
  assert.deepEqual(await next(), { ready: true });
  const steps = [
    [{ op: "counter.increment", name: "c", delta: 2 }, { value: 2 }],
    [{ op: "map.transact", name: "m", inserts: { b: "1", a: "2" } }, {}],
    [{ op: "map.keys", name: "m" }, { keys: ["a", "b"] }],
    [{ op: "map.get", name: "m", key: "c" }, {}],
    [{ op: "map.watch", name: "m" }, {}],
    [{ op: "queue.push", name: "q", value: "v" }, {}],
    [{ op: "queue.move", name: "q", destination: "r" }, { value: "v" }],
    [{ op: "queue.take", name: "r", waitMs: 1000 }, { value: "v" }],
  ];
  for (const [id, [request, ok]] of steps.entries()) {
    input?.write(`${JSON.stringify({ id, ...request })}\n`);
    assert.deepEqual(await next(), { id, ok });
  }
  input?.end();
  assert.equal((await driver).stderr, "");
  assert.ok(Number((await run("conformance", "bench", "0.2")).stdout) > 0);
});
