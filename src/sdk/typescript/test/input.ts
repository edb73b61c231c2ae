// Bad input gets an error that names the cause.

import assert from "node:assert/strict";
import { bytes, type CallOptions, connect, json } from "synod-client";
import { startGroup } from "synod-client/testing";
import { Counter } from "#internal/gen/synod/counter/v1/counter_pb.js";
import { Caller } from "#internal/primitives/primitive.js";
import { fails, group, PATIENCE_MS, scenario, some, take, unavailable, until } from "./group.js";
import { Proxy } from "./proxy.js";

scenario("arguments that would lose information are rejected", async (client) => {
  const [counter, map] = [client.counter("hits"), client.map("m")];
  await fails("INVALID", counter.increment(2 ** 53), /delta is 9007199254740992: .*bigint/);
  await fails("INVALID", counter.set(2n ** 63n), /value is 9223372036854775808n/);
  await fails("INVALID", map.put("a", "", { ttlMs: 0.5 }), /ttlMs is 0.5/);
  await fails("INVALID", map.update("a", "", { ifVersion: 0 }), /needs existing data/);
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

scenario("a misspelled option is rejected with the allowed ones, before any effect", async (client) => {
  const [map, queue, stream, space] = [client.map("m"), client.queue("q"), client.stream("s"), client.keyspace("k")];
  const [lock, election, consumer, work] = [client.lock("l"), client.election("e"), stream.consumer("c"), () => 0];
  const [typo, ttl] = [{ timeout: 100 } as never, { ttl: 100 } as never];
  await fails("INVALID", map.put("a", "", ttl), /unknown option "ttl": use ifVersion, ttlMs, skipIfEqual, .*ifFence/);
  for (const name of ["TTL", "ttl_ms", "ttlSeconds", "tllMs", "if_version", "ifVerison", "ifFense", "singal"])
    await fails("INVALID", map.put("a", "", { [name]: 1 }), new RegExp(`unknown option "${name}"`));
  const calls = [
    () => map.get("a", typo),
    () => map.watch(typo),
    () => take(map.keys(typo)),
    () => map.snapshot(typo),
    () => map.transact([{ op: "put", key: "a", value: "", ttl: 100 } as never]),
    () => client.value("v").watch(typo),
    () => client.primitives(typo),
    () => client.lockAll(["a"], typo),
    () => lock.acquire(typo),
    () => lock.tryAcquire(typo),
    () => lock.run(work, typo),
    () => client.semaphore("p").acquire(typo),
    () => election.campaign("a", typo),
    () => election.enter("a", typo),
    () => election.lead("a", work, typo),
    () => queue.receive(typo),
    () => queue.consume(typo),
    () => queue.work(work, typo),
    () => take(queue.jobs("ready", typo)),
    () => stream.publish("s", "", typo),
    () => stream.publishMany([{ subject: "s", value: "", header: [] } as never]),
    () => stream.follow(typo),
    () => consumer.fetch(1, typo),
    () => consumer.work(work, typo),
    () => space.lease(1000, typo),
    () => space.watch("a", typo),
    () => space.transact({ sucess: [] } as never),
    () => space.transact({ success: [{ op: "put", key: "a", value: "", leas: 100 } as never] }),
    () => client.objects("o").put("a", "data", typo),
    () => client.bloom("b").merge(client.bloom("c"), typo),
    () => startGroup(typo),
  ];
  await fails("INVALID", map.put("a", "", { fence: 1 } as never), /unknown option "fence"/);
  await fails("INVALID", space.remove({ start: "a", stop: "b" } as never), /unknown option "stop"/);
  await fails("INVALID", space.transact({ compare: [], success: [] } as never), /unknown option "compare"/);
  for (const call of calls) await fails("INVALID", call(), /unknown option "(timeout|ttl|header|sucess|leas)": use \w/);
  assert.deepEqual(await client.primitives(), []);
});

scenario("a wrong option neither widens a purge nor drops a condition", async (client) => {
  const [map, stream] = [client.map("m"), client.stream("s")];
  await stream.publish("a", "1");
  for (const wrong of [{ kepe: 9 }, { subject: "b" }, { filter: "a", beforeSequence: 1 }, { keep: 0, subject: "b" }])
    await fails("INVALID", stream.purge(wrong), /unknown option/);
  assert.equal(await stream.purge(), 1);
  for (const name of ["expectedVersion", "verison", "timout"])
    await fails("INVALID", map.put("a", "", { [name]: 1 }), /unknown option/);
  await fails("INVALID", client.lock("l").acquire({ wiat: 1 } as never), /unknown option/);
});

scenario("a condition that is undefined is rejected", async (client) => {
  const [map, stream, none] = [client.map("m"), client.stream("s"), { ifVersion: undefined }];
  const calls = [
    () => map.put("a", "", none),
    () => map.remove("a", none),
    () => map.transact([{ op: "put", key: "a", value: "", ...none }]),
    () => client.value("v").set("", none),
    () => client.list("l").append([""], none),
    () => client.objects("o").put("a", "", none),
    () => map.put("a", "", { ifFence: undefined }),
    () => client.counter("c").set(1, { ifValue: undefined }),
    () => stream.publish("a", "", { ifSequence: undefined }),
    () => stream.publishMany([{ subject: "a", value: "", ifSubjectSequence: undefined }]),
  ];
  for (const call of calls) await fails("INVALID", call(), /^if\w+ is undefined: /);
  assert.deepEqual(await client.primitives(), []);
});

scenario("an empty argument never removes everything", async (client) => {
  const [space, stream] = [client.keyspace("k"), client.stream("s")];
  await Promise.all([space.put("a", ""), space.put("b", ""), stream.publish("a", ""), stream.publish("a.b", "")]);
  for (const key of [{ prefix: "" }, { prefix: new Uint8Array() }, { start: "" }, { start: "a", end: undefined }]) {
    await fails("INVALID", space.remove(key), /clear\(\)|end is undefined/);
    await fails("INVALID", space.transact({ success: [{ op: "remove", key }] }), /clear\(\)|end is undefined/);
  }
  for (const options of [{ filter: "" }, { filter: undefined }, { before: undefined }, { keep: undefined }])
    await fails("INVALID", stream.purge(options), /^(filter|before|keep) is /);
  assert.deepEqual(
    [await space.remove({ start: "", end: "a" }), await space.clear(), await stream.purge({ filter: ">" })],
    [0, 2, 2],
  );
});

scenario("an option of another method or language is rejected, before any effect", async (client) => {
  const [map, set, stream] = [client.map("m"), client.set("e"), client.stream("s")];
  await Promise.all([map.put("a", "1"), set.add("a"), stream.publish("a", "1")]);
  const consumer = await stream.createConsumer("c", { acknowledgment: "none" });
  const delivery = some((await consumer.fetch(1))[0]);
  const calls = [
    () => map.clear({ prefix: "b" } as never),
    () => map.clear({ prefix: undefined } as never),
    () => set.clear({ prefix: "b" } as never),
    () => map.put("a", "2", { ifAbsent: true } as never),
    () => map.increment("a", 1, { ttlMs: 1000 } as never),
    () => stream.publish("a", "2", { messageId: "1" } as never),
    () => client.queue("q").enqueue("a", { jobId: "1" } as never),
    () => client.topK("t").add([{ item: "a", count: 1, weight: 2 } as never]),
    () => take(client.keyspace("k").entries("a", { limit: 0, reverse: true } as never)),
    () => delivery.ack({ nack: true } as never),
    () => delivery.reject({ failed: true } as never),
  ];
  for (const call of calls) await fails("INVALID", call(), /unknown option "\w+": use \w/);
  await fails("INVALID", map.clear(new Map([["prefix", "b"]]) as never), /an object with options/);
  assert.deepEqual(
    [(await map.get("a"))?.value, await set.size(), (await stream.info()).messages, (await client.primitives()).length],
    ["1", 1, 1, 3],
  );
});

/** Yields the methods that have a parameter `options`, with the names of the parameters before it. */
function* methodsOf(handle: object): Generator<[string, string[]]> {
  for (let type = handle; type !== Object.prototype; type = Object.getPrototypeOf(type) as object) {
    for (const [name, { value }] of Object.entries(Object.getOwnPropertyDescriptors(type))) {
      const before = /^(?:async )?\*?\w+\(([^)]*?)\boptions\b/.exec(typeof value === "function" ? String(value) : "");
      if (before) yield [name, Array.from(some(before[1]).matchAll(/(\w+)[^,]*,/g), (match) => some(match[1]))];
    }
  }
}

scenario("every method rejects an unknown option", async (client) => {
  const factories = Object.getOwnPropertyNames(Object.getPrototypeOf(client)).filter((name) =>
    /^\w+\(name\b/.test(String(Reflect.get(client, name))),
  );
  const handles = factories.map((name) => (Reflect.get(client, name) as (name: string) => object).call(client, name));
  const candidacy = await client.election("held").enter("a");
  handles.push(client, client.stream("s").consumer("c"), candidacy, await candidacy.elected());
  const internal = ["read", "write", "send", "changes", "changesAfterEntries", "chunks", "collect", "limits"];
  let count = 0;
  for (const handle of handles) {
    // Any other parameter gets a string.
    const samples: Record<string, unknown> = {
      ...Object.fromEntries(["values", "items", "steps", "list", "receipts", "locks"].map((name) => [name, []])),
      ...{ work: () => 0, handle: () => 0, other: handle, settings: {}, count: 1, ttlMs: 1000, state: "ready" },
      ...(handle.constructor.name === "Keyspace" && { steps: {} }),
    };
    for (const [name, parameters] of methodsOf(handle)) {
      if (internal.includes(name)) continue;
      const call = async (): Promise<unknown> => {
        const method = Reflect.get(handle, name) as (...all: unknown[]) => object;
        const result = method.call(handle, ...parameters.map((each) => samples[each] ?? "1"), { color: "red" });
        return Symbol.asyncIterator in result ? await take(result as AsyncIterable<unknown>) : result;
      };
      const expected = { code: "INVALID", message: /unknown option "color"/ };
      await assert.rejects(call, expected, `${handle.constructor.name}.${name}`);
      count++;
    }
  }
  assert.ok(count > 250, `only ${count} methods`);
});

/** The compiler rejects a method that does not name its options. */
export class Forgetful extends Caller {
  async get(options: CallOptions & { more?: boolean }): Promise<void> {
    // @ts-expect-error: `more` is not named.
    await this.read(Counter.method.get, {}, options);
    // @ts-expect-error: the options are not checked.
    await this.context.core.call(Counter.method.get, {}, options);
  }
}

scenario("a value that the codec rejects fails only its own access, and names its key", async (client) => {
  const [map, space, hash, list, value, indexed] = [
    client.map("m", json()),
    client.keyspace("k", json()),
    client.hash("h", json()),
    client.list("l", json()),
    client.value("v", json()),
    client.indexedMap("i", json()),
  ];
  const rejected = { code: "INVALID", message: /key "typo"/ };
  await client.map("m").put("typo", "{oops");
  await fails("INVALID", map.get("typo"), rejected.message);
  const watch = await map.watch({ initial: true });
  await map.put("typo", { fixed: true });
  const [bad, repaired] = await take(watch, 2);
  assert.throws(() => bad?.value, rejected);
  assert.ok(repaired?.type === "updated");
  assert.deepEqual([bad?.key, repaired.value], ["typo", { fixed: true }]);
  assert.throws(() => repaired.previous.value, rejected);

  const watches: AsyncIterable<object>[] = await Promise.all([
    space.watch(),
    hash.watch(),
    indexed.watch(),
    list.watch(),
    value.watch(),
  ]);
  for (const [key, text] of [
    ["typo", "{oops"],
    ["good", "1"],
  ] as const) {
    await client.keyspace("k").put(key, text);
    await client.hash("h").set(key, { field: text });
    await client.indexedMap("i").append(key, text);
    await client.list("l").append([text]);
    await client.value("v").set(text);
  }
  const toJson = (event: object): string =>
    JSON.stringify(event, (name, field: unknown) =>
      name === "previous" || typeof field === "bigint" ? undefined : field,
    );
  for (const [at, each] of watches.entries()) {
    const outcomes = await Promise.allSettled(
      (await take(each, 2)).map((event) => Promise.resolve(event).then(toJson)),
    );
    const errors = outcomes.flatMap((outcome) => (outcome.status === "rejected" ? [String(outcome.reason)] : []));
    assert.equal(errors.length, 1);
    assert.match(errors.join(), at < 3 ? rejected.message : /cannot decode/);
  }
});
