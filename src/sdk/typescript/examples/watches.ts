// A copy of a map that follows its changes.

import { connect } from "synod-client";

await using client = await connect();
const prices = client.map("prices");
await prices.put("apple", "3");

const { items, cursor } = await prices.snapshot();
const copy = new Map(items.map(({ key, value }) => [key, value]));
await prices.put("pear", "4");

for await (const event of await prices.watch({ after: cursor })) {
  if (event.type === "removed") copy.delete(event.key);
  else copy.set(event.key, event.value);
  if (copy.has("pear")) break;
}

console.log([...copy.keys()].join(" ")); // apple pear
