// The types for data and statistics, against the real server.

import assert from "node:assert/strict";
import { createHash, randomBytes } from "node:crypto";
import { Readable } from "node:stream";
import { bytes, json } from "synod-client";
import { equal, fails, pluck, scenario, some, take, until } from "./group.js";

scenario("counter keeps all 64 bits", async (client) => {
  const counter = client.counter("hits");
  const watch = await counter.watch();
  equal(await counter.get(), 0n);
  equal(await counter.set(2n ** 63n - 2n), 0n);
  equal(await counter.increment(), 2n ** 63n - 1n);
  equal(await counter.decrement(2n ** 53n + 1n), 2n ** 63n - 2n ** 53n - 2n);
  await fails("CONFLICT", counter.set(1, { ifValue: 7 }));
  equal(pluck(await take(watch, 2), "value"), [2n ** 63n - 2n, 2n ** 63n - 1n]);
  await counter.expire(0);
  equal(await counter.set(-5, { ifValue: 0 }), 0n);
  equal(await client.primitives(), [{ name: "hits", type: "counter" }]);
  equal([await counter.destroy(), await counter.destroy()], [true, false]);
});

scenario("value has conditional writes and expires", async (client) => {
  const value = client.value("motd", json<number[]>());
  const watch = await value.watch();
  equal(await value.get(), undefined);
  const { version } = await value.insert([1]);
  await fails("ALREADY_EXISTS", value.insert([2]));
  equal((await value.set([3], { ifVersion: version })).previous, { value: [1], version });
  await fails("CONFLICT", value.remove({ ifVersion: version }));
  equal((await value.remove())?.value, [3]);
  await value.set([4], { ttlMs: 100 });
  const events = await take(watch, 5);
  equal(pluck(events, "type"), ["inserted", "updated", "removed", "inserted", "removed"]);
  equal(await value.remove(), undefined);
});

scenario("map covers all partitions", async (client) => {
  const map = client.map("users");
  const keys = Array.from({ length: 30 }, (_, at) => `k${at + 10}`);
  await Promise.all(keys.map((key) => map.put(key, key)));
  equal(await map.size(), 30);
  equal(await take(map.keys()), keys);
  equal(pluck(await take(map.entries({ prefix: "k2", start: "k25", limit: 3 })), "value"), ["k25", "k26", "k27"]);
  const { version } = some(await map.get("k10"));
  await map.update("k10", "new", { ifVersion: version });
  await fails("CONFLICT", map.put("k10", "late", { ifVersion: version }));
  await fails("NOT_FOUND", map.update("absent", ""));
  await fails("ALREADY_EXISTS", map.insert("k10", ""));
  equal(await map.increment("sum", 2n ** 60n + 1n), 2n ** 60n + 1n);
  equal([(await map.remove("k10"))?.value, await map.remove("k10"), await map.has("k11")], ["new", undefined, true]);
  equal(await map.clear(), 30);
});

scenario("map transaction changes all keys or none", async (client) => {
  const map = client.map("accounts");
  const keys = ["a", "b", "c", "d", "e", "f"];
  await map.transact(keys.map((key) => ({ op: "insert", key, value: "1" })));
  await fails(
    "CONFLICT",
    map.transact([
      { op: "put", key: "a", value: "2" },
      { op: "check", key: "b", version: 0 },
    ]),
  );
  const results = await map.transact([
    { op: "read", key: "a" },
    { op: "remove", key: "b" },
    { op: "update", key: "c", value: "3" },
  ]);
  equal(
    results.map(({ previous }) => previous?.value),
    ["1", "1", "1"],
  );
  equal(pluck(await take(map.entries()), "value"), ["1", "3", "1", "1", "1"]);
});

scenario("map with a policy evicts entries", async (client) => {
  const cache = client.map("cache");
  const options = { eviction: { maxEntries: 3, policy: "oldest" } } as const;
  equal(await cache.configure(options), true);
  equal(await cache.options(), options);
  await Promise.all(Array.from({ length: 20 }, (_, at) => cache.put(`k${at}`, "v")));
  await until(async () => (await cache.stats()).evictions >= 17);
  assert.ok((await cache.size()) <= 3);
});

scenario("set has versions, snapshots and watches", async (client) => {
  const set = client.set("online");
  equal([await set.add("bob"), await set.add("bob"), await set.add("alice", { ifVersion: 0 })], [true, false, true]);
  await fails("CONFLICT", set.remove("bob", { ifVersion: (await set.version("bob")) + 1n }));
  const { items, cursor } = await set.snapshot();
  equal(items, ["alice", "bob"]);
  equal([await set.remove("bob"), await set.has("bob"), await set.size()], [true, false, 1]);
  const [event] = await take(await set.watch({ after: cursor }), 1);
  equal(event, { type: "removed", element: "bob", expired: false, cursor: event?.cursor });
});

scenario("multimap combines keys and reads all pages", async (client) => {
  const teams = client.multimap("teams");
  const watch = await teams.watch({ key: "dev" });
  equal(await teams.add("ops", ["alice", "bob"]), 2);
  await teams.replace("dev", ["bob", "carol"]);
  equal(await take(teams.union(["ops", "dev"])), ["alice", "bob", "carol"]);
  equal(await take(teams.intersection(["ops", "dev"])), ["bob"]);
  equal(await take(teams.difference(["ops", "dev"])), ["alice"]);
  equal(
    [await teams.remove("ops", ["bob"]), await teams.sample("ops"), await teams.has("ops", "bob")],
    [1, "alice", false],
  );
  equal(pluck(await take(watch, 1), "type"), ["replaced"]);
  const many = Array.from({ length: 1100 }, (_, at) => String(1000 + at));
  for (let at = 0; at < many.length; at += 100) await teams.add("all", many.slice(at, at + 100));
  equal([await take(teams.values("all")), await teams.count("all")], [many, 1100]);
  await teams.expire("all", 100, { ifVersion: await teams.version("all") });
  await until(async () => (await teams.size()) === 2);
});

scenario("hash changes fields of a key", async (client) => {
  const hash = client.hash("profiles");
  const watch = await hash.watch();
  const { added, version } = await hash.set("alice", { city: "Oslo", logins: "1" });
  equal([added, await hash.increment("alice", "logins"), await hash.count("alice")], [2, 2n, 2]);
  equal(await hash.get("alice", "city"), { name: "city", value: "Oslo", version });
  await fails("ALREADY_EXISTS", hash.set("alice", new Map([["city", "Rome"]]), { ifAbsent: true }));
  equal(pluck(await take(hash.fields("alice")), "value"), ["Oslo", "2"]);
  await hash.expire("alice", null);
  equal(
    [await hash.remove("alice", ["city"]), await take(hash.keys()), await hash.removeKey("alice")],
    [1, ["alice"], 1],
  );
  equal(pluck(await take(watch, 4), "type"), ["updated", "updated", "removed", "deleted"]);
});

scenario("list keeps its order and moves values", async (client) => {
  const list = client.list("steps");
  const watch = await list.watch();
  equal(await list.append(["build", "deploy"], { ifVersion: 0 }), 2);
  await list.insert(1, ["lint", "test"]);
  await fails("CONFLICT", list.append(["x"], { ifVersion: 0 }));
  await list.set(0, "", { ifVersion: await list.version() });
  equal([await list.remove(1), await list.get(1), await list.get(9)], [["lint"], "test", undefined]);
  equal(await take(list.values()), ["", "test", "deploy"]);
  for (const name of ["a", "b"]) await list.moveTo(name);
  equal([await take(client.list("a").values()), await client.list("b").get(0)], [[""], "test"]);
  equal([await list.trim(0, 1), await list.size(), await list.clear()], [0, 1, 1]);
  equal(pluck(await take(watch, 4), "type"), ["inserted", "inserted", "updated", "removed"]);
});

scenario("indexed map selects by key and index", async (client) => {
  const map = client.indexedMap("releases");
  const watch = await map.watch();
  for (const key of ["v1", "v2", "v3"]) await map.append(key, key);
  equal((await map.update(2, "beta")).previous?.value, "v2");
  equal([(await map.get("v2"))?.index, (await map.remove("v1"))?.value, await map.get(1n)], [2n, "v1", undefined]);
  equal(pluck(await take(map.entries({ backward: true })), "value"), ["v3", "beta"]);
  equal([(await map.first({ after: 2 }))?.key, await map.size(), await map.clear()], ["v3", 2, 2]);
  equal(pluck(await take(watch, 6), "type").slice(2), ["appended", "updated", "removed", "cleared"]);
});

scenario("keyspace has revisions, transactions and history", async (client) => {
  const space = client.keyspace("settings");
  const watch = await space.watch({ prefix: "a/" });
  const first = await space.put("a/1", "red");
  await space.put("b", "other");
  const swap = {
    if: [{ key: "a/1", value: "red" }],
    success: [
      { op: "put", key: "a/1", value: "blue" },
      { op: "put", key: "a/2", value: "" },
    ],
    failure: [{ op: "get", key: { prefix: "a/" } }],
  } as const;
  equal((await space.transact(swap)).succeeded, true);
  equal(pluck(some((await space.transact(swap)).results[0]), "value"), ["blue", ""]);
  equal((await space.get("a/1", { revision: first }))?.value, "red");
  equal(pluck(await take(space.entries({ start: "a/2" })), "key"), ["a/2", "b"]);
  equal(
    [await space.size(), await space.remove({ prefix: "a/" }), await space.size({ start: "", end: "" })],
    [3, 2, 0],
  );
  equal(pluck(await take(space.history("a/1")), "type"), ["removed", "put", "put"]);
  equal(
    (await take(watch, 3)).map(({ changes }) => pluck(changes, "type")),
    [["put"], ["put", "put"], ["removed", "removed"]],
  );
  await space.compact(await space.revision());
  await fails("COMPACTED", space.watch("b", { after: first }));
});

scenario("the cursor of a keyspace resumes a watch, but not on a later keyspace with its name", async (client) => {
  const space = client.keyspace("settings");
  const watch = await space.watch();
  for (const key of "ab") await space.put(key, "");
  const { cursor } = some((await take(watch, 1))[0]);
  equal(
    [watch.cursor, (await take(await space.watch({ prefix: "" }, { after: cursor }), 1))[0]?.changes[0]?.key],
    [cursor, "b"],
  );
  await space.destroy();
  for (const key of "abc") await space.put(key, "");
  await fails("COMPACTED", space.watch({ prefix: "" }, { after: cursor }), /deleted/);
});

scenario("a watch can start with the existing entries", async (client) => {
  const [map, set] = [client.map("m"), client.set("s")];
  await Promise.all([map.put("a", "1"), map.put("b", "2"), set.add("a"), set.add("bb")]);
  const watches = [
    await map.watch({ initial: true }),
    await map.watch({ initial: true, key: "b", after: "" }),
  ] as const;
  const elements = await set.watch({ initial: true, key: "b" });
  await Promise.all([map.put("b", "3"), set.add("b")]);
  const events = await take(watches[0], 3);
  equal(
    [pluck(events, "value"), pluck(events, "initial"), events.map(({ cursor }) => cursor !== "")],
    [
      ["1", "2", "3"],
      [true, true, undefined],
      [false, false, true],
    ],
  );
  equal(
    [pluck(await take(watches[1], 2), "value"), pluck(await take(elements, 1), "initial")],
    [["2", "3"], [undefined]],
  );
  await map.put("b", "4");
  equal(pluck(await take(await map.watch({ initial: true, after: events[2]?.cursor }), 1), "value"), ["4"]);
});

scenario("an existing handle creates no primitive", async (client) => {
  const map = client.map("m", json()).existing();
  await fails("NOT_FOUND", map.put("a", 1));
  await fails("NOT_FOUND", map.get("a"));
  await fails("NOT_FOUND", client.lock("l").existing().acquire());
  equal(await client.primitives(), []);
  await client.map("m").create();
  await map.put("a", 1);
  equal([(await map.get("a"))?.value, await map.get("b")], [1, undefined]);
});

scenario("lists and sketches expire", async (client) => {
  const sketches = [client.hyperloglog("h"), client.countMin("c"), client.topK("k"), client.tDigest("t")] as const;
  await Promise.all([sketches[0].add(["a"]), sketches[1].add(["a"]), sketches[2].add(["a"]), sketches[3].add([1])]);
  for (const sketch of sketches) {
    await sketch.expire(0, { ifVersion: await sketch.version() });
    equal(await sketch.version(), 0n);
  }
  await client.list("l").append(["a"]);
  await client.list("l").expire(0);
  equal(await client.list("l").size(), 0);
});

scenario("keyspace reads a large range in pages", async (client) => {
  const space = client.keyspace("large", bytes);
  for (const key of "abcdef") await space.put(key, new Uint8Array(600_000));
  equal(pluck(await take(space.entries()), "key").join(""), "abcdef");
  equal(pluck(await take(space.entries({ prefix: "" }, { limit: 5 })), "key").join(""), "abcde");
});

scenario("objects are streamed in both directions", async (client) => {
  const files = client.objects("files");
  const watch = await files.watch();
  const content = randomBytes(700_000);
  const info = await files.put("big", Readable.from([content.subarray(0, 5), content.subarray(5)]), { metadata: "m" });
  equal([info.size, info.sha256], [700_000, createHash("sha256").update(content).digest("hex")]);
  assert.ok(Buffer.concat(await take(some(await files.get("big")))).equals(content));
  await files.put("empty", "", { ifVersion: 0 });
  await fails("CONFLICT", files.put("empty", "x", { ifVersion: 0 }));
  equal(await some(await files.get("empty")).text(), "");
  equal(pluck(await take(files.list()), "metadata"), ["m", ""]);
  equal([await files.remove("big"), await files.get("big")], [true, undefined]);
  equal(pluck(await take(watch, 3), "type"), ["stored", "stored", "removed"]);
});

scenario("Bloom filter merges and clears", async (client) => {
  const [seen, other] = [client.bloom("seen"), client.bloom("other")];
  const watch = await seen.watch();
  equal(await seen.add(["a", Uint8Array.of(255)]), [true, true]);
  await other.add(["b"]);
  await seen.merge(other, { ifVersion: await seen.version() });
  equal([await seen.hasMany(["a", "b", "c"]), (await seen.info()).capacity], [[true, true, false], 10_000]);
  await seen.clear();
  equal(await seen.has("a"), false);
  equal(pluck(await take(watch, 1), "type"), ["added"]);
});

scenario("HyperLogLog, count-min, top-k and t-digest estimate and merge", async (client) => {
  const visitors = client.hyperloglog("visitors");
  await visitors.add(["a", "b", "a"]);
  await client.hyperloglog("h").add(["c"]);
  for (const name of ["h", "absent"]) await visitors.merge(client.hyperloglog(name));
  equal(await visitors.count(), 3n);

  const views = client.countMin("views");
  equal(await views.add(["a", { item: "b", count: 3 }]), [1, 3]);
  await client.countMin("c").add(["a"]);
  await views.merge(client.countMin("c"));
  equal([await views.counts(["a", "z"]), await views.total()], [[2, 0], 5n]);

  const top = client.topK("top");
  await top.configure({ k: 2 });
  await top.add(["rust", "go", "rust"]);
  await client.topK("t").add([{ item: "go", count: 5 }]);
  await top.merge(client.topK("t"));
  equal(
    [await top.list(), await top.counts(["go"])],
    [
      [
        { item: "go", count: 6 },
        { item: "rust", count: 2 },
      ],
      [6],
    ],
  );

  const latency = client.tDigest("latency");
  await latency.add([10, 20, 30]);
  await client.tDigest("d").add([40, 500]);
  await latency.merge(client.tDigest("d"));
  equal(
    [await latency.quantiles([0.5]), await latency.valuesAt([0]), await latency.trimmedMean(0, 1)],
    [[30], [10], 120],
  );
  equal([await latency.info(), pluck(await latency.ranks([500]), "rank")], [{ count: 5n, min: 10, max: 500 }, [5n]]);
});

scenario("every type with options returns them", async (client) => {
  const check = async <O extends object>(
    primitive: { configure(options: O): Promise<boolean>; options(): Promise<O> },
    options: O,
  ): Promise<void> => {
    await fails("NOT_FOUND", primitive.options());
    await primitive.configure(options);
    equal(await primitive.options(), options);
  };
  await Promise.all([
    check(client.counter("a"), { defaultTtlMs: 5000 }),
    check(client.set("b"), { defaultTtlMs: 5000 }),
    check(client.multimap("c"), { maxLen: 5 }),
    check(client.hash("d"), { eviction: { maxBytes: 2n ** 60n + 1n } }),
    check(client.list("e"), { maxLen: 5 }),
    check(client.indexedMap("f"), { maxLen: 5 }),
    check(client.queue("g"), { maxDeliveries: 5 }),
    check(client.semaphore("h"), { limit: 5 }),
    check(client.keyspace("i"), { history: 5 }),
    check(client.stream("j"), { subjects: ["a.>"], retention: "workQueue", rejectNew: true }),
    check(client.stream("discarding"), { retention: "interest", maxMessages: 5, discardOld: true }),
    check(client.bloom("k"), { capacity: 5, errorsPerMillion: 5 }),
    check(client.hyperloglog("l"), { precision: 10 }),
    check(client.countMin("m"), { width: 5, depth: 5 }),
    check(client.tDigest("n"), { compression: 50 }),
    check(client.objects("o"), { maxLen: 5 }),
  ]);
  equal([await client.value("p").create(), await client.value("p").create()], [true, false]);
});

scenario("version 0 means that the data must not exist", async (client) => {
  const [map, value, hash] = [client.map("m"), client.value("v"), client.hash("h")];
  for (const write of [
    (ifVersion: bigint) => map.put("a", "", { ifVersion, keepTtl: true }),
    (ifVersion: bigint) => value.set("", { ifVersion }),
    (ifVersion: bigint) => hash.set("a", { b: "" }, { ifVersion }),
  ]) {
    await fails("CONFLICT", write(1n));
    const { version } = await write(0n);
    await fails("CONFLICT", write(0n));
    await write(version);
  }
  const steps = [{ op: "put", key: "b", value: "", ifVersion: 0 }] as const;
  await map.transact(steps);
  await fails("ALREADY_EXISTS", map.transact(steps));
});
