// For Jest with its defaults.

const { bytes } = require("synod-client");
const { startGroup } = require("synod-client/testing");
const { useLock } = require("./use.js");

test("a lock is renewed, and bytes and errors cross the sandbox", async () => {
  const group = await startGroup({ partitions: 1 });
  try {
    const client = await group.connect({ timeoutMs: 60_000 });
    expect(await useLock(client)).toBe("renewed");
    const map = client.map("m", bytes);
    await map.put("a", Buffer.from("a"));
    await map.put("b", Uint8Array.of(1));
    expect((await map.get("b")).value).toEqual(Uint8Array.of(1));
    await expect(map.insert("a", Buffer.alloc(0))).rejects.toMatchObject({ code: "ALREADY_EXISTS" });
  } finally {
    await group.stop();
  }
}, 120_000);
