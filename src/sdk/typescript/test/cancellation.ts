// An operation that is aborted at any point leaves nothing held.

import assert from "node:assert/strict";
import { setImmediate, setTimeout } from "node:timers/promises";
import { type Client, isSynodError } from "synod-client";
import { equal, fails, pluck, scenario, take, until } from "./group.js";
import { Proxy } from "./proxy.js";

/** Longer than the test, so that only a cleanup can end what is held. */
const LONG_MS = 600_000;

async function times(count: number, step: () => Promise<unknown>): Promise<void> {
  for (let at = 0; at < count; at++) await step();
}

const POINTS = [
  ...[0, 1, 2, 3, 5, 8, 13, 21].map((count) => () => times(count, () => Promise.resolve())),
  ...[1, 2, 3, 5, 8].map((count) => () => times(count, setImmediate)),
  ...[1, 2, 4, 8, 16, 32, 64].map((ms) => () => setTimeout(ms * (0.5 + Math.random()))),
];

interface Case {
  prepare?: (client: Client, name: string) => Promise<unknown>;
  /** Gives back what it gets. */
  run: (client: Client, name: string, signal: AbortSignal) => Promise<unknown>;
  isClean: (client: Client, name: string) => Promise<boolean>;
}

const isFree = ({ holders, waiters }: { holders: unknown[]; waiters: unknown[] }): boolean =>
  holders.length + waiters.length === 0;
const lockIsFree: Case["isClean"] = async (client, name) => isFree(await client.lock(name).status());
const hasNoCandidate: Case["isClean"] = async (client, name) =>
  (await client.election(name).get()).leader === undefined;
const push: Case["prepare"] = (client, name) => client.queue(name).pushMany(["a", "b", "c"]);
const publish: Case["prepare"] = async (client, name) => {
  await client.stream(name).createConsumer("c", { acknowledgmentWaitMs: LONG_MS });
  await client.stream(name).publishMany(["a", "b", "c"].map((value) => ({ subject: "s", value })));
};
const queueIsUntouched: Case["isClean"] = async (client, name) => {
  const { running, waiting } = await client.queue(name).status();
  return (
    running + waiting === 0 && (await take(client.queue(name).jobs("ready"))).every(({ record }) => !record.deliveries)
  );
};
/** Takes the messages that are ready, until none is left. */
const consumerIsUntouched: Case["isClean"] = async (client, name) => {
  const consumer = client.stream(name).consumer("c");
  for (const delivery of await consumer.fetch(3)) equal([delivery.deliveries, await delivery.ack()], [1, true]);
  const { pending, waiting } = await consumer.info();
  return pending + waiting === 0;
};
const long = { leaseMs: LONG_MS };

const CASES: Record<string, Case> = {
  lock: {
    run: async (client, name, signal) => (await client.lock(name).acquire({ ...long, signal })).release({ signal }),
    isClean: lockIsFree,
  },
  "lock with a function": {
    run: (client, name, signal) => client.lock(name).run(() => setImmediate(), { ...long, signal }),
    isClean: lockIsFree,
  },
  "several locks": {
    run: async (client, name, signal) =>
      (await client.lockAll([name, `${name}+`], { ...long, signal })).release({ signal }),
    isClean: async (client, name) => (await lockIsFree(client, name)) && lockIsFree(client, `${name}+`),
  },
  semaphore: {
    run: async (client, name, signal) =>
      (await client.semaphore(name).acquire({ ...long, limit: 1, signal })).release({ signal }),
    isClean: async (client, name) => isFree(await client.semaphore(name).status()),
  },
  campaign: {
    run: async (client, name, signal) =>
      (await client.election(name).campaign("a", { ...long, signal })).resign({ signal }),
    isClean: hasNoCandidate,
  },
  "leader loop": {
    run: (client, name, signal) => client.election(name).lead("a", () => setImmediate(), { ...long, signal }),
    isClean: hasNoCandidate,
  },
  lease: {
    run: async (client, name, signal) => (await client.keyspace(name).lease(LONG_MS, { signal })).release({ signal }),
    isClean: async (client, name) => (await take(client.keyspace(name).leases())).length === 0,
  },
  receive: {
    prepare: push,
    run: async (client, name, signal) => (await client.queue(name).receive({ visibilityMs: LONG_MS, signal }))?.ack(),
    isClean: queueIsUntouched,
  },
  "receive that waits": {
    run: async (client, name, signal) => {
      const options = { visibilityMs: LONG_MS, waitMs: LONG_MS, signal };
      const pushed = push(client, name);
      await (
        await client
          .queue(name)
          .receive(options)
          .finally(() => pushed)
      )?.ack();
    },
    isClean: queueIsUntouched,
  },
  "receive from an empty queue": {
    run: (client, name, signal) => client.queue(name).receive({ waitMs: LONG_MS, signal }),
    isClean: queueIsUntouched,
  },
  fetch: {
    prepare: publish,
    run: async (client, name, signal) =>
      (await client.stream(name).consumer("c").fetch(1, { waitMs: LONG_MS, signal }))[0]?.ack(),
    isClean: consumerIsUntouched,
  },
  "subscription to a queue": {
    prepare: push,
    run: async (client, name, signal) => {
      for await (const message of await client.queue(name).consume({ prefetch: 16, visibilityMs: LONG_MS, signal }))
        await message.ack();
    },
    isClean: queueIsUntouched,
  },
  "subscription that no loop reads": {
    prepare: publish,
    run: (client, name, signal) => client.stream(name).consumer("c").consume({ prefetch: 16, signal }),
    isClean: consumerIsUntouched,
  },
  worker: {
    prepare: push,
    run: (client, name, signal) =>
      client.queue(name).work(() => setImmediate(), { prefetch: 2, visibilityMs: LONG_MS, signal }),
    isClean: queueIsUntouched,
  },
};

scenario("an abort at any point leaves nothing held", async (observer, connect, context) => {
  const client = await connect();
  await client.lock("starts-the-renewal-thread").run(() => undefined);
  for (const [what, { prepare, run, isClean }] of Object.entries(CASES)) {
    const nameOf = (at: number): string => `${what} ${at}`.replaceAll(" ", "-");
    await context.test(what, async () => {
      for (const [at, point] of POINTS.entries()) {
        await prepare?.(observer, nameOf(at));
        const abort = new AbortController();
        const result = run(client, nameOf(at), abort.signal).catch((error: unknown) => {
          if (!isSynodError(error, "CANCELLED")) throw error;
        });
        await point();
        abort.abort();
        await result;
      }
      for (const at of POINTS.keys()) await until(() => isClean(observer, nameOf(at)));
    });
  }
});

scenario("close ends the calls that wait, and cleans up after them", async (observer, connect) => {
  const client = await connect();
  await observer.lock("l").acquire();
  await observer.election("e").campaign("a");
  await observer.queue("full").pushMany(["a", "b"]);
  const subscription = await client.queue("full").consume({ prefetch: 4, visibilityMs: LONG_MS });
  const calls = [
    client.lock("l").acquire(long),
    client.election("e").campaign("b", long),
    client.queue("q").receive({ waitMs: LONG_MS }),
  ];
  const ended = Promise.all(calls.map((call) => fails("CANCELLED", call, /closed/)));
  const held = async (): Promise<string> =>
    [
      (await observer.lock("l").status()).waiters.length,
      (await observer.election("e").get()).queue.length,
      (await observer.queue("q").status()).waiting,
      (await observer.queue("full").status()).running,
    ].join();
  await until(async () => (await held()) === "1,1,1,2");
  await Promise.all([client.close(), ended]);
  await until(async () => (await held()) === "0,0,0,0");
  await fails("CANCELLED", subscription.next(), /closed/);
});

scenario("an aborted release returns at once, and continues through an outage", async (observer, connect, context) => {
  const proxy = await Proxy.start(context);
  const held = await (await connect({ addresses: proxy.address, timeoutMs: 10_000 })).lock("l").acquire(long);
  let rejected = 0;
  proxy.admit = () => (rejected++, proxy.cut(), false);
  proxy.cut();
  await fails("CANCELLED", held.release({ signal: AbortSignal.abort() }));
  await until(() => rejected > 0);
  equal(pluck((await observer.lock("l").status()).holders, "fence"), [held.fence]);
  proxy.admit = () => true;
  await until(() => lockIsFree(observer, "l"));
});

scenario("an upload is aborted while its source stalls, and can be resumed", async (client) => {
  const [files, abort] = [client.objects("files"), new AbortController()];
  async function* stalling(): AsyncGenerator<string> {
    yield "abcdefgh";
    await new Promise(() => undefined);
  }
  const aborted = fails(
    "CANCELLED",
    files.put("a", stalling(), { chunkBytes: 3, uploadId: "u", signal: abort.signal }),
  );
  await until(async () => (await files.uploaded("u")) === 6);
  abort.abort();
  await aborted;
  await fails("CONFLICT", files.put("a", "XXXXXX", { uploadId: "u" }));
  equal((await files.put("a", "abcdefghij", { chunkBytes: 4, uploadId: "u" })).size, 10);
  equal([await (await files.get("a"))?.text(), await files.abortUpload("u")], ["abcdefghij", false]);
  assert.equal(await files.uploaded("u"), 0);
});
