// The driver of the conformance suite: see docs/protocol.md. With `bench SECONDS`, it measures puts instead.

import { createInterface } from "node:readline";
import { bytes, type Client, connect, type Hold, isSynodError } from "synod-client";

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
}

const holds = new Map<number, Hold>();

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

function holdOf(id: number): Hold {
  const hold = holds.get(id);
  if (!hold) throw new Error(`request ${id} holds nothing`);
  return hold;
}

async function serve(client: Client, request: Request): Promise<void> {
  const { id, name, key, value, waitMs } = request;
  const ok = (fields: object = {}): void => print({ id, ok: fields });
  const keep = async (hold: Hold, fields: object): Promise<void> => {
    holds.set(id, hold);
    ok(fields);
    await hold.lost;
    print({ id, lost: true });
  };
  switch (request.op) {
    case "counter.increment":
      ok({ value: await client.counter(name).increment(request.delta) });
      return;
    case "counter.get":
      ok({ value: await client.counter(name).get() });
      return;
    case "map.put":
      ok({ version: (await client.map(name).put(key, value, { ifVersion: request.ifVersion ?? undefined })).version });
      return;
    case "map.get":
      ok(await client.map(name).get(key));
      return;
    case "map.keys": {
      const keys = [];
      for await (const each of client.map(name).keys()) keys.push(each);
      ok({ keys });
      return;
    }
    case "map.transact":
      await client
        .map(name)
        .transact(Object.entries(request.inserts).map(([key, value]) => ({ op: "insert", key, value })));
      ok();
      return;
    case "map.watch": {
      const watch = await client.map(name).watch({ after: request.cursor ?? undefined });
      ok();
      for await (const { key, version, cursor } of watch) print({ id, event: { key, version, cursor } });
      return;
    }
    case "queue.push":
      await client.queue(name).push(value);
      ok();
      return;
    case "queue.move":
      ok({ value: await client.queue(name).moveTo(request.destination) });
      return;
    case "queue.take": {
      const message = await client.queue(name).receive({ waitMs });
      ok({ value: (await message?.ack()) ? message?.value : undefined });
      return;
    }
    case "lock.acquire": {
      const held = await client.lock(name).acquire({ leaseMs: request.leaseMs, waitMs });
      return keep(held, { fence: held.fence });
    }
    case "election.campaign": {
      const leadership = await client.election(name).campaign(request.candidate, { leaseMs: request.timeoutMs });
      return keep(leadership, { term: leadership.term });
    }
    case "lock.held":
      ok({ held: holdOf(request.of).held });
      return;
    case "lock.release":
    case "election.resign":
      await holdOf(request.of).release();
      ok();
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
    const request = JSON.parse(line) as Request;
    serve(client, request).catch((error: unknown) => printError(request.id, error));
  }
}

await main().catch((error: unknown) => {
  printError(0, error);
  process.exitCode = 1;
});
