// A worker, which stops gracefully at SIGTERM.

import { connect } from "synod-client";

await using client = await connect();
await client.queue("jobs").push("photo.jpg");

const stop = new AbortController();
process.once("SIGTERM", () => stop.abort());

await client.queue("jobs").work(({ value, signal }) => resize(value, signal), { concurrency: 4, signal: stop.signal });

async function resize(file: string, signal: AbortSignal): Promise<void> {
  await client.set("resized").add(file, { signal });
  console.log(file);
  process.kill(process.pid, "SIGTERM");
}
