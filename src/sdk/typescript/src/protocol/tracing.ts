// Spans of OpenTelemetry. The types describe the part of its API that the client uses, so it needs no dependency.

import { isSynodError } from "../errors.js";
import { type Method, pathOf } from "./connection.js";
import { invalid } from "./messages.js";

/** A `Tracer` of `@opentelemetry/api`. */
export interface Tracer {
  /** Starts a child of the active span. */
  startSpan(name: string, options: { kind: number; attributes: Record<string, string> }): Span;
}

interface Span {
  spanContext(): { traceId: string; spanId: string; traceFlags: number };
  setAttribute(name: string, value: string): unknown;
  setStatus(status: { code: number }): unknown;
  end(): void;
}

/** The context is optional, and comes before the function. */
type StartActiveSpan = (name: string, options: object, ...rest: unknown[]) => unknown;

/** All copies of the API share this key. */
const SPAN_KEY = Symbol.for("OpenTelemetry Context Key SPAN");
const TRACEPARENT = /^00-(?!0{32})([\da-f]{32})-(?!0{16})([\da-f]{16})-([\da-f]{2})$/;
const KIND_CLIENT = 2;
const KIND_CONSUMER = 4;
const STATUS_ERROR = 2;

export function checkTracer(tracer: Tracer | undefined): Tracer | undefined {
  if (tracer === undefined || typeof (Object(tracer) as Partial<Tracer>).startSpan === "function") return tracer;
  throw invalid("tracer", tracer, 'the result of trace.getTracer() of "@opentelemetry/api"');
}

/** A `Context` of the API. */
function contextOf(values: ReadonlyMap<symbol, unknown>): object {
  const setValue = (key: symbol, value?: unknown): object => contextOf(new Map(values).set(key, value));
  return { getValue: (key: symbol) => values.get(key), setValue, deleteValue: (key: symbol) => setValue(key) };
}

/** The span of one call of a worker's function. */
export class JobTrace {
  #span: Span | undefined;

  constructor(
    private readonly tracer: (Tracer & { startActiveSpan?: StartActiveSpan }) | undefined,
    private readonly primitive: string,
    private readonly traceparent = "",
  ) {}

  /** Calls the function in the span, which is a child of the producer's. */
  run(work: () => unknown): unknown {
    if (!this.tracer?.startActiveSpan) return work();
    const [, traceId, spanId, flags] = TRACEPARENT.exec(this.traceparent) ?? [];
    const spanContext = () => ({ traceId, spanId, traceFlags: parseInt(flags ?? "", 16), isRemote: true });
    const parent = traceId ? [contextOf(new Map([[SPAN_KEY, { spanContext, isRecording: () => false }]]))] : [];
    const attributes = { "messaging.system": "synod", "messaging.destination.name": this.primitive };
    const options = { kind: KIND_CONSUMER, attributes };
    return this.tracer.startActiveSpan(`process ${this.primitive}`, options, ...parent, (span: Span) => {
      this.#span = span;
      return work();
    });
  }

  end(hasFailed: boolean): void {
    if (hasFailed) this.#span?.setStatus({ code: STATUS_ERROR });
    this.#span?.end();
  }
}

/** The span of one operation. */
export class Trace {
  /** For the metadata of a call. Not set if the tracer records nothing. */
  readonly parent: string | undefined;
  /** For a call in a batch. */
  readonly id: Buffer | undefined;
  #span: Span | undefined;

  constructor(tracer: Tracer, method: Method, primitive: string | undefined) {
    const attributes = { "db.system.name": "synod", ...(primitive && { "db.collection.name": primitive }) };
    this.#span = tracer.startSpan(pathOf(method).slice(1), { kind: KIND_CLIENT, attributes });
    const { traceId, spanId, traceFlags } = this.#span.spanContext();
    if (/^0*$/.test(traceId)) return;
    this.parent = `00-${traceId}-${spanId}-0${traceFlags & 1}`;
    this.id = Buffer.from(traceId, "hex");
  }

  /** Ends the span, once. */
  end(error?: unknown): void {
    if (error !== undefined) {
      this.#span?.setAttribute("error.type", isSynodError(error) ? error.code : "INTERNAL");
      // For most programs, missing data is a result.
      if (!isSynodError(error, "NOT_FOUND")) this.#span?.setStatus({ code: STATUS_ERROR });
    }
    this.#span?.end();
    this.#span = undefined;
  }
}
