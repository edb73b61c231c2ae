// The worker and the leader loop.

import assert from "node:assert/strict";
import { test } from "node:test";
import { json } from "synod-client";
import { delayAfter } from "#internal/primitives/worker.js";
import { aborted, counts, equal, fails, Log, PATIENCE_MS, scenario, some, take, until } from "./group.js";
import { Proxy } from "./proxy.js";

scenario("a worker acknowledges, and rejects after a failure or a bad value", async (client, connect) => {
  const [logger, stop, seen] = [new Log(), new AbortController(), [] as string[]];
  const queue = (await connect({ logger })).queue("q", json<string>());
  await client.queue("q").pushMany(['"good"', "secret", '"flaky"']);
  const worker = queue.work(
    ({ value, deliveries }) => {
      seen.push(`${value} ${deliveries}`);
      if (value === "flaky" && deliveries === 1) throw new Error("not now");
    },
    { retryDelayMs: 20, maxDeliveries: 2, signal: stop.signal },
  );
  await until(async () => seen.length === 3 && (await queue.status()).dead === 1);
  stop.abort();
  await worker;
  equal(seen, ["good 1", "flaky 1", "flaky 2"]);
  equal(await counts(queue), { dead: 1 });
  assert.ok(logger.has(/^warn .*not now/) && logger.has(/^warn .*cannot decode/) && !logger.has(/secret/));
  equal((await take(queue.jobs("dead"))).length, 1);
});

test("the retry delay doubles up to its maximum", () => {
  equal(
    [1, 2, 3, 10, 2 ** 32].map((deliveries) => delayAfter(deliveries, 1000, 300_000)),
    [1000, 2000, 4000, 300_000, 300_000],
  );
  equal([delayAfter(2 ** 32, 0, 5), delayAfter(2, 10, 5)], [0, 10]);
});

scenario(
  "a stopped worker returns unstarted messages, and cancels functions after the grace period",
  async (client) => {
    const [queue, stop, started] = [client.queue("q"), new AbortController(), [] as string[]];
    await queue.pushMany(["finishes", "hangs", "c", "d", "e"]);
    const worker = queue.work(
      async ({ value, signal }) => {
        started.push(value);
        await aborted(value === "hangs" ? signal : stop.signal);
      },
      { concurrency: 2, prefetch: 2, graceMs: 50, retryDelayMs: 600_000, signal: stop.signal },
    );
    await until(async () => started.length === 2 && (await queue.status()).running === 4);
    stop.abort();
    await worker;
    await until(async () => (await queue.status()).ready === 4);
    equal(started, ["finishes", "hangs"]);
    equal(
      (await take(queue.jobs("ready"))).map(({ value, record }) => `${value} ${record.deliveries}`),
      ["hangs 1", "c 0", "d 0", "e 0"],
    );
  },
);

scenario("workers and subscriptions extend running and waiting messages", async (client) => {
  const [timeoutMs, stop, seen] = [3000, new AbortController(), [] as number[]];
  const [stream, queue, clock] = [client.stream("s"), client.queue("q"), client.queue("clock")];
  await stream.publishMany(["a", "b"].map((value) => ({ subject: "s", value })));
  await queue.pushMany(["a", "b"]);
  const worked = await stream.createConsumer("worked", { backoffMs: [timeoutMs, 60_000] });
  const subscribed = await stream.createConsumer("subscribed", { acknowledgmentWaitMs: timeoutMs });
  const finish = new AbortController();
  const handle = async ({ deliveries }: { deliveries: number }): Promise<void> => {
    await aborted(finish.signal);
    seen.push(deliveries);
  };
  const options = { prefetch: 3, signal: stop.signal };
  const workers = [worked.work(handle, options), queue.work(handle, { ...options, visibilityMs: timeoutMs })];
  await using subscription = await subscribed.consume({ prefetch: 4 });
  await until(
    async () =>
      (await worked.info()).pending + (await subscribed.info()).pending + (await queue.status()).running === 6,
  );
  await clock.push("", { delayMs: timeoutMs + 200 });
  await clock.receive({ waitMs: PATIENCE_MS });
  finish.abort();
  for (const each of await take(subscription, 2)) equal([each.deliveries, await each.ack()], [1, true]);
  await until(async () => (await worked.info()).pending + (await queue.status()).running === 0);
  stop.abort();
  await Promise.all(workers);
  equal([seen, (await subscribed.info()).pending], [[1, 1, 1, 1], 0]);
});

scenario(
  "a worker cancels the function of a lost message, and outlasts a broken connection",
  async (client, connect, context) => {
    const [proxy, logger, stop, ended] = [await Proxy.start(context), new Log(), new AbortController(), [] as string[]];
    const queue = client.queue("q");
    await queue.push("lost");
    const worker = (await connect({ addresses: proxy.address, logger })).queue("q").work(
      async ({ value, signal }) => {
        if (value === "lost") await Promise.all([queue.clear(), aborted(signal)]);
        ended.push(value);
      },
      { visibilityMs: 3000, signal: stop.signal },
    );
    await until(async () => ended.length === 1 && (await queue.status()).waiting === 1);
    assert.ok(logger.has(/^warn .*queue "q" is lost/));
    const calls: string[] = [];
    proxy.admit = (headers) => calls.push(String(headers[":path"]).replace(/.*\//, "")) > 0;
    proxy.cut();
    await until(() => calls.includes("Receive"));
    // The batch has the withdrawal of the earlier request.
    equal([...new Set(calls.filter((name) => /Batch|Receive/.test(name)))], ["Batch", "Receive"]);
    await queue.push("next");
    await until(() => ended.length === 2);
    stop.abort();
    await worker;
  },
);

scenario("a worker reports wrong options, and an error that cannot pass", async (client) => {
  const [queue, stream, handle] = [client.queue("q"), client.stream("s"), (): void => undefined];
  await fails("INVALID", queue.work(handle, { concurrency: 0 }), /concurrency is 0: .*1 to 1000/);
  await fails("INVALID", queue.work(handle, { visibilityMs: 1 }), /visibilityMs is 1: .*100/);
  await fails("INVALID", queue.work({} as never), /a function/);
  await fails("INVALID", (await stream.createConsumer("all", { acknowledgment: "all" })).work(handle), /explicit/);
  const consumer = await stream.createConsumer("c");
  const ended = fails("NOT_FOUND", consumer.work(handle));
  await until(async () => (await consumer.info()).waiting === 1);
  await consumer.destroy();
  await ended;
});

scenario("the leader loop campaigns again after a loss, and resigns only after its function", async (client) => {
  const [election, stop, terms] = [client.election("e"), new AbortController(), [] as bigint[]];
  const leaders: (string | undefined)[] = [];
  const loop = election.lead(
    "a",
    async ({ term, signal }) => {
      terms.push(term);
      await aborted(signal);
      leaders.push((await election.get()).leader);
      signal.throwIfAborted();
    },
    { signal: stop.signal },
  );
  await until(() => terms.length === 1);
  await election.evict("a");
  await until(() => terms.length === 2);
  stop.abort();
  await loop;
  equal([some(terms[0]) < some(terms[1]), leaders, (await election.get()).leader], [true, [undefined, "a"], undefined]);
});

scenario("the leader loop ends with its function", async (client) => {
  const election = client.election("e");
  await election.lead("a", (leadership) => client.value("v").set("x", { ifFence: leadership }));
  await assert.rejects(
    election.lead("a", () => Promise.reject(new Error("broken"))),
    /broken/,
  );
  equal((await election.get()).leader, undefined);
});

scenario("the leader loop campaigns again after an outdated write", async (client) => {
  let runs = 0;
  await client.election("e").lead("a", async (leadership) => {
    if (++runs > 1) return;
    await client.value("v").set("later", { ifFence: { lock: "e", fence: leadership.term + 1n } });
    await client.value("v").set("outdated", { ifFence: leadership });
  });
  equal(runs, 2);
});
