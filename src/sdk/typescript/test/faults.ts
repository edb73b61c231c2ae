// Lost replies, broken connections and nodes that do not respond.

import assert from "node:assert/strict";
import { getEventListeners, once } from "node:events";
import { type AddressInfo, connect as dial, createServer, type Socket } from "node:net";
import { test, type TestContext } from "node:test";
import { setImmediate, setTimeout } from "node:timers/promises";
import {
  block,
  equal,
  fails,
  group,
  Log,
  PATIENCE_MS,
  pluck,
  scenario,
  some,
  take,
  unavailable,
  until,
} from "./group.js";
import { Proxy } from "./proxy.js";
import { Batch } from "#internal/protocol/batch.js";
import type { Method } from "#internal/protocol/connection.js";
import { Core } from "#internal/protocol/core.js";
import { Counter } from "#internal/gen/synod/counter/v1/counter_pb.js";
import { Map as MapService } from "#internal/gen/synod/map/v1/map_pb.js";
import { Group } from "#internal/gen/synod/group/v1/group_pb.js";
import { Backoff } from "#internal/protocol/failover.js";
import { Failure, noResponse } from "#internal/protocol/failure.js";
import { Nodes } from "#internal/protocol/nodes.js";
import { limitsOf } from "#internal/protocol/options.js";
import { Sessions } from "#internal/protocol/session.js";
import { resolveSettings } from "#internal/protocol/settings.js";

scenario("a write whose reply is lost counts once", async (_, connect, context) => {
  const proxy = await Proxy.start(context);
  const client = await connect({ addresses: proxy.address });
  proxy.loseReply("Batch");
  const sums = await Promise.all(Array.from({ length: 50 }, () => client.counter("hits").increment()));
  equal([new Set(sums).size, await client.counter("hits").get()], [50, 50n]);
  proxy.loseReply("Batch");
  await client.map("m").transact(["a", "b", "c", "d"].map((key) => ({ op: "insert", key, value: "" })));
  proxy.loseReply("Acquire");
  const held = await client.lock("deploy").acquire();
  equal(pluck((await client.lock("deploy").status()).holders, "fence"), [held.fence]);
});

scenario("a node that stalls is replaced by the next", async (_, connect, context) => {
  const [first, second] = [await Proxy.start(context), await Proxy.start(context)];
  const client = await connect({ addresses: [first.address, second.address] });
  first.onReply = () => "drop";
  equal(await client.counter("hits").increment(), 1n);
  await until(() => first.calls.size === 0);
});

scenario("a write leaves a silent node before its attempt ends", async (direct, connect, context) => {
  // On a busy host, the attempt can end first.
  await until(async () => {
    const proxies = [await Proxy.start(context), await Proxy.start(context), await Proxy.start(context)];
    const moves: string[] = [];
    const logger = { debug: () => undefined, info: (it: string) => void moves.push(it), warn: () => undefined };
    const client = await connect({ addresses: pluck(proxies, "address"), logger });
    const before = await direct.counter("hits").get();
    for (const proxy of proxies.slice(0, 2)) proxy.onReply = () => "drop";
    equal([await client.counter("hits").increment(), await direct.counter("hits").get()], [before + 1n, before + 1n]);
    await until(() => proxies.slice(0, 2).every((proxy) => proxy.calls.size === 0));
    return moves.some((message) => message.endsWith(`moving to node ${proxies[2]?.address}`));
  });
});

/** Returns the address of a link to the node that passes this many bytes per second in each direction. */
async function slowLink(context: TestContext, rate: () => number): Promise<string> {
  const sockets: Socket[] = [];
  const copy = async (from: Socket, to: Socket): Promise<void> => {
    for await (const data of from as AsyncIterable<Buffer>) {
      for (let at = 0; at < data.length && rate() > 0; at += 4096) {
        const part = data.subarray(at, at + 4096);
        await setTimeout((1000 * part.length) / rate());
        to.write(part);
      }
    }
  };
  const server = createServer((near) => {
    const far = dial(Number(some(group.addresses[0]).split(":")[1]), "127.0.0.1");
    sockets.push(near, far);
    void Promise.allSettled([copy(near, far), copy(far, near)]);
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  context.after(() => [server.close(), ...sockets.map((socket) => socket.destroy())]);
  return `127.0.0.1:${(server.address() as AddressInfo).port}`;
}

scenario("a ping ends a silent connection, but not one that transfers a large value", async (_, connect, context) => {
  const [application, value] = ["slow-link", "x".repeat(300_000)];
  await (await connect({ application })).map("files").put("old", value);
  const primitive = { application, name: "files" };
  const transfer = async (method: Method, request: object): Promise<void> => {
    const core = new Core(resolveSettings({ addresses: await slowLink(context, () => 50_000) }, {}), {
      logger: new Log(),
    });
    context.after(() => core.close());
    let attempts = 0;
    const attempt = (): object => {
      // The first attempt can move to another connection.
      assert.ok(++attempts <= 2, `${method.name} was interrupted`);
      return {};
    };
    await core.call(method, { primitive, ...request }, limitsOf(undefined, PATIENCE_MS), {
      stallMs: PATIENCE_MS,
      attempt,
    });
  };
  const silence = async (): Promise<void> => {
    let rate = Infinity;
    const watch = await (await connect({ addresses: await slowLink(context, () => rate) })).map("files").watch();
    rate = 0;
    await until(() => watch.stale);
  };
  await Promise.all([
    transfer(MapService.method.put, { key: "new", value }),
    transfer(MapService.method.get, { key: "old" }),
    silence(),
  ]);
});

test("a slow node gets a bounded number of connections", async (context) => {
  const proxy = await Proxy.start(context);
  const nodes = new Nodes(resolveSettings({ addresses: proxy.address }, {}), new AbortController().signal, new Log());
  context.after(() => nodes.close(new Failure("CANCELLED", "the test has ended")));
  const route = await nodes.open(PATIENCE_MS);
  const batch = nodes.batch(route) as unknown as { replace: (lasts: () => boolean) => Promise<boolean> };
  proxy.onReply = () => "drop";
  const startedAt = performance.now();
  await Promise.all(Array.from({ length: 5 }, () => batch.replace(() => true)));
  // Only a very busy host takes longer than the shortest pause.
  const searches = Math.ceil((performance.now() - startedAt) / 4000);
  assert.ok(proxy.connections <= 1 + 4 * searches, `${proxy.connections} connections`);
});

test("the pause between searches doubles, and resets after a quiet minute", (context) => {
  context.mock.method(Math, "random", () => 0);
  const searches = new Backoff();
  const admitted = (from: number, length: number): number[] =>
    Array.from({ length }, (_, index) => from + index).filter((second) => searches.admit(second * 1000));
  equal(admitted(0, 100), [0, 4, 12, 28, 60, 92]);
  equal(admitted(185, 15), [185, 189, 197]);
});

scenario("an attempt after a timeout stays when the deadline is near", async (_, connect, context) => {
  const counter = (await connect()).counter("hits");
  let movable: boolean[] = [];
  context.mock.method(Batch.prototype, "send", (_: unknown, isMovable: boolean) => {
    movable.push(isMovable);
    return { result: Promise.reject(movable.length === 1 ? noResponse("the node") : new Failure("INVALID", "enough")) };
  });
  // On a busy host, the time can be over first.
  await until(async () => {
    movable = [];
    await assert.rejects(counter.get({ timeoutMs: 2000 }));
    return movable.length === 2;
  });
  equal(movable, [true, false]);
});

scenario("a write without a reply might have happened, and a read has not", async (_, connect, context) => {
  const proxy = await Proxy.start(context);
  const counter = (await connect({ addresses: proxy.address })).counter("hits");
  proxy.onReply = (path) => (path.endsWith("Batch") ? "drop" : "pass");
  const write = await fails("TIMEOUT", counter.increment(1, { timeoutMs: 300 }));
  const read = await fails("TIMEOUT", counter.get({ timeoutMs: 300 }));
  equal([write.mayHaveHappened, write.retryable, read.mayHaveHappened, read.retryable], [true, false, false, true]);
  proxy.stop();
});

scenario(
  "an ended session is replaced, but a write that might have happened is not repeated",
  async (_, __, context) => {
    const proxy = await Proxy.start(context);
    const core = new Core(resolveSettings({ addresses: proxy.address, timeoutMs: 60_000 }, {}), { logger: new Log() });
    context.after(() => core.close());
    const primitive = { application: context.name, name: "hits" };
    const increment = () =>
      core.call(Counter.method.increment, { primitive, delta: 1 }, limitsOf(), { write: core.sessions });
    const end = () =>
      core.call(Group.method.closeSession, { primitive, session: core.sessions.current?.id }, limitsOf(), {
        alone: true,
      });
    await increment();
    await end();
    equal((await increment()).value, 2n);

    let executed = false;
    proxy.onReply = (path) => {
      if (!path.endsWith("Batch")) return "pass";
      executed = true;
      return "drop";
    };
    const unknown = fails("SESSION_NOT_FOUND", increment());
    await until(() => executed);
    await end();
    proxy.onReply = () => "pass";
    proxy.cut();
    equal((await unknown).mayHaveHappened, true);
    equal((await increment()).value, 4n);
  },
);

scenario("a write whose connection is refused has not happened", async (_, connect, context) => {
  const proxy = await Proxy.start(context);
  const counter = (await connect({ addresses: proxy.address })).counter("hits");
  await proxy.stopGracefully();
  const error = await unavailable((timeoutMs) => counter.increment(1, { timeoutMs }), /ECONNREFUSED/);
  equal([error.mayHaveHappened, error.retryable], [false, true]);
});

test("a session is replaced after half of its timeout without a write", () => {
  const sessions = new Sessions(60_000);
  const tickets = [0, 30_000, 60_000, 90_001].map((time) => sessions.begin(time));
  equal([pluck(tickets, "sequence"), new Set(pluck(tickets, "session")).size], [[1n, 2n, 3n, 1n], 2]);
});

scenario("a response is delivered after the event loop was blocked beyond the time limit", async (client) => {
  const counter = client.counter("hits");
  await counter.increment();
  const sent = counter.increment(1, { timeoutMs: 1000 });
  for (let turn = 0; turn < 2; turn++) await setImmediate();
  const unsent = counter.increment(1, { timeoutMs: 1000 });
  block(4000);
  equal((await Promise.all([sent, unsent])).sort(), [2n, 3n]);
});

scenario("watches and listings resume without a gap or a duplicate", async (writer, connect, context) => {
  const proxy = await Proxy.start(context);
  const client = await connect({ addresses: proxy.address });
  const [watch, follow] = [await client.map("m").watch(), await client.keyspace("k").watch()];
  const [events, revisions] = [take(watch, 30), take(follow, 30)];
  const keys = Array.from({ length: 30 }, (_, at) => `k${at + 10}`);
  for (const [at, key] of keys.entries()) {
    if (at % 7 === 0) proxy.cut();
    await Promise.all([writer.map("m").put(key, "x".repeat(100_000)), writer.keyspace("k").put(key, "")]);
  }
  const seen = await events;
  equal(pluck(seen, "key").sort(), keys);
  equal(
    (await revisions).map(({ changes }) => changes[0]?.key),
    keys,
  );
  const rest = await take(await client.map("m").watch({ after: seen[19]?.cursor }), 10);
  equal(pluck(rest, "key").sort(), pluck(seen.slice(20), "key").sort());

  let listed = 0;
  proxy.onReply = (path, bytes) =>
    path.endsWith("List") && listed < 2_000_000 && (listed += bytes) >= 2_000_000 ? "cut" : "pass";
  equal(await take(client.map("m").keys({ limit: 29 })), keys.slice(0, 29));
  assert.ok(listed >= 2_000_000);
});

scenario("streams that are left, closed or aborted leak nothing", async (_, connect, context) => {
  const proxy = await Proxy.start(context);
  const client = await connect({ addresses: proxy.address });
  const [map, queue, abort] = [client.map("m"), client.queue("q"), new AbortController()];
  const { signal } = abort;
  const [left, closed, unread, aborted, consumer] = [
    await map.watch(),
    await map.watch(),
    await map.watch(),
    await map.watch({ signal }),
    await queue.consume(),
  ];
  equal([proxy.count("Watch"), proxy.count("Consume")], [4, 1]);
  const [pending, failing] = [closed.next(), fails("CANCELLED", aborted.next())];
  await Promise.all([closed.close(), unread.close(), consumer.close()]);
  await Promise.all(Array.from({ length: 50 }, () => map.get("a", { signal })));
  equal(getEventListeners(signal, "abort").length, 1);
  abort.abort();
  await failing;
  await map.put("a", "1");
  await take(left, 1);
  equal((await pending).done, true);
  await until(async () => (await queue.status()).waiting === 0);
  await until(() => proxy.calls.size === 0);
});
