// Bad input gets an error that names the cause.

import assert from "node:assert/strict";
import { bytes, connect, json } from "synod-client";
import { startGroup } from "synod-client/testing";
import { fails, group, PATIENCE_MS, scenario, take, unavailable, until } from "./group.js";
import { Proxy } from "./proxy.js";

scenario("arguments that would lose information are rejected", async (client) => {
  const [counter, map] = [client.counter("hits"), client.map("m")];
  await fails("INVALID", counter.increment(2 ** 53), /delta is 9007199254740992: .*bigint/);
  await fails("INVALID", counter.set(2n ** 63n), /value is 9223372036854775808n/);
  await fails("INVALID", map.put("a", "", { ttlMs: 0.5 }), /ttlMs is 0.5/);
  await fails("INVALID", map.put("a", "", { ifVersion: 0 }), /insert/);
  await fails("INVALID", map.put("\ud800", ""), /key is .*well-formed/);
  await fails("INVALID", map.put("a", 1 as never), /cannot encode a value for "m"/);
  await fails("INVALID", client.map("m", json()).put("a", undefined), /JSON/);
  await fails("INVALID", map.clear("a" as never), /an object with options/);
  await fails("INVALID", map.configure({ maxEntries: 1 } as never), /unknown option "maxEntries": use eviction/);
  await fails("INVALID", map.configure({ eviction: { policy: "lru" as never } }), /"leastRecentlyUsed"/);
  await fails("INVALID", map.watch({ after: "17" }), /cursor/);
  await fails("INVALID", map.get("a", { timeoutMs: NaN }), /timeoutMs/);
  await fails("INVALID", client.bloom("b").add("abc" as never), /items is 'abc': use an array/);
  await fails("INVALID", client.lock("l").acquire({ leaseMs: 1 }), /leaseMs is 1: .*100/);
  await fails("INVALID", client.objects("o").put("a", 7 as never), /content/);
  await fails("INVALID", client.keyspace("k").remove({} as never), /keys/);
  assert.equal(
    (await fails("CANCELLED", counter.increment(1, { signal: AbortSignal.abort() }))).mayHaveHappened,
    false,
  );
  assert.deepEqual(await client.primitives(), []);
});

scenario("a wrong type, size or codec fails only its own call", async (client) => {
  const map = client.map("m", bytes);
  await map.put("binary", Uint8Array.of(255));
  await fails("FORBIDDEN", client.counter("m").increment(), /map/i);
  // On a slow host, an attempt can time out before the node has read it. Then the client cannot know its outcome.
  const sizes = [1_048_577, 40_000_000].map((size) =>
    until(async () => {
      const error = await fails("INVALID", map.put("a", new Uint8Array(size)), /\d{7}/);
      assert.equal(error.retryable, false);
      return !error.mayHaveHappened;
    }),
  );
  await Promise.all([...sizes, map.put("largest", new Uint8Array(1_048_576))]);
  await fails("INVALID", take(client.map("m").entries()), /cannot decode/);
  await client.map("m").put("binary", "\ufefftext");
  assert.equal((await client.map("m").get("binary"))?.value, "\ufefftext");
});

scenario("a wrong address or group is named", async (_, __, context) => {
  const stopped = await Proxy.start(context);
  stopped.stop();
  const refused = await unavailable(
    (timeoutMs) => connect(stopped.address, { timeoutMs }),
    new RegExp(`${stopped.address}.*ECONNREFUSED`),
  );
  assert.equal(refused.retryable, true);
  await fails("INVALID", connect("no address"), /host:port/);
  await fails("INVALID", connect([]), /at least one/);
  await fails("INVALID", connect(group.addresses, { timeout: 1 } as never), /unknown option "timeout"/);
  await fails("INVALID", connect(group.addresses, { ca: "rubbish" }), /PEM/);
  await fails("NOT_SUPPORTED", connect(group.controller), /check the address/);
  await fails("NOT_FOUND", group.connect({ group: "absent" }), /absent/);
  await using client = await connect([stopped.address, ...group.addresses], { timeoutMs: PATIENCE_MS });
  assert.equal(client.group, "default/test");
});

scenario("the test helper reports why a group does not start", async () => {
  await fails("INVALID", startGroup({ program: "./absent" }), /set SYNOD/);
  await fails("INVALID", startGroup({ partitions: 0 }), /partitions/);
});
