// A first program. Start `synod dev`, then run it.

import { connect, isSynodError, json } from "synod-client";

await using client = await connect();

const users = client.map("users", json<{ role: string }>());
const { version } = await users.put("alice", { role: "admin" });
console.log((await users.get("alice"))?.value.role); // admin
console.log(await client.counter("visits").increment()); // 1n

await users.put("alice", { role: "guest" });

try {
  await users.put("alice", { role: "owner" }, { ifVersion: version });
} catch (error) {
  if (!isSynodError(error, "CONFLICT")) throw error;
  console.log("another client was faster");
}
