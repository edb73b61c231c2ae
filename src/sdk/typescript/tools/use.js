// Holds a lock while the event loop is blocked for longer than its lease, which needs the renewal thread.

const { connect } = require("synod-client");

const LEASE_MS = 3000;

exports.useLock = async (client) => {
  const lock = client.lock("deploy");
  const work = ({ fence }) => {
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, LEASE_MS + 500);
    return lock.checkFence(fence);
  };
  return (await lock.run(work, { leaseMs: LEASE_MS })) ? "renewed" : "lost";
};

exports.main = async () => {
  const client = await connect();
  try {
    return await exports.useLock(client);
  } finally {
    await client.close();
  }
};
