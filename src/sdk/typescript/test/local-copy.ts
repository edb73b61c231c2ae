// Local copies of maps, and the TTLs of entries.

import assert from "node:assert/strict";
import { json } from "synod-client";
import { equal, fails, pluck, scenario, take, until } from "./group.js";

scenario("local copy outlives its signal, and follows its map until it is closed", async (client) => {
  const [prices, loading] = [client.map("prices", json<number>()), new AbortController()];
  await prices.put("apple", 3);
  await client.map("prices").put("broken", "{");
  const copy = await prices.localCopy({ signal: loading.signal });
  loading.abort();
  equal([copy.current, copy.get("apple")?.value, copy.get("pear")], [true, 3, undefined]);
  assert.throws(() => copy.get("broken"), { code: "INVALID" });
  await using texts = await client.map("prices").localCopy();
  await prices.clear();
  await until(() => texts.entries().length === 0);
  const keys = ["b", "\uff21", "\u{1f350}"];
  await prices.transact(keys.map((key) => ({ op: "put", key, value: 4 })));
  await until(() => keys.every((key) => copy.get(key)?.value === 4));
  equal(pluck(copy.entries(), "key"), keys);
  await copy.close();
  equal(copy.current, false);
  assert.throws(() => copy.get("apple"), { code: "CANCELLED" });
  await fails("INVALID", prices.localCopy({ maxBytes: 0 }));
  await fails("CANCELLED", prices.localCopy({ signal: loading.signal }));
});

scenario("local copy survives changes that exceed its limit for a moment", async (client) => {
  const prices = client.map("prices");
  await prices.put("old", "1");
  await using copy = await prices.localCopy({ maxBytes: 150 });
  // Both keys are on one partition.
  await prices.transact([
    { op: "put", key: "new7", value: "2" },
    { op: "remove", key: "old" },
  ]);
  await until(() => copy.current && pluck(copy.entries(), "key").join() === "new7");
});

scenario("map changes the TTL and the value separately", async (client) => {
  const sessions = client.map("sessions");
  equal(await sessions.expire("ada", 3_600_000), false);
  await sessions.put("ada", "a", { ttlMs: 3_600_000, keepTtl: true });
  await fails("INVALID", sessions.update("ada", "b", { ttlMs: 3_600_000, keepTtl: true }));
  const { version } = await sessions.update("ada", "b", { keepTtl: true });
  equal(await sessions.expire("ada", null), true);
  equal(await sessions.get("ada"), { value: "b", version });
  const watch = await sessions.watch();
  await sessions.expire("ada", 1);
  equal(pluck(await take(watch, 1), "type"), ["removed"]);
});
