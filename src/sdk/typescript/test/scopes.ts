// Functions of workers and leaders that hang, fail in odd ways or lose their network.

import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { isSynodError, Later, Never, SynodError } from "synod-client";
import { reportOf, summaryOf } from "#internal/protocol/thrown.js";
import { jittered } from "#internal/protocol/waiting.js";
import { aborted, counts, block, equal, fails, Log, pluck, scenario, some, take, until } from "./group.js";
import { Proxy } from "./proxy.js";

const hang = (): Promise<never> => new Promise(() => undefined);

scenario("stops of a worker use up no delivery of a job that hangs", async (_, connect) => {
  const logger = new Log();
  const queue = (await connect({ logger })).queue("q");
  await queue.push("a");
  for (const stop of [new AbortController(), new AbortController()]) {
    await queue.work(() => (stop.abort(), hang()), {
      maxDeliveries: 1,
      graceMs: 0,
      cleanupMs: 10,
      signal: stop.signal,
    });
    equal(await counts(queue), { ready: 1 });
  }
  assert.ok(logger.has(/^warn .*is abandoned/) && logger.has(/^warn .*is interrupted/));
});

scenario("a client that closes returns a job that hangs", async (observer, connect) => {
  const [client, started] = [await connect(), new AbortController()];
  await observer.queue("q").push("a");
  const worker = client.queue("q").work(() => (started.abort(), hang()), { maxDeliveries: 1, cleanupMs: 600_000 });
  await aborted(started.signal);
  await Promise.all([client.close(), worker]);
  await until(async () => (await observer.queue("q").status()).ready === 1);
});

scenario("the time limit fails jobs, and frees the slots of up to 100 that hang", async (client) => {
  const [queue, stop, ends] = [client.queue("q"), new AbortController(), [] as (() => void)[]];
  await Promise.all(Array.from({ length: 155 }, () => queue.push("")));
  const options = { concurrency: 50, maxDeliveries: 1, timeLimitMs: 1, cleanupMs: 0, signal: stop.signal };
  const worker = queue.work(() => new Promise<void>((resolve) => ends.push(resolve)), options);
  await until(async () => (await queue.status()).dead === 150);
  equal([ends.length, (await queue.status()).ready], [150, 5]);
  some(ends[0])();
  await until(async () => (await queue.status()).dead === 151);
  stop.abort();
  await worker;
  equal(ends.length, 151);
});

scenario("a canceled function can still acknowledge its job", async (_, connect) => {
  const [logger, stop] = [new Log(), new AbortController()];
  const queue = (await connect({ logger })).queue("q");
  await queue.push("a");
  await queue.work(
    async (job) => {
      stop.abort();
      await aborted(job.signal);
      await job.ack();
    },
    { timeLimitMs: 1, cleanupMs: 60_000, signal: stop.signal },
  );
  equal(await counts(queue), {});
  assert.ok(!logger.has(/^warn .*a message of/));
});

scenario("a worker without a network cancels its function by its own clock", async (client, connect, context) => {
  const [proxy, stop] = [await Proxy.start(context), new AbortController()];
  await client.queue("q").push("a");
  let reason: unknown;
  await (await connect({ addresses: proxy.address })).queue("q").work(
    async ({ signal }) => {
      proxy.admit = () => (proxy.cut(), false);
      proxy.cut();
      await aborted(signal);
      reason = signal.reason;
      proxy.admit = () => true;
      stop.abort();
    },
    { visibilityMs: 500, signal: stop.signal },
  );
  assert.ok(isSynodError(reason, "NOT_HELD") && reason.message.includes("not extended in time"));
  await until(async () => (await client.queue("q").status()).ready === 1);
});

scenario("a consumer's worker follows wrapped answers and the backoff of the server", async (_, connect) => {
  const [logger, stop, seen] = [new Log(), new AbortController(), [] as string[]];
  const stream = (await connect({ logger })).stream("s");
  await stream.publishMany(["later", "never"].map((value) => ({ subject: "s", value })));
  const consumer = await stream.createConsumer("c", { backoffMs: [100_000, 900_000], maxDeliveries: 2 });
  function renderInvoice({ value }: { value: string }): never {
    if (seen.push(value) === 4) stop.abort();
    if (value === "never") throw new Error("outer", { cause: new Never("inner") });
    const isLast = seen.filter((each) => each === "later").length === 3;
    throw new Error("outer", { cause: isLast ? new TypeError("no street") : new Later(1) });
  }
  await consumer.work(renderInvoice, { signal: stop.signal });
  equal([pluck(await take(consumer.failed()), "value"), (await consumer.info()).pending], [["never"], 1]);
  assert.ok(
    logger.has(/has failed: outer \(sequence 1, retry delay 1\d{5} ms\)\n.*renderInvoice.*TypeError: no street/s),
  );
  assert.ok(!logger.has(/postponed/));
});

scenario("a job has the timeout of its own delivery, not the shortest of the backoff", async (client) => {
  const [stream, stop] = [client.stream("s"), new AbortController()];
  await stream.publishMany([{ subject: "s", value: "a" }]);
  const consumer = await stream.createConsumer("c", { backoffMs: [100, 600_000] });
  let wasCanceled: boolean | undefined;
  await consumer.work(
    async ({ deliveries, signal }) => {
      if (deliveries === 1) throw new Error("again");
      stop.abort();
      block(200);
      // The overdue timers run before this one.
      await setTimeout(1);
      wasCanceled = signal.aborted;
    },
    { retryDelayMs: 0, signal: stop.signal },
  );
  equal([wasCanceled, (await consumer.info()).pending], [false, 0]);
});

test("any thrown value has a well-formed text of limited size", () => {
  const cyclic = Object.assign(new RangeError("a"), { token: "secret" });
  cyclic.cause = new Error("b", { cause: cyclic });
  equal([cyclic, undefined, Object.create(null), "\ud800", "€".repeat(999)].map(summaryOf), [
    "RangeError: a: Error: b",
    "undefined",
    "a value without a text",
    "\ufffd",
    "€".repeat(341),
  ]);
  assert.doesNotMatch(reportOf(cyclic), /secret/);
});

test("jitter varies a delay, and keeps its maximum", () => {
  for (const [max, low, high] of [
    [Infinity, 1000, 1249],
    [1100, 800, 1000],
  ] as const) {
    const delays = Array.from({ length: 1000 }, () => jittered(1000, max));
    assert.ok(Math.min(...delays) >= low && Math.max(...delays) <= high && new Set(delays).size > 1);
  }
});

scenario("the leader loop campaigns again after its time limit and after a wrapped loss", async (client) => {
  const terms = new Set<bigint>();
  await client.election("e").lead(
    "a",
    async ({ term }) => {
      if (terms.add(term).size === 1) await hang();
      if (terms.size === 2) throw new Error("outer", { cause: new SynodError("NOT_HELD", "inner") });
    },
    { timeLimitMs: 10, cleanupMs: 10 },
  );
  equal([terms.size, (await client.election("e").get()).leader], [3, undefined]);
});

scenario("the loops reject wrong limits and names", async (client) => {
  await fails("INVALID", client.queue("q").work(hang, { timeLimitMs: 0 }), /timeLimitMs is 0/);
  await fails("INVALID", client.queue("q").work(hang, { name: "€".repeat(43) }), /128 bytes/);
  await fails("INVALID", client.election("e").lead("a", hang, { cleanupMs: -1 }), /cleanupMs is -1/);
  assert.throws(() => new Later(NaN), { code: "INVALID" });
});
