// The driver that docs/contributing/conformance.md describes. With `bench SECONDS`, it measures puts instead.

import { createInterface } from "node:readline";
import {
  bytes,
  type Client,
  connect,
  type Hold,
  isSynodError,
  type JobInfo,
  Later,
  type Leadership,
  type LocalCopy,
  Never,
  type Job,
  SynodError,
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
  fence?: number;
  filter: string;
  inserts: Record<string, string>;
  cursor?: string;
  prefix?: string;
  maxBytes?: number;
  ttlMs?: number;
  keepTtl?: boolean;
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
  retryDelayMs?: number;
  graceMs: number;
  fail?: boolean;
  messageId: string;
  headers?: Record<string, string>;
  delayMs?: number;
  timeLimitMs?: number;
  cleanupMs?: number;
  worker?: string;
  mode?: "deaf" | "lock" | "auto";
  lock: string;
  how?: "ok" | "ack" | "error" | "panic" | "exit" | "later" | "never" | "notHeld";
  text?: string;
  wrap?: boolean;
}

const holds = new Map<number, Hold>();
const watches = new Map<number, Watch<unknown>>();
const copies = new Map<number, LocalCopy<string>>();
const running = new Map<number, AbortController>();
/** Ends the latest call of a leader's function, by its ID, or of a worker's function, by its ID and the value. */
const calls = new Map<string, (order: Request) => void>();

type AnyJob = Job<{ value: string; deliveries: number; id?: string; headers: ReadonlyMap<string, unknown> }>;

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

/** Returns the order to finish a function, or `undefined` if a cancellation ends it. */
async function orderFor(
  client: Client,
  { mode, lock }: Request,
  key: string,
  signal: AbortSignal,
  canceled: object,
): Promise<Request | undefined> {
  if (mode === "lock") {
    await client
      .lock(lock)
      .run(() => undefined, { signal })
      .finally(() => print(canceled));
    return undefined;
  }
  return new Promise((resolve) => {
    const abort = (): void => {
      print(canceled);
      if (mode !== "deaf") resolve(undefined);
    };
    calls.set(key, (order) => {
      calls.delete(key);
      signal.removeEventListener("abort", abort);
      resolve(order);
    });
    if (signal.aborted) abort();
    else signal.addEventListener("abort", abort);
  });
}

function finish({ fail, how = fail ? "error" : "ok", text = "the job has failed", delayMs = 0, wrap }: Request): void {
  if (how === "ok" || how === "ack") return;
  const cause: unknown = {
    error: new Error(text),
    panic: text,
    exit: text,
    later: new Later(delayMs),
    never: new Never(text),
    notHeld: new SynodError("NOT_HELD", text),
  }[how];
  throw wrap ? new Error("wrapped", { cause }) : cause;
}

async function runJob(client: Client, request: Request, job: AnyJob): Promise<void> {
  const [{ id }, { value, deliveries }] = [request, job];
  if (request.mode === "auto") {
    print({ id, done: value, deliveries });
    return;
  }
  const record = job.id === undefined ? {} : { messageId: job.id, headers: Object.fromEntries(job.headers) };
  print({ id, started: value, deliveries, ...record });
  const order = await orderFor(client, request, `${id} ${value}`, job.signal, { id, aborted: value });
  if (!order) throw new Error("the job was canceled");
  if (order.how === "ack") await job.ack();
  finish(order);
}

async function lead(client: Client, request: Request, { term, signal }: Leadership): Promise<void> {
  const { id } = request;
  print({ id, leading: term });
  const order = await orderFor(client, request, String(id), signal, { id, stopped: term });
  if (order) finish(order);
}

function describe({ state, value, record, worker = "" }: JobInfo<string>): object {
  const { headers, deliveries, excused, lastError = "" } = record;
  return { state, value, headers: Object.fromEntries(headers), deliveries, excused, lastError, worker };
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
  const { concurrency, prefetch, retryDelayMs, graceMs, timeLimitMs, cleanupMs, messageId } = request;
  const work: WorkOptions = {
    concurrency,
    prefetch,
    retryDelayMs,
    graceMs,
    timeLimitMs,
    cleanupMs,
    name: request.worker,
    signal,
  };
  const { ifVersion, lock, fence } = request;
  const versioned = ifVersion === undefined ? {} : { ifVersion };
  const fenced = fence === undefined ? {} : { ifFence: { lock, fence } };
  switch (request.op) {
    case "counter.increment":
      ok({ value: await client.counter(name).increment(request.delta, { signal, timeoutMs: request.timeoutMs }) });
      return;
    case "counter.get":
      ok({ value: await client.counter(name).get({ signal }) });
      return;
    case "map.put": {
      const { ttlMs, keepTtl } = request;
      const options = { ...versioned, ...fenced, ttlMs, keepTtl, signal };
      ok({ version: (await client.map(name).put(key, value, options)).version });
      return;
    }
    case "map.expire":
      ok({ found: await client.map(name).expire(key, request.ttlMs ?? null, { signal }) });
      return;
    case "map.copy":
      copies.set(id, await client.map(name).localCopy({ prefix: request.prefix, maxBytes: request.maxBytes, signal }));
      ok();
      return;
    case "copy.read": {
      const copy = find(copies, request.of);
      ok({ current: copy.current, entries: Object.fromEntries(copy.entries().map((it) => [it.key, it.value])) });
      return;
    }
    case "map.get":
      ok(await client.map(name).get(key, { signal }));
      return;
    case "map.keys": {
      const keys = [];
      for await (const each of client.map(name).keys({ signal })) keys.push(each);
      ok({ keys });
      return;
    }
    case "map.len":
      ok({ len: await client.map(name).size({ signal }) });
      return;
    case "map.create":
      await client.map(name).create({ ...fenced, signal });
      ok();
      return;
    case "map.clear": {
      // The compiler rejects an unknown option only in a literal.
      const options = { prefix: request.prefix, signal };
      await client.map(name).clear(options);
      ok();
      return;
    }
    case "value.set":
      await client.value(name).set(value, { ...versioned, signal });
      ok();
      return;
    case "hash.set":
      await client.hash(name).set(key, { [key]: value }, { ...versioned, signal });
      ok();
      return;
    case "keyspace.put":
      await client.keyspace(name).put(key, value, { signal });
      ok();
      return;
    case "keyspace.remove":
      ok({ removed: await client.keyspace(name).remove({ prefix: request.prefix ?? "" }, { signal }) });
      return;
    case "stream.publish":
      await client.stream(name).publish(key, value, { signal });
      ok();
      return;
    case "stream.purge":
      ok({ removed: await client.stream(name).purge({ filter: request.filter, signal }) });
      return;
    case "map.transact":
      await client.map(name).transact(
        Object.entries(request.inserts).map(([key, value]) =>
          ifVersion === undefined ? { op: "insert", key, value } : { op: "put", key, value, ifVersion },
        ),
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
    case "queue.enqueue": {
      const { headers, delayMs } = request;
      const result = await client
        .queue(name)
        .enqueue(value, { id: messageId, headers, delayMs: delayMs || undefined, signal });
      ok({ messageId: result.id, duplicate: result.duplicate });
      return;
    }
    case "queue.job": {
      const job = await client.queue(name).job(messageId, { signal });
      ok(job && describe(job));
      return;
    }
    case "queue.cancel":
      ok({ previous: await client.queue(name).cancel(messageId, { signal }) });
      return;
    case "queue.retry":
      ok({ previous: await client.queue(name).retry(messageId, { signal }) });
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
      return loop(client.queue(name).work((job) => runJob(client, request, job), { ...work, visibilityMs }));
    case "stream.work":
      return loop(
        client
          .stream(name)
          .consumer(request.consumer)
          .work((job) => runJob(client, request, job), work),
      );
    case "job.finish":
      calls.get(`${request.of} ${value}`)?.(request);
      ok();
      return;
    case "leader.finish":
      calls.get(String(request.of))?.(request);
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
      const options = { leaseMs: request.timeoutMs, timeLimitMs, cleanupMs, signal };
      const ended = client.election(name).lead(request.candidate, (held) => lead(client, request, held), options);
      return loop(ended).catch((error: unknown) => {
        if (isSynodError(error)) throw error;
        print({ id, error: { code: "FUNCTION", mayHaveHappened: false, retryable: false, message: String(error) } });
      });
    }
    case "lock.held":
      ok({ held: find(holds, request.of).held });
      return;
    case "lock.release":
    case "election.resign":
      if (!(await find(holds, request.of).release({ signal }))) throw new SynodError("NOT_HELD", "the lock was lost");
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
