// Feature flags that a program reads without a request.

import { connect } from "synod-client";

await using client = await connect();
await client.map("flags").put("sale", "on");

await using flags = await client.map("flags").localCopy();
console.log(flags.get("sale")?.value, flags.current); // on true
