// What the tests of a program need: lazy clients, fake timers and test groups.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { connect as dial } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { createClient } from "synod-client";
import { startGroup } from "synod-client/testing";
import { equal, fails, group, PATIENCE_MS, scenario, until } from "./group.js";

test("a lazy client reads the environment at its first use", async (context) => {
  const original = process.env;
  context.after(() => (process.env = original));
  process.env = { ...group.env, SYNOD_TIMEOUT: "wrong" };
  await createClient().close();
  assert.throws(() => createClient({ timeout: 1 } as never), /unknown option/);
  await using client = createClient({ application: "lazy" });
  const [hits, lock] = [client.counter("hits"), client.lock("l")];
  await fails("INVALID", hits.get(), /SYNOD_TIMEOUT/);
  process.env = { ...group.env, SYNOD_GROUP: "", SYNOD_TIMEOUT: "1m" };
  equal(client.connected, false);
  equal(await Promise.all([hits.increment(), lock.run(({ held }) => held)]), [1n, true]);
  equal([client.connected, client.group], [true, "default/test"]);
});

scenario("a client uses no global timer", async (_, connect, context) => {
  const timers = (["setTimeout", "setInterval", "setImmediate"] as const).map((name) =>
    context.mock.method(globalThis, name),
  );
  equal(await (await connect()).counter("hits").increment(), 1n);
  equal(
    timers.map(({ mock }) => mock.callCount()),
    [0, 0, 0],
  );
});

test("a test group takes manifests", async () => {
  const manifests = [
    "kind: PartitionGroup\nmetadata: {name: shop}\nspec: {partitions: 1, replicas: 1}",
    "kind: Primitive\nmetadata: {name: jobs}\nspec: {group: shop, kind: Queue, queue: {maxDeliveries: 5}}",
  ].map((text) => `apiVersion: synod.dev/v1alpha1\n${text}`);
  await fails("INVALID", startGroup({ manifests, replicas: 3 }), /replicas/);
  await using shop = await startGroup({ manifests });
  const client = await shop.connect({ timeoutMs: PATIENCE_MS });
  equal([client.group, await client.queue("jobs").options()], ["default/shop", { maxDeliveries: 5 }]);
});

test("a test group ends when its process is killed", { timeout: 2 * PATIENCE_MS }, async (context) => {
  const TMPDIR = mkdtempSync(join(tmpdir(), "synod-killed-"));
  context.after(() => rmSync(TMPDIR, { recursive: true, maxRetries: 5 }));
  const program =
    'require("./dist/testing.js").startGroup({ partitions: 1 }).then((it) => console.log(it.addresses[0]))';
  const cwd = new URL("../../", import.meta.url);
  const child = spawn(process.execPath, ["--eval", program], { cwd, env: { ...process.env, TMPDIR } });
  const port = Number(String((await once(child.stdout, "data"))[0]).split(":")[1]);
  const listens = (): Promise<boolean> => {
    const socket = dial(port, "127.0.0.1");
    return once(socket, "connect").then(
      () => (socket.destroy(), true),
      () => false,
    );
  };
  assert.ok(await listens());
  child.kill("SIGKILL");
  await until(async () => !(await listens()));
});
