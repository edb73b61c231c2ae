// Logs, the connection state and traces.

import { context as otel, SpanKind, SpanStatusCode } from "@opentelemetry/api";
import { AsyncLocalStorageContextManager } from "@opentelemetry/context-async-hooks";
import { InMemorySpanExporter, SimpleSpanProcessor, TracerProvider } from "@opentelemetry/sdk-trace";
import assert from "node:assert/strict";
import { once } from "node:events";
import type { SynodError } from "synod-client";
import { equal, fails, Log, pluck, scenario, some, take, until } from "./group.js";
import { Proxy } from "./proxy.js";

scenario("an outage is visible in the state, the events, the streams and the log", async (_, connect, context) => {
  const [proxy, logger] = [await Proxy.start(context), new Log()];
  const client = await connect({ addresses: proxy.address, logger });
  const streams = [
    await client.map("m").watch(),
    await client.keyspace("k").watch(),
    await client.queue("q").consume(),
    await client.stream("s").follow(),
  ];
  const reads = streams.map((stream) => stream.next());
  equal([client.connected, pluck(streams, "stale")], [true, [false, false, false, false]]);
  const disconnected = once(client, "disconnected");
  proxy.admit = () => (proxy.cut(), false);
  proxy.cut();
  equal([((await disconnected)[0] as SynodError).code, client.connected], ["UNAVAILABLE", false]);
  await until(() => streams.every(({ stale }) => stale));
  const connected = once(client, "connected");
  proxy.admit = () => true;
  await connected;
  await until(() => streams.every(({ stale }) => !stale));
  for (const line of [
    /^warn synod: disconnected/,
    /^warn .*watch of "m" is stale/,
    /^info .*watch of "m" continues/,
    /^info .*connected again/,
  ])
    assert.ok(logger.has(line), String(line));
  await Promise.all([...streams.map((stream) => stream.close()), ...reads]);
  await client.close();
  equal([client.connected, pluck(streams, "stale")], [false, [true, true, true, true]]);
});

scenario(
  "a disconnected client finds a node without a call, also if its logger throws",
  async (_, connect, context) => {
    const proxy = await Proxy.start(context);
    const broken = (): never => assert.fail("broken logger");
    const client = await connect({ addresses: proxy.address, logger: { debug: broken, info: broken, warn: broken } });
    const abort = new AbortController();
    client.once("disconnected", () => abort.abort());
    proxy.admit = () => (proxy.cut(), false);
    await fails("CANCELLED", client.counter("hits").get({ signal: abort.signal }));
    equal(client.connected, false);
    proxy.admit = () => true;
    await until(() => client.connected);
    await fails("INVALID", connect({ logger: broken as never }), /logger .*debug, info and warn/);
    await fails("INVALID", connect({ tracer: {} as never }), /tracer/);
  },
);

scenario("each operation is one span, and its trace ID reaches the node", async (_, connect, context) => {
  const exporter = new InMemorySpanExporter();
  const provider = new TracerProvider({ spanProcessors: [new SimpleSpanProcessor({ exporter })] });
  otel.setGlobalContextManager(new AsyncLocalStorageContextManager().enable());
  context.after(() => otel.disable());
  const [tracer, proxy, parents] = [provider.getTracer("test"), await Proxy.start(context), [] as unknown[]];
  const map = (await connect({ addresses: proxy.address, tracer })).map("users");
  const sent: Buffer[] = [];
  proxy.onRequest = (bytes) => sent.push(bytes);
  proxy.admit = ({ traceparent }) => parents.push(traceparent) > 0;
  const { traceId, spanId } = await tracer.startActiveSpan("request", async (span) => {
    proxy.loseReply("Batch");
    await map.put("a", "1");
    await fails("ALREADY_EXISTS", map.insert("a", "2"));
    await take(map.keys());
    return span.spanContext();
  });
  await provider.forceFlush();
  const spans = exporter.getFinishedSpans();
  const attributes = { "db.system.name": "synod", "db.collection.name": "users" };
  equal(
    spans.map(({ name, attributes, status }) => [name, attributes, status.code]),
    [
      ["synod.map.v1.Map/Put", attributes, SpanStatusCode.UNSET],
      ["synod.map.v1.Map/Insert", { ...attributes, "error.type": "ALREADY_EXISTS" }, SpanStatusCode.ERROR],
      ["synod.group.v1.Group/List", attributes, SpanStatusCode.UNSET],
    ],
  );
  for (const span of spans) equal([span.kind, span.parentSpanContext?.spanId], [SpanKind.CLIENT, spanId]);
  assert.ok(Buffer.concat(sent).includes(Buffer.from(traceId, "hex")));
  assert.ok(parents.includes(`00-${traceId}-${some(spans[2]).spanContext().spanId}-01`));
});

scenario("the trace of a producer continues in the worker", async (_, connect, context) => {
  const exporter = new InMemorySpanExporter();
  const provider = new TracerProvider({ spanProcessors: [new SimpleSpanProcessor({ exporter })] });
  otel.setGlobalContextManager(new AsyncLocalStorageContextManager().enable());
  context.after(() => otel.disable());
  const [client, stop] = [await connect({ tracer: provider.getTracer("test") }), new AbortController()];
  const [stream, traceId, done] = [client.stream("s"), "ab".repeat(16), new AbortController()];
  await stream.publish("s", "", { headers: { traceparent: `00-${traceId}-${"cd".repeat(8)}-01` } });
  await (await stream.createConsumer("c")).work(() => done.abort(), { signal: done.signal });
  await client.queue("q").push("a");
  await client.queue("q").work(() => (stop.abort(), client.counter("done").increment()), { signal: stop.signal });
  await provider.forceFlush();
  const span = (end: string) => some(exporter.getFinishedSpans().find(({ name }) => name.endsWith(end)));
  equal(span("process s").spanContext().traceId, traceId);
  const [push, job, inner] = [span("Push"), span("process q"), span("Increment")];
  equal([job.kind, inner.parentSpanContext?.spanId], [SpanKind.CONSUMER, job.spanContext().spanId]);
  equal(
    [job.parentSpanContext?.spanId, inner.spanContext().traceId],
    [push.spanContext().spanId, push.spanContext().traceId],
  );

  const full = Object.fromEntries(Array.from({ length: 64 }, (_, at) => [`h${at}`, ""]));
  for (const headers of [{ traceparent: "own" }, full]) {
    await client.queue("q").push("b", { headers });
    equal(Object.fromEntries(some(await client.queue("q").receive()).headers), headers);
  }

  const small = client.stream("small");
  await small.configure({ maxMessageBytes: 100 });
  for (const value of ["", "x".repeat(99)]) await small.publish("a", value);
  await provider.forceFlush();
  const publication = some(exporter.getFinishedSpans().at(-2)).spanContext();
  equal(
    (await take(small.messages())).map(({ headers }) => headers.get("traceparent")),
    [[`00-${publication.traceId}-${publication.spanId}-01`], undefined],
  );
});
