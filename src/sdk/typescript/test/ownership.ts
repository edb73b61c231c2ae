// Locks, semaphores, elections and leases, against the real server.

import assert from "node:assert/strict";
import { test } from "node:test";
import { createClient } from "synod-client";
import { withSuspensions } from "#internal/protocol/waiting.js";
import { block, equal, fails, Log, PATIENCE_MS, pluck, scenario, some, take, until } from "./group.js";
import { Proxy } from "./proxy.js";

scenario("lock excludes others and fences their writes", async (client) => {
  const lock = client.lock("deploy");
  const watch = await lock.watch();
  const first = await lock.acquire({ metadata: "first" });
  assert.ok(first.held && first.expiresAt > new Date() && (await lock.checkFence(first.fence)));
  equal(await lock.tryAcquire(), undefined);
  equal((await fails("EXPIRED", lock.acquire({ waitMs: 50 }))).mayHaveHappened, false);
  const waiting = lock.acquire();
  await until(async () => (await lock.status()).waiters.length === 1);
  equal(pluck((await lock.status()).holders, "metadata"), ["first"]);
  equal([await first.release(), first.held, first.signal.aborted], [true, false, true]);
  await using second = await waiting;
  await client.value("release").set("v2", { ifFence: second });
  await fails("NOT_HELD", client.value("release").set("v1", { ifFence: first }));
  equal(pluck(await take(watch, 1), "fence"), [first.fence]);
});

scenario("a fence without its lock is rejected by name", async (client) => {
  const held = await client.lockAll(["a", "b"]);
  for (const ifFence of [some(held.fences[0]).fence, 0n, null, held, { lock: "a" }] as unknown[])
    await fails("INVALID", client.value("v").set("", { ifFence } as object), /^ifFence is .*: use a held lock/);
  await client.value("v").set("", { ifFence: some(held.fences[0]) });
});

scenario("an aborted acquisition leaves the queue", async (client) => {
  const lock = client.lock("deploy");
  const readers = [await lock.acquire({ mode: "read" }), await lock.acquire({ mode: "read" })];
  const abort = new AbortController();
  const aborted = fails("CANCELLED", lock.acquire({ signal: abort.signal }));
  await until(async () => (await lock.status()).waiters.length === 1);
  abort.abort("stop");
  equal((await aborted).cause, "stop");
  await until(async () => (await lock.status()).waiters.length === 0);
  equal(pluck(readers, "held"), [true, true]);
});

scenario("renewal continues while the event loop is blocked", async (client) => {
  const leaseMs = 5000;
  const [lock, space, election] = [client.lock("deploy"), client.keyspace("nodes"), client.election("leader")];
  const [held, lease, leadership] = await Promise.all([
    lock.acquire({ leaseMs }),
    space.lease(leaseMs),
    election.campaign("a", { leaseMs }),
  ]);
  await space.put("a", "up", { lease: lease.id });
  block(leaseMs + 500);
  equal([held.held, lease.held, leadership.held], [true, true, true]);
  equal(
    [await lock.checkFence(held.fence), (await space.leaseInfo(lease.id))?.keys, (await election.get()).leader],
    [true, ["a"], "a"],
  );
  await lease.release();
  equal([await space.get("a"), await take(space.leases()), await space.renewLease(lease.id)], [undefined, [], false]);
});

scenario("a client that is cut off knows the loss by its clock", async (_, connect, context) => {
  const proxy = await Proxy.start(context);
  const held = await (await connect({ addresses: proxy.address })).lock("deploy").acquire({ leaseMs: 1000 });
  // The proxy runs in this thread, so no renewal passes.
  block(1000);
  equal([held.held, held.signal.aborted], [false, true]);
  equal([(await held.lost).code, await held.release()], ["NOT_HELD", false]);
});

scenario("a wait that is longer than the lease renews the lock first", async (client) => {
  const lock = client.lock("deploy");
  const first = await lock.acquire();
  const waiting = lock.acquire({ leaseMs: 3000 });
  await until(async () => (await lock.status()).waiters.length === 1);
  block(3000);
  await first.release();
  equal((await waiting).held, true);
});

scenario("run fails if the lock was lost", async (client) => {
  const lock = client.lock("deploy");
  equal(await lock.run(() => 7), 7);
  const lost = lock.run(
    async (held) => {
      await lock.forceRelease(held.fence);
      await held.lost;
    },
    { leaseMs: 2000 },
  );
  await fails("NOT_HELD", lost, /lock "deploy" is lost/);
});

scenario("the end of a block reports a lost lock, and the status has the lease and the lock delay", async (client) => {
  const lock = client.lock("deploy");
  const work = async (): Promise<void> => {
    await using held = await lock.acquire({ leaseMs: 2000, lockDelayMs: 600_000 });
    assert.ok(some((await lock.status()).holders[0]?.leaseLeftMs) <= 2000);
    await lock.forceRelease(held.fence);
    await held.lost;
  };
  equal((await fails("NOT_HELD", work(), /lock "deploy" is lost/)).mayHaveHappened, true);
  assert.ok(some((await lock.status()).lockDelayLeftMs) > 400_000);
});

scenario("a recovery by request ID that fails keeps the lock", async (client, connect, context) => {
  const [proxy, abort] = [await Proxy.start(context), new AbortController()];
  const held = await client.lock("deploy").acquire();
  const other = await connect({ addresses: proxy.address });
  proxy.onReply = (path) => (path.endsWith("Acquire") ? (abort.abort(), "drop") : "pass");
  await fails("CANCELLED", other.lock("deploy").acquire({ requestId: held.requestId, signal: abort.signal }));
  await other.close();
  equal(await client.lock("deploy").checkFence(held.fence), true);
});

scenario("a request ID recovers a lock, and close releases it", async (client, connect) => {
  const held = await client.lock("deploy").acquire();
  const other = await connect();
  equal((await other.lock("deploy").acquire({ requestId: held.requestId, waitMs: 0 })).fence, held.fence);
  await other.close();
  await until(async () => (await client.lock("deploy").status()).holders.length === 0);
  await fails("CANCELLED", other.counter("hits").get(), /closed/);
});

scenario("lockAll acquires all locks or none", async (client) => {
  const held = await client.lockAll(["b", { name: "a", mode: "read" }]);
  equal(pluck([...held.fences], "lock"), ["b", "a"]);
  await fails("EXPIRED", client.lockAll(["c", "b"], { waitMs: 0 }));
  equal(await client.lock("b").checkFence(some(held.fences[0]).fence), true);
  await held.release();
  equal((await client.lockAll(["a", "b", "c"], { waitMs: 5000 })).held, true);
});

scenario("semaphore shares its permits", async (client) => {
  const semaphore = client.semaphore("builds");
  await semaphore.configure({ limit: 3 });
  const two = await semaphore.acquire({ permits: 2 });
  equal(await semaphore.tryAcquire({ permits: 2 }), undefined);
  await semaphore.acquire();
  await two.release();
  equal(pluck((await semaphore.status()).holders, "permits"), [1]);
  const last = await semaphore.acquire({ permits: 2 });
  const waiting = semaphore.acquire({ leaseMs: 3000 });
  await until(async () => (await semaphore.status()).waiters.length === 1);
  block(1100);
  await semaphore.forceRelease(last.fence);
  equal([await semaphore.checkFence((await waiting).fence), await semaphore.checkFence(last.fence)], [true, false]);
});

scenario("candidates lead in turn", async (client) => {
  const election = client.election("scheduler");
  const queued = (count: number) => until(async () => (await election.get()).queue.length === count);
  const a = await election.campaign("a");
  const second = election.campaign("b");
  await queued(1);
  const third = election.campaign("c");
  await queued(2);
  const abort = new AbortController();
  const aborted = fails("CANCELLED", election.campaign("d", { signal: abort.signal }));
  await queued(3);
  abort.abort();
  await aborted;
  await queued(2);
  await a.resign();
  const b = await second;
  await election.anoint("c");
  assert.match((await b.lost).message, /another candidate leads/);
  const c = await third;
  assert.ok(a.term < b.term && b.term < c.term);
  await queued(0);
  await election.evict("c");
  await c.lost;
  equal(await election.get(), { term: 0n, leader: undefined, queue: [] });
});

scenario(
  "a campaign waits for an earlier candidacy with its name, and a leadership is a fence",
  async (client, connect) => {
    const logger = new Log();
    const earlier = await client.election("e").campaign("pod-0");
    const restarted = (await connect({ logger })).election("e").campaign("pod-0");
    await Promise.race([restarted, until(() => logger.has(/waits for the end of an earlier candidacy/))]);
    await earlier.resign();
    await client.value("v").set("new", { ifFence: await restarted });
    await fails("NOT_HELD", client.value("v").set("old", { ifFence: earlier }));
  },
);

scenario("a candidate enters without waiting, and an eviction ends its campaign", async (client) => {
  const election = client.election("e");
  const [a, b] = [await election.enter("a"), await election.enter("b")];
  const evicted = fails("NOT_HELD", election.campaign("c"), /removed/);
  await until(async () => (await election.get()).queue.length === 2);
  equal(
    [(await election.promote("c")).queue, (await election.demote("c")).queue],
    [
      ["c", "b"],
      ["b", "c"],
    ],
  );
  await election.evict("c");
  await evicted;
  await fails("CANCELLED", b.elected({ signal: AbortSignal.abort() }));
  await (await a.elected()).resign();
  equal([(await b.elected()).term, a.held], [(await election.get()).term, false]);
});

scenario(
  "a waiting candidate enters again after an outage that is longer than its lease",
  async (client, connect, context) => {
    const [proxy, election] = [await Proxy.start(context), client.election("e")];
    const leader = await election.campaign("a");
    const waiting = (await connect({ addresses: proxy.address })).election("e").campaign("b", { leaseMs: 2000 });
    await until(async () => (await election.get()).queue.length === 1);
    proxy.admit = () => (proxy.cut(), false);
    proxy.cut();
    await until(async () => (await election.get()).queue.length === 0);
    proxy.admit = () => true;
    await leader.resign();
    assert.ok((await waiting).term > leader.term);
  },
);

test("the clock of leases counts a suspension of the host, and no step of the wall clock", () => {
  const host = { awake: 1000, wall: 50_000, uptime: 1000 };
  const now = withSuspensions(
    () => host.awake,
    () => host.wall,
    () => host.uptime,
  );
  assert.equal(now(), 1000);
  Object.assign(host, { wall: 110_000, uptime: 61_000 });
  assert.equal(now(), 61_000);
  for (const wall of [900_000, 0]) {
    host.wall = wall;
    assert.equal(now(), 61_000);
  }
});

/** So long that no renewal notices a loss. */
const HOUR = { leaseMs: 3_600_000 };

scenario("a release reports a loss that only the group knows", async (client) => {
  const [lock, semaphore, space] = [client.lock("a"), client.semaphore("s"), client.keyspace("k")];
  const held = await lock.acquire(HOUR);
  await lock.forceRelease(held.fence);
  equal([await held.release(), await held.release()], [false, false]);

  const permit = await semaphore.acquire({ ...HOUR, limit: 1 });
  await semaphore.forceRelease(permit.fence);
  await fails("NOT_HELD", permit[Symbol.asyncDispose](), /is lost/);
  await fails(
    "NOT_HELD",
    lock.run(({ fence }) => lock.forceRelease(fence), HOUR),
    /is lost/,
  );

  const both = await client.lockAll(["a", "b"], HOUR);
  await lock.forceRelease(some(both.fences[0]).fence);
  equal([await both.release(), (await client.lock("b").status()).holders], [false, []]);

  const lease = await space.lease(HOUR.leaseMs);
  await space.revokeLease(lease.id);
  equal(await lease.release(), false);
});

scenario("a resignation reports a loss that the watch has not delivered", async (direct, connect, context) => {
  const proxy = await Proxy.start(context);
  const election = (await connect({ addresses: proxy.address })).election("e");
  equal(await (await election.campaign("a", HOUR)).resign(), true);
  const leadership = await election.campaign("a", HOUR);
  proxy.onReply = (path) => (path.endsWith("Watch") ? "drop" : "pass");
  await direct.election("e").evict("a");
  equal(await leadership.resign(), false);
});

scenario("a release whose reply is lost reports no loss", async (_, connect, context) => {
  const proxy = await Proxy.start(context);
  const client = await connect({ addresses: proxy.address });
  for (const acquire of [() => client.lockAll(["a", "b"], HOUR), () => client.keyspace("k").lease(HOUR.leaseMs)]) {
    const held = await acquire();
    proxy.loseReply("Batch");
    equal([await held.release(), await held.release()], [true, true]);
  }
});

scenario("the end of a block is never retryable", async (_, __, context) => {
  const proxy = await Proxy.start(context);
  // The release gives up before its caller does.
  const settings = { application: "end-of-block", timeoutMs: 3000, logger: new Log() };
  await using client = createClient(proxy.address, settings);
  const held = await client.lock("deploy").acquire({ leaseMs: 2500, timeoutMs: PATIENCE_MS });
  proxy.stop();
  await assert.rejects(client.counter("c").get({ timeoutMs: 100 }));
  await assert.rejects(held[Symbol.asyncDispose](), { retryable: false, mayHaveHappened: true });
});
