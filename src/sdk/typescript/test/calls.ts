// A worker keeps its concurrency and its messages, and never runs two calls for one job.

import assert from "node:assert/strict";
import { setTimeout } from "node:timers/promises";
import type { Client, WorkOptions } from "synod-client";
import { aborted, block, equal, Log, pluck, scenario, some, take, until } from "./group.js";
import { Proxy } from "./proxy.js";

interface Call {
  value: string;
  deliveries: number;
  signal: AbortSignal;
  ack(): Promise<boolean>;
}

/** A function that ignores its signal. Each call runs until the test ends it. */
class Deaf {
  readonly calls: (Call & { end: () => void })[] = [];
  readonly run = (job: Call): Promise<void> => new Promise((end) => this.calls.push(Object.assign(job, { end })));

  async call(number: number): Promise<Call & { end: () => void }> {
    await until(() => this.calls.length >= number);
    return some(this.calls[number - 1]);
  }
}

/** The timeout of messages. It must not end early on a busy host. */
const TIMEOUT_MS = 3000;

/** A queue or a consumer that allows one delivery. */
interface Source {
  add: (value: string) => Promise<unknown>;
  work: (handle: (job: Call) => unknown, options: WorkOptions) => Promise<void>;
  counts: () => Promise<{ held: number; dead: number; waiting: number }>;
}

async function sourceOf(client: Client, kind: string): Promise<Source> {
  if (kind === "queue") {
    const queue = client.queue("q");
    return {
      add: (value) => queue.push(value),
      work: (handle, options) => queue.work(handle, { ...options, visibilityMs: TIMEOUT_MS, maxDeliveries: 1 }),
      counts: () => queue.status().then(({ running, dead, waiting }) => ({ held: running, dead, waiting })),
    };
  }
  const stream = client.stream("s");
  const consumer = await stream.createConsumer("c", { acknowledgmentWaitMs: TIMEOUT_MS, maxDeliveries: 1 });
  return {
    add: (value) => stream.publishMany([{ subject: "s", value }]),
    work: (handle, options) => consumer.work(handle, options),
    counts: async () => {
      const { pending, waiting } = await consumer.info();
      return { held: pending, dead: (await take(consumer.failed())).length, waiting };
    },
  };
}

for (const kind of ["queue", "consumer"]) {
  scenario(`a job that blocks the event loop costs no job of a ${kind} a delivery`, async (_, connect) => {
    const [logger, stop, seen] = [new Log(), new AbortController(), [] as string[]];
    const source = await sourceOf(await connect({ logger }), kind);
    for (const value of ["finished", "blocks", "prefetched"]) await source.add(value);
    const handle = async (job: Call): Promise<void> => {
      if (job.value === "blocks") {
        block(TIMEOUT_MS * 1.5);
        await setTimeout(1);
        equal([job.signal.aborted, await job.ack()], [false, true]);
      }
      if (seen.push(job.value) === 3) stop.abort();
    };
    await source.work(handle, { prefetch: 2, signal: stop.signal });
    equal([seen, await source.counts()], [["finished", "blocks", "prefetched"], { held: 0, dead: 0, waiting: 0 }]);
    assert.ok(!logger.has(/^warn/));
  });

  scenario(`a message that a ${kind} sends to a blocked event loop uses no delivery`, async (client) => {
    const [source, stop, seen] = [await sourceOf(client, kind), new AbortController(), [] as string[]];
    const handle = ({ value }: Call): void => {
      seen.push(value);
      stop.abort();
    };
    const worker = source.work(handle, { signal: stop.signal });
    await until(async () => (await source.counts()).waiting === 1);
    const added = source.add("a");
    // The request leaves the process, and its response cannot be back yet.
    for (let turn = 0; turn < 3; turn++) await new Promise(setImmediate);
    block(TIMEOUT_MS * 1.5);
    await Promise.all([added, worker]);
    equal([seen, (await source.counts()).dead], [["a"], 0]);
  });
}

scenario("a job that blocks the event loop beyond its time limit dies", async (client) => {
  const [queue, stop] = [client.queue("q"), new AbortController()];
  await queue.push("a");
  const options = { timeLimitMs: 1, cleanupMs: 0, visibilityMs: 600, maxDeliveries: 1, signal: stop.signal };
  await queue.work(() => {
    block(3000);
    stop.abort();
  }, options);
  equal((await queue.status()).dead, 1);
});

scenario("a job that hangs dies without a second call", async (client) => {
  const [queue, deaf] = [client.queue("q"), new Deaf()];
  await queue.push("", { id: "a" });
  void queue.work(deaf.run, { timeLimitMs: 20, cleanupMs: 0, retryDelayMs: 0, maxDeliveries: 3 });
  await until(async () => (await queue.status()).dead === 1);
  const { record } = some(await queue.job("a"));
  equal([deaf.calls.length, record.deliveries], [1, 3]);
  assert.match(some(record.lastError), /time limit.*an earlier call/);
});

scenario("without a time limit, the job of a running call is postponed", async (client) => {
  const [queue, deaf] = [client.queue("q"), new Deaf()];
  await queue.push("", { id: "a" });
  void queue.work(deaf.run, { concurrency: 2, maxDeliveries: 2 });
  const first = await deaf.call(1);
  await queue.reject([Reflect.get(first, "receipt") as string]);
  await until(async () => (await queue.status()).delayed === 1);
  equal(deaf.calls.length, 1);
  first.end();
  await queue.retry("a");
  (await deaf.call(2)).end();
});

scenario("an outage does not exceed the concurrency", async (client, connect, context) => {
  const [proxy, logger, queue, deaf] = [await Proxy.start(context), new Log(), client.queue("q"), new Deaf()];
  await queue.push("a");
  void (await connect({ addresses: proxy.address, logger })).queue("q").work(deaf.run, { visibilityMs: 1000 });
  const first = await deaf.call(1);
  proxy.admit = () => (proxy.cut(), false);
  proxy.cut();
  await aborted(first.signal);
  proxy.admit = () => true;
  await queue.push("b");
  await until(() => logger.has(/is abandoned/));
  // The job takes this much longer than its cleanup time.
  await setTimeout(1000);
  equal([deaf.calls.length, (await queue.status()).ready], [1, 2]);
  first.end();
  await deaf.call(2);
});

scenario("a removed job frees its slot and its ID", async (client) => {
  const [queue, deaf] = [client.queue("q"), new Deaf()];
  await queue.push("old", { id: "a" });
  void queue.work(deaf.run, { visibilityMs: 9000 });
  const first = await deaf.call(1);
  await queue.cancel("a");
  await aborted(first.signal);
  await queue.push("new", { id: "a" });
  (await deaf.call(2)).end();
  equal(pluck(deaf.calls, "value"), ["old", "new"]);
});

scenario("a worker without a cleanup limit outlasts its client", async (observer, connect) => {
  const [client, deaf] = [await connect(), new Deaf()];
  await observer.queue("q").push("a");
  const worker = client.queue("q").work(deaf.run, { cleanupMs: Infinity });
  const call = await deaf.call(1);
  await client.close();
  await until(async () => (await observer.queue("q").status()).ready === 1);
  equal(await Promise.race([worker, Promise.resolve("waits")]), "waits");
  call.end();
  await worker;
});
