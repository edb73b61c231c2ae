// A job with an ID, which fails for good, and is then looked up.

import { createClient, Later, Never } from "synod-client";

await using client = createClient();
const invoices = client.queue("invoices");
const stop = new AbortController();

const { duplicate } = await invoices.enqueue("order 17", { id: "invoice/17", headers: { tenant: "acme" } });
console.log(duplicate); // false

await invoices.work(
  async ({ id, signal }) => {
    const status = await send(id, signal);
    if (status === 429) throw new Later(60_000);
    if (status === 404) throw new Never("no such customer");
  },
  { timeLimitMs: 30_000, signal: stop.signal },
);

const invoice = await invoices.job("invoice/17");
console.log(invoice?.state, invoice?.record.lastError); // dead Never: no such customer

async function send(id: string, signal: AbortSignal): Promise<number> {
  stop.abort();
  return (await client.map("customers").get(id, { signal })) ? 200 : 404;
}
