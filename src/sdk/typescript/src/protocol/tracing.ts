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

const KIND_CLIENT = 2;
const STATUS_ERROR = 2;

export function checkTracer(tracer: Tracer | undefined): Tracer | undefined {
  if (tracer === undefined || typeof (Object(tracer) as Partial<Tracer>).startSpan === "function") return tracer;
  throw invalid("tracer", tracer, 'the result of trace.getTracer() of "@opentelemetry/api"');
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
