// For Jest with fake timers, which are in place before the package loads.

jest.useFakeTimers({ now: 0 });
const { createClient } = require("synod-client");
const { startGroup } = require("synod-client/testing");

const client = createClient({ timeoutMs: 60_000 });

test("calls, locks and workers ignore fake timers", async () => {
  const group = await startGroup({ partitions: 1 });
  Object.assign(process.env, group.env);
  try {
    const held = await client.lock("deploy").acquire();
    jest.advanceTimersByTime(86_400_000);
    expect(held.held).toBe(true);

    const [queue, stop] = [client.queue("jobs"), new AbortController()];
    await queue.push("hangs");
    await queue.work(() => new Promise(() => stop.abort()), { graceMs: 1, cleanupMs: 1, signal: stop.signal });
    expect(await queue.pop()).toBe("hangs");
    expect(jest.getTimerCount()).toBe(0);
  } finally {
    await client.close();
    await group.stop();
  }
}, 120_000);
