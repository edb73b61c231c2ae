// The records and states of messages.

import assert from "node:assert/strict";
import { test } from "node:test";
import { create } from "@bufbuild/protobuf";
import { json, Later, Never, text } from "synod-client";
import { Values } from "#internal/codecs.js";
import { MessageState } from "#internal/gen/synod/primitive/v1/reference_pb.js";
import { MessageSchema } from "#internal/gen/synod/queue/v1/queue_pb.js";
import { ErrorCode, type Error as WireError } from "#internal/gen/synod/types/v1/types_pb.js";
import { toJob } from "#internal/primitives/records.js";
import { fromWire } from "#internal/protocol/failure.js";
import { aborted, equal, fails, PATIENCE_MS, pluck, scenario, some, take, until } from "./group.js";
import { Proxy } from "./proxy.js";

const LONG_MS = 600_000;

scenario("an ID prevents duplicates, and arrives with the headers", async (client) => {
  const queue = client.queue("q");
  equal(await queue.enqueue("a", { id: "1", headers: { to: "x" } }), { id: "1", duplicate: false });
  const message = some(await queue.receive());
  equal([message.id, [...message.headers], await message.ack()], ["1", [["to", "x"]], true]);
  equal([await queue.enqueue("b", { id: "1" }), await queue.job("1")], [{ id: "1", duplicate: true }, undefined]);
  const { id } = await queue.enqueue("{", { headers: message.headers });
  const job = some(await client.queue("q", json()).job(id));
  equal(
    [id[0], job.state, job.record.headers, job.record.pushed instanceof Date],
    ["@", "ready", message.headers, true],
  );
  assert.throws(() => job.value, { code: "INVALID" });
});

scenario("wrong records and selections are rejected", async (client) => {
  const queue = client.queue("q");
  await fails("INVALID", queue.pushMany(["a", "b"], { id: "1" }), /one value/);
  await fails("INVALID", queue.push("a", { headers: { to: 1 as never } }), /header "to" is 1/);
  await fails("INVALID", take(queue.jobs("failed" as never)), /"retrying"/);
  await fails("INVALID", take(client.stream("s").messages({ since: new Date(NaN) })), /since/);
  equal(await client.primitives(), []);
});

scenario("a job is found in each state, and can be retried or canceled", async (client) => {
  const [queue, stop] = [client.queue("q"), new AbortController()];
  const states = ["delayed", "retrying", "dead", "running", "ready"] as const;
  for (const id of states) await queue.push("", { id });
  const worker = queue.work(
    async ({ id }) => {
      if (id === "delayed") throw new Later(LONG_MS);
      if (id === "retrying") throw new Error("outer", { cause: new TypeError("inner") });
      if (id === "dead") throw new Never("hopeless");
      await aborted(stop.signal);
    },
    { name: "w", retryDelayMs: LONG_MS, signal: stop.signal },
  );
  await until(() => queue.status().then((status) => states.every((state) => status[state] === 1)));
  const jobs = (await Promise.all(states.map((state) => take(queue.jobs(state))))).flat();
  equal(
    jobs.map(({ record }) => [record.id, record.excused, record.lastError, record.lastFailure?.cause]),
    [
      ["delayed", 1, undefined, undefined],
      ["retrying", 0, "Error: outer: TypeError: inner", "rejected"],
      ["dead", 0, "Never: hopeless", "terminated"],
      ["running", 0, undefined, undefined],
      ["ready", 0, undefined, undefined],
    ],
  );
  equal([pluck(jobs, "state"), jobs[3]?.worker, (await queue.status()).delayed], [states, "w", 1]);
  assert.ok(some(jobs[1]?.dueInMs) > LONG_MS / 2 && (await queue.status()).oldestReadyAgeMs !== undefined);
  stop.abort();
  await worker;
  equal(
    [await queue.retry("dead"), await queue.cancel("dead"), await queue.retry("dead")],
    ["dead", "ready", undefined],
  );
});

scenario("a stream lists its newest messages, and a consumer its pending and failed ones", async (client) => {
  const [stream, stop] = [client.stream("s"), new AbortController()];
  await stream.publishMany(["a", "b"].map((value) => ({ subject: "s", value })));
  const newest = await take(stream.messages({ newestFirst: true, since: some(await stream.get(1)).time }));
  const since = new Date(some(newest[0]).time.getTime() + 1);
  equal([pluck(newest, "value"), await take(stream.messages({ since }))], [["b", "a"], []]);
  const consumer = await stream.createConsumer("c");
  await consumer.work(
    ({ value }) => {
      if (value === "a") throw new Never("hopeless");
      stop.abort();
      throw new Error("not now");
    },
    { name: "w", retryDelayMs: LONG_MS, signal: stop.signal },
  );
  const [[pending], [failed]] = [await take(consumer.pending()), await take(consumer.failed())];
  equal(
    [pending?.sequence, pending?.state, pending?.worker, pending?.lastError],
    [2n, "retrying", "w", "Error: not now"],
  );
  equal([failed?.lastError, failed?.failure?.cause], ["Never: hopeless", "terminated"]);
});

scenario("the messages of a lost response use up no delivery", async (client, connect, context) => {
  const proxy = await Proxy.start(context);
  const remote = await connect({ addresses: proxy.address });
  const [queue, options] = [remote.queue("q"), { visibilityMs: LONG_MS, maxDeliveries: 1 }];
  await queue.pushMany(["a", "b"]);
  proxy.loseReply("Receive");
  const first = await queue.receive({ ...options, waitMs: PATIENCE_MS });
  await using messages = await queue.consume({ ...options, prefetch: 4 });
  const second = (await messages.next()).value;
  proxy.loseReply("Consume");
  await client.queue("q").push("c");
  const all = [first, second, (await messages.next()).value].map(some);
  equal(
    all.map(({ value, deliveries }) => `${value} ${deliveries}`),
    ["a 1", "b 1", "c 1"],
  );
  equal(await queue.ack(pluck(all, "receipt")), 3);

  await remote.stream("s").publish("s", "a");
  const consumer = await remote.stream("s").createConsumer("c", { acknowledgmentWaitMs: LONG_MS });
  proxy.loseReply("Fetch");
  equal(pluck(await consumer.fetch(1, { waitMs: PATIENCE_MS }), "deliveries"), [1]);
});

test("an unsupported request names the version to install", () => {
  const messageOf = (code: ErrorCode): string => fromWire({ code, message: "no" } as WireError).message;
  equal(
    messageOf(ErrorCode.NOT_SUPPORTED),
    "no (this client needs Synod 0.1.3 or later on all nodes, at feature level 5 or higher)",
  );
  equal(messageOf(ErrorCode.INVALID), "no");
});

test("a dead letter without an ID is listed by its number", () => {
  const stored = create(MessageSchema, { state: MessageState.DEAD, deadLetterId: 7n });
  equal(toJob(stored, new Values(text, "q")).record.id, "@dead-7");
});

scenario("a pause outlasts options, and deliveries are counted", async (client) => {
  const [queue, options] = [client.queue("q"), { maxRate: 5, ratePeriodMs: 60_000, deadMaxAgeMs: LONG_MS }];
  equal(await queue.pause(), false);
  await queue.configure(options);
  await queue.configure({});
  await queue.push("a");
  equal([await queue.options(), await queue.receive(), (await queue.status()).paused], [options, undefined, true]);
  equal([await queue.resume(), await some(await queue.receive()).ack()], [true, true]);
  const outcomes = { succeeded: 1, failed: 0, timedOut: 0, expired: 0, dead: 0 };
  const status = await queue.status();
  equal([status.paused, status.suspects, status.outcomes], [false, 0, outcomes]);
  await queue.configure({ maxRate: 0, deadMaxAgeMs: 0 });
  equal(await queue.options(), {});
});
