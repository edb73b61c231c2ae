// A test with a group of its own.

import assert from "node:assert/strict";
import { test } from "node:test";
import { startGroup } from "synod-client/testing";

test("a visit is counted", async () => {
  await using group = await startGroup();
  const client = await group.connect();
  assert.equal(await client.counter("visits").increment(), 1n);
});
