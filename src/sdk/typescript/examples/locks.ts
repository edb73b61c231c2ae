// Locks and leaders.

import { connect } from "synod-client";

await using client = await connect();

{
  await using held = await client.lock("deploy").acquire({ waitMs: 30_000 });
  await client.value("release").set("v2", { ifFence: held, signal: held.signal });
}

const release = await client.lock("deploy").run(({ signal }) => client.value("release").get({ signal }));
console.log(release?.value); // v2

await using leadership = await client.election("scheduler").campaign("worker-1");
console.log(leadership.held); // true
