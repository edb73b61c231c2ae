// Work that only one process does at a time.

import { hostname } from "node:os";
import { setTimeout } from "node:timers/promises";
import { connect, type Leadership } from "synod-client";

await using client = await connect();

const stop = new AbortController();
process.once("SIGTERM", () => stop.abort());

await client.election("scheduler").lead(hostname(), schedule, { signal: stop.signal });

async function schedule(leadership: Leadership): Promise<void> {
  const { signal } = leadership;
  while (!signal.aborted) {
    await client.queue("ticks").push("tick", { ifFence: leadership, signal });
    await setTimeout(1000, undefined, { signal });
  }
}
