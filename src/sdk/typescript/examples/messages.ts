// A queue and a stream.

import { connect } from "synod-client";

await using client = await connect();

const jobs = client.queue("jobs");
await jobs.push("resize");
const job = await jobs.receive({ waitMs: 5000, visibilityMs: 60_000 });
console.log(job?.value); // resize
await job?.ack();

const orders = client.stream("orders");
await orders.publish("orders.eu.1", "book");
const billing = await orders.createConsumer("billing", { filters: ["orders.eu.*"] });
for await (const order of await billing.consume({ prefetch: 16 })) {
  console.log(order.subject, order.value); // orders.eu.1 book
  await order.ack();
  break;
}
