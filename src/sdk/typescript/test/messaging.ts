// Queues and streams, against the real server.

import assert from "node:assert/strict";
import { json } from "synod-client";
import { counts, equal, fails, PATIENCE_MS, pluck, scenario, some, take, until } from "./group.js";

scenario("queue delivers until a message is acknowledged or dead", async (client) => {
  const queue = client.queue("jobs");
  const watch = await queue.watch();
  await queue.configure({ maxDeliveries: 2 });
  await queue.pushMany(["a", "b", "c"]);
  await queue.push("urgent", { priority: 9 });
  equal(pluck(await take(queue.jobs("ready")), "value"), ["urgent", "a", "b", "c"]);
  for (const deliveries of [1, 2]) {
    const message = some(await queue.receive());
    equal([message.value, message.deliveries, await message.reject()], ["urgent", deliveries, true]);
  }
  equal(pluck(await take(queue.jobs("dead")), "value"), ["urgent"]);
  const message = some(await queue.receive());
  await message.extend(60_000);
  equal([await message.ack(), await message.ack()], [true, false]);
  equal([await queue.moveTo("done"), await client.queue("done").pop(), await queue.redrive()], ["b", "b", 1]);
  equal(await counts(queue), { ready: 2 });
  equal([await queue.clear(), await queue.receive({ waitMs: 200 })], [2, undefined]);
  equal(pluck(await take(watch, 1), "type"), ["pushed"]);
});

scenario("receive waits, and an abort withdraws it", async (client) => {
  const queue = client.queue("jobs");
  const abort = new AbortController();
  const aborted = fails("CANCELLED", queue.receive({ waitMs: PATIENCE_MS, signal: abort.signal }));
  await until(async () => (await queue.status()).waiting === 1);
  abort.abort();
  await aborted;
  await until(async () => (await queue.status()).waiting === 0);
  const waiting = queue.receive({ waitMs: PATIENCE_MS });
  await until(async () => (await queue.status()).waiting === 1);
  await queue.push("a");
  equal((await waiting)?.value, "a");
});

scenario("consume takes only as many messages as the loop has finished", async (client) => {
  const queue = client.queue("jobs");
  await queue.pushMany(["a", "b", "c", "d"]);
  equal(pluck(await take(await queue.consume(), 3), "value"), ["a", "b", "c"]);
  equal((await queue.receive())?.value, "d");
});

scenario("a malformed message can be rejected", async (client) => {
  await client.queue("jobs").pushMany(["{", "1"]);
  const [bad, good] = await client.queue("jobs", json()).receiveMany(2);
  assert.throws(() => bad?.value, { code: "INVALID" });
  equal([await bad?.reject(), good?.value], [true, 1]);
});

scenario("stream stores, deduplicates and purges messages", async (client) => {
  const stream = client.stream("orders");
  const watch = await stream.watch();
  equal(await stream.publish("o.eu", "a", { id: "1", headers: { to: ["x", "y"] } }), {
    sequence: 1n,
    duplicate: false,
  });
  equal(await stream.publish("o.eu", "a", { id: "1" }), { sequence: 1n, duplicate: true });
  await fails("CONFLICT", stream.publish("o.eu", "b", { ifSubjectSequence: 0 }));
  await stream.publishMany(
    [
      { subject: "o.us", value: "b" },
      { subject: "o.eu", value: "c" },
    ],
    { ifSequence: 1 },
  );
  equal(
    [(await stream.get(1))?.headers.get("to"), (await stream.get("o.eu"))?.value, await stream.get(9)],
    [["x", "y"], "c", undefined],
  );
  equal(pluck(await take(stream.messages({ filter: "*.eu" })), "value"), ["a", "c"]);
  equal(
    [await stream.purge({ before: 0 }), await stream.purge({ filter: "o.eu", keep: 1 }), await stream.remove(2)],
    [0, 1, true],
  );
  const { messages, lastSequence } = await stream.info();
  equal([messages, lastSequence, pluck(await take(watch, 1), "type")], [1, 3n, ["appended"]]);
});

scenario("stream consumers pull and get pushed messages", async (client) => {
  const stream = client.stream("orders");
  await stream.publishMany(["a", "b", "c", "d"].map((value) => ({ subject: "o", value })));
  const consumer = await stream.createConsumer("billing", { start: 2n, maxDeliveries: 5 });
  const first = some((await consumer.fetch(1))[0]);
  equal([first.value, await first.extend(), await first.reject()], ["b", true, true]);
  const pushed = await take(await consumer.consume({ prefetch: 2 }), 3);
  equal(
    [pluck(pushed, "value"), pluck(pushed, "deliveries")],
    [
      ["b", "c", "d"],
      [2, 1, 1],
    ],
  );
  equal(await Promise.all(pushed.map((each) => each.ack())), [true, true, true]);
  const { options, pending } = await consumer.info();
  equal([options.start, options.maxDeliveries, pending], [2n, 5, 0]);
  const last = await stream.createConsumer("last", { start: "last", acknowledgment: "none" });
  equal(await some((await last.fetch(5, { waitMs: PATIENCE_MS }))[0]).ack(), true);
  equal(await consumer.destroy(), true);
  await fails(
    "NOT_FOUND",
    consumer.consume().then((messages) => messages.next()),
  );
});

scenario("a closed subscription returns its messages without counting a delivery", async (client) => {
  const queue = client.queue("jobs");
  await queue.pushMany(["a", "b", "c"]);
  const subscription = await queue.consume({ prefetch: 16, maxDeliveries: 1, visibilityMs: 600_000 });
  await until(async () => (await queue.status()).running === 3);
  equal(await (await take(subscription, 1))[0]?.ack(), true);
  await until(async () => (await queue.status()).ready === 2);
  equal(
    (await take(queue.jobs("ready"))).map(({ record }) => record.deliveries),
    [0, 0],
  );
});

scenario("another client settles queue messages by receipt, and redrives one dead letter", async (client, connect) => {
  const [queue, other] = [client.queue("jobs"), (await connect()).queue("jobs")];
  await queue.pushMany(["a", "b", "c", "d"]);
  const receipts = pluck(await queue.receiveMany(4, { maxDeliveries: 1 }), "receipt");
  await other.extend(some(receipts[0]), 60_000);
  equal([await other.ack(receipts.slice(0, 2)), await other.reject(receipts)], [2, 2]);
  const [c = "", d = ""] = (await take(queue.jobs("dead"))).map(({ deadLetterId }) => `@dead-${some(deadLetterId)}`);
  equal((await queue.job(d))?.value, "d");
  equal([await queue.cancel(c), await queue.retry(d)], ["dead", "dead"]);
  equal(
    [await queue.retry(d), await queue.job(d), await queue.retry(`@dead-${2n ** 64n}`)],
    [undefined, undefined, undefined],
  );
  equal(pluck(await take(queue.jobs("ready")), "value"), ["d"]);
  assert.ok((await queue.version()) > 0n);
  await fails("INVALID", other.ack(["rubbish"]), /receipt/);
});

scenario("a consumer has a backlog and failed messages, and settles by receipt", async (client) => {
  const stream = client.stream("orders");
  await stream.publishMany(["a", "b", "c", "d", "e"].map((value) => ({ subject: "o", value })));
  const consumer = await stream.createConsumer("billing");
  const deliveries = await consumer.fetch(4);
  const first = some(deliveries[0]);
  equal(
    [await consumer.backlog(), await Promise.all([first.extend(), first.extend(), first.ack()])],
    [1, [true, true, true]],
  );
  const [late, ...receipts] = await consumer.extend(pluck(deliveries, "receipt"));
  equal(
    [
      late,
      await consumer.ack(receipts.slice(0, 2).map(some), { failed: true }),
      await consumer.reject(receipts.map(some)),
    ],
    [undefined, 2, 1],
  );
  equal(pluck(await take(consumer.failed()), "value"), ["b", "c"]);
  equal(
    [await consumer.redrive(2), await consumer.redrive(3, { discard: true }), await consumer.redrive(3)],
    [true, true, false],
  );
  equal(pluck(await consumer.fetch(9), "value").sort(), ["b", "d", "e"]);
});

scenario("follow yields stored and new messages without a consumer", async (client) => {
  const stream = client.stream("orders");
  const publish = (...subjects: string[]) => stream.publishMany(subjects.map((subject) => ({ subject, value: "" })));
  await publish("eu.1", "eu.2", "us.3");
  const follower = await stream.follow({ start: 2, filter: "eu.*" });
  equal((await follower.next()).value?.subject, "eu.2");
  const next = follower.next();
  await publish("us.4");
  await publish("eu.5");
  equal((await next).value?.subject, "eu.5");
  await stream.destroy();
  await fails("COMPACTED", follower.next(), /deleted/);
});
