// The driver of the conformance suite: see docs/protocol.md. With `bench SECONDS`, it measures puts instead.

import { once } from "node:events";
import { createInterface } from "node:readline";
import {
  bytes,
  type Client,
  connect,
  type Hold,
  isSynodError,
  type Leadership,
  type Watch,
  type WorkOptions,
} from "synod-client";

interface Request {
  id: number;
  op: string;
  name: string;
  key: string;
  value: string;
  delta: number;
  ifVersion?: number;
  inserts: Record<string, string>;
  cursor?: string;
  destination: string;
  candidate: string;
  waitMs: number;
  leaseMs: number;
  timeoutMs: number;
  of: number;
  ms: number;
  names: string[];
  limit: number;
  consumer: string;
  visibilityMs?: number;
  concurrency: number;
  prefetch: number;
  retryDelayMs: number;
  graceMs: number;
  fail?: boolean;
}

const holds = new Map<number, Hold>();
const watches = new Map<number, Watch<unknown>>();
const running = new Map<number, AbortController>();
/** The functions of workers that wait for `job.finish`. */
const jobs = new Set<{ of: number; value: string; finish: (fail: boolean) => void }>();

function print(line: object): void {
  console.log(
    JSON.stringify(line, (_, value: unknown) => (typeof value === "bigint" ? Number(value) : (value ?? undefined))),
  );
}

function printError(id: number, error: unknown): void {
  if (!isSynodError(error)) throw error;
  const { code, mayHaveHappened, retryable, message } = error;
  print({ id, error: { code, mayHaveHappened, retryable, message } });
}

function find<T>(results: Map<number, T>, id: number): T {
  const found = results.get(id);
  if (!found) throw new Error(`request ${id} has no such result`);
  return found;
}

function runJob(id: number, job: { value: string; deliveries: number; signal: AbortSignal }): Promise<void> {
  const { value, deliveries, signal } = job;
  return new Promise((resolve, reject) => {
    const abort = (): void => {
      print({ id, aborted: value });
      finish(true);
    };
    const finish = (fail: boolean): void => {
      jobs.delete(entry);
      signal.removeEventListener("abort", abort);
      if (fail) reject(new Error("the job has failed"));
      else resolve();
    };
    const entry = { of: id, value, finish };
    jobs.add(entry);
    print({ id, started: value, deliveries });
    if (signal.aborted) abort();
    else signal.addEventListener("abort", abort);
  });
}

async function serve(client: Client, request: Request, signal: AbortSignal): Promise<void> {
  const { id, name, key, value, waitMs, leaseMs, visibilityMs } = request;
  const ok = (fields: object = {}): void => print({ id, ok: fields });
  const keep = (hold: Hold, fields: object = {}): void => {
    holds.set(id, hold);
    ok(fields);
    void hold.lost.then(() => print({ id, lost: true }));
  };
  const acknowledged = async (message?: { value: string; ack(): Promise<boolean> }): Promise<object> => ({
    value: (await message?.ack()) ? message?.value : undefined,
  });
  const loop = async (ended: Promise<void>): Promise<void> => {
    ok();
    await ended;
    print({ id, ended: true });
  };
  const { concurrency, prefetch, retryDelayMs, graceMs } = request;
  const work: WorkOptions = { concurrency, prefetch, retryDelayMs, graceMs, signal };
  switch (request.op) {
    case "counter.increment":
      ok({ value: await client.counter(name).increment(request.delta, { signal }) });
      return;
    case "counter.get":
      ok({ value: await client.counter(name).get({ signal }) });
      return;
    case "map.put":
      ok({ version: (await client.map(name).put(key, value, { ifVersion: request.ifVersion, signal })).version });
      return;
    case "map.get":
      ok(await client.map(name).get(key, { signal }));
      return;
    case "map.keys": {
      const keys = [];
      for await (const each of client.map(name).keys({ signal })) keys.push(each);
      ok({ keys });
      return;
    }
    case "map.transact":
      await client.map(name).transact(
        Object.entries(request.inserts).map(([key, value]) => ({ op: "insert", key, value })),
        { signal },
      );
      ok();
      return;
    case "map.watch": {
      const watch = await client.map(name).watch({ after: request.cursor, signal });
      watches.set(id, watch);
      ok();
      for await (const { key, version, cursor } of watch) print({ id, event: { key, version, cursor } });
      return;
    }
    case "watch.stale":
      ok({ stale: find(watches, request.of).stale });
      return;
    case "queue.push":
      await client.queue(name).push(value, { signal });
      ok();
      return;
    case "queue.move":
      ok({ value: await client.queue(name).moveTo(request.destination, { signal }) });
      return;
    case "queue.take":
      ok(await acknowledged(await client.queue(name).receive({ waitMs, visibilityMs, signal })));
      return;
    case "stream.take":
      ok(await acknowledged((await client.stream(name).consumer(request.consumer).fetch(1, { waitMs, signal }))[0]));
      return;
    case "stream.consume": {
      const messages = await client.stream(name).consumer(request.consumer).consume({ prefetch: 16, signal });
      ok(
        await messages
          .next()
          .then(({ value }) => acknowledged(value))
          .finally(() => messages.close()),
      );
      return;
    }
    case "queue.work":
      return loop(client.queue(name).work((job) => runJob(id, job), { ...work, visibilityMs }));
    case "stream.work":
      return loop(
        client
          .stream(name)
          .consumer(request.consumer)
          .work((job) => runJob(id, job), work),
      );
    case "job.finish":
      [...jobs].find((job) => job.of === request.of && job.value === value)?.finish(request.fail ?? false);
      ok();
      return;
    case "lock.acquire": {
      const held = await client.lock(name).acquire({ leaseMs, waitMs, signal });
      keep(held, { fence: held.fence });
      return;
    }
    case "lock.acquireAll":
      keep(await client.lockAll(request.names, { leaseMs, waitMs, signal }));
      return;
    case "semaphore.acquire": {
      const held = await client.semaphore(name).acquire({ limit: request.limit, leaseMs, waitMs, signal });
      keep(held, { fence: held.fence });
      return;
    }
    case "election.campaign": {
      const leadership = await client
        .election(name)
        .campaign(request.candidate, { leaseMs: request.timeoutMs, signal });
      keep(leadership, { term: leadership.term });
      return;
    }
    case "election.lead": {
      const lead = async ({ term, signal }: Leadership): Promise<void> => {
        print({ id, leading: term });
        if (!signal.aborted) await once(signal, "abort");
        print({ id, stopped: term });
      };
      return loop(client.election(name).lead(request.candidate, lead, { leaseMs: request.timeoutMs, signal }));
    }
    case "lock.held":
      ok({ held: find(holds, request.of).held });
      return;
    case "lock.release":
    case "election.resign":
      await find(holds, request.of).release({ signal });
      ok();
      return;
    case "cancel":
      running.get(request.of)?.abort();
      ok();
      return;
    case "state":
      ok({ connected: client.connected });
      return;
    case "block":
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, request.ms);
      ok();
      return;
    default:
      throw new Error(`unknown op "${request.op}"`);
  }
}

async function bench(client: Client, seconds: number): Promise<void> {
  const map = client.map("bench", bytes);
  const value = new Uint8Array(256).fill(120);
  const start = performance.now();
  let puts = 0;
  const writer = async (): Promise<void> => {
    for (; performance.now() - start < seconds * 1000; puts++)
      await map.put(`key-${Math.floor(Math.random() * 100_000)}`, value);
  };
  await Promise.all(Array.from({ length: 64 }, writer));
  console.log(String(Math.round((puts * 1000) / (performance.now() - start))));
}

async function main(): Promise<void> {
  await using client = await connect();
  if (process.argv[2] === "bench") {
    await bench(client, Number(process.argv[3]));
    return;
  }
  print({ ready: true });
  for await (const line of createInterface({ input: process.stdin })) {
    const request = JSON.parse(line, (_, value: unknown) => value ?? undefined) as Request;
    const cancel = new AbortController();
    running.set(request.id, cancel);
    serve(client, request, cancel.signal)
      .catch((error: unknown) => printError(request.id, error))
      .finally(() => running.delete(request.id));
  }
}

await main().catch((error: unknown) => {
  printError(0, error);
  process.exitCode = 1;
});
