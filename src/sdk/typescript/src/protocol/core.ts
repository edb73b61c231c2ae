// Calls and streams with their retries.

import { type DescMessage, fromBinary, type MessageShape } from "@bufbuild/protobuf";
import { ignore } from "../errors.js";
import { Group } from "../gen/synod/group/v1/group_pb.js";
import { BATCH_BYTES } from "./batch.js";
import { type Call, type Method, pathOf } from "./connection.js";
import { Failure } from "./failure.js";
import { bounded, encode, type Init, invalid } from "./messages.js";
import { metadataOf, Nodes, type Route } from "./nodes.js";
import { Sessions, type Ticket } from "./session.js";
import type { Settings } from "./settings.js";
import { canceled, now, onAbort, pause, type Pending, within } from "./waiting.js";

/** Options of every operation. */
export interface CallOptions {
  /** Aborts the operation, which then fails with `CANCELLED`. */
  signal?: AbortSignal;
  /** Time limit with all retries, in addition to a wait time. Default: that of the client. */
  timeoutMs?: number;
}

/** How a call is sent. */
export interface Plan {
  /** The call changes something. With sessions, it counts once; otherwise it must be idempotent. */
  write?: Sessions | true;
  /** Send it outside the batch. */
  alone?: boolean;
  /** When the wait of the server ends, by {@link now}. Can be infinite. */
  waitUntil?: number;
  /** The first time limit of an attempt. */
  stallMs?: number;
}

export type Request<I extends DescMessage> = Init<MessageShape<I>> & object;

const STALL_MS = 3000;
const DELAY_MS = { first: 10, max: 500 };
/** Overload and rejected grants are reported after this many attempts. */
const REJECTIONS_MAX = 5;
/** After an attempt this long, earlier failures no longer count: a long wait can outlast many grants. */
const HEALTHY_MS = 1000;
const CLOSE_MS = { session: 1000, all: 5000 };

export function checkOptions(options: unknown): void {
  if (typeof options !== "object" || options === null)
    throw invalid("the last argument", options, "an object with options");
  const { signal, timeoutMs } = options as CallOptions;
  if (signal !== undefined && !(signal instanceof AbortSignal)) throw invalid("signal", signal, "an AbortSignal");
  if (timeoutMs !== undefined) bounded("timeoutMs", timeoutMs, 1);
}

export class Core {
  readonly sessions = new Sessions();
  readonly #closed = new AbortController();
  readonly #nodes: Nodes;
  readonly #cleanups = new Set<Promise<unknown>>();

  constructor(readonly settings: Settings) {
    this.#nodes = new Nodes(settings, this.#closed.signal);
  }

  get group(): string {
    return this.#nodes.group;
  }

  get closed(): AbortSignal {
    return this.#closed.signal;
  }

  /** Returns when a node has responded. */
  connect(options: CallOptions): Promise<void> {
    return this.#retry(options, {}, () => ({ result: Promise.resolve() }));
  }

  /** Makes a unary call. A function as the request is called just before each attempt is sent. */
  async call<I extends DescMessage, O extends DescMessage>(
    method: Method<I, O>,
    request: Request<I> | (() => Request<I>),
    options: CallOptions,
    plan: Plan = {},
  ): Promise<MessageShape<O>> {
    const fixed = typeof request === "function" ? undefined : encode(method.input, request);
    return this.#retry(options, plan, (route, limitMs, ticket) => {
      const bytes = fixed ?? encode(method.input, (request as () => object)());
      if (plan.alone || plan.waitUntil !== undefined || bytes.length > BATCH_BYTES) {
        const metadata = metadataOf(route);
        if (ticket) {
          metadata.set("synod-session", ticket.session.text);
          metadata.set("synod-sequence", String(ticket.sequence));
          metadata.set("synod-acknowledged", String(ticket.session.acknowledged));
          metadata.set("synod-session-timeout-ms", String(ticket.session.timeoutMs));
        }
        return route.connection.unary(method, metadata, bytes);
      }
      const { result, cancel } = this.#nodes.batch(route).send({
        method: pathOf(method),
        request: bytes,
        // The node gives up first, because its error names the cause.
        timeoutMs: BigInt(Math.ceil(limitMs * 0.9)),
        session: ticket?.session.id,
        sequence: ticket?.sequence,
        acknowledged: ticket?.session.acknowledged,
        sessionTimeoutMs: ticket && BigInt(ticket.session.timeoutMs),
      });
      return { result: result.then((response) => fromBinary(method.output, response)), cancel };
    });
  }

  /**
   * Yields the responses of a stream. After an interruption it calls `request` again, which must continue after the
   * last response. An endless stream is reopened without a time limit, once it has started.
   */
  async *stream<I extends DescMessage, O extends DescMessage>(
    method: Method<I, O>,
    request: () => Request<I>,
    options: CallOptions,
    endless = false,
  ): AsyncGenerator<[MessageShape<O>, Call<O>], void> {
    const timeoutMs = options.timeoutMs ?? this.settings.timeoutMs;
    for (let resumed = false; ; resumed = true) {
      const { route, call, first } = await this.#retry(
        options,
        {},
        (route) => {
          const call = route.connection.start(method, metadataOf(route), encode(method.input, request()));
          return { result: call.read().then((first) => ({ route, call, first })), cancel: () => call.cancel() };
        },
        resumed && endless,
      );
      const forget = onAbort(options.signal, () => call.cancel());
      try {
        for (let response = first; response;) {
          yield [response, call];
          const result = call.read();
          response = await (endless ? result : within({ result }, timeoutMs, undefined, route.connection.peer));
        }
        if (!endless) return;
      } catch (error) {
        if (!(error instanceof Failure)) throw error;
        const overload = error.code === "RESOURCE_EXHAUSTED" && !error.facts.final;
        if (!this.#nodes.failed(route, error) && !error.transient && !overload)
          throw error.toError(false, options.signal?.reason);
      } finally {
        forget();
        call.cancel();
      }
      await pause(DELAY_MS.first * (1 + 9 * Math.random()), options.signal);
    }
  }

  /** Lets work continue after its caller is gone. `close` waits for it, briefly. */
  cleanUp(work: Promise<unknown>): void {
    const done = work.catch(ignore).finally(() => this.#cleanups.delete(done));
    this.#cleanups.add(done);
  }

  async close(): Promise<void> {
    const session = this.sessions.current?.id;
    if (session) {
      const request = { primitive: { group: this.group }, session };
      this.cleanUp(this.call(Group.method.closeSession, request, { timeoutMs: CLOSE_MS.session }, { write: true }));
    }
    await within({ result: Promise.all(this.#cleanups) }, CLOSE_MS.all, undefined, "the group").catch(ignore);
    this.#closed.abort();
    this.#nodes.close(closedFailure());
  }

  async #retry<T>(
    options: CallOptions,
    plan: Plan,
    send: (route: Route, limitMs: number, ticket?: Ticket) => Pending<T>,
    forever = false,
  ): Promise<T> {
    checkOptions(options);
    const { signal, timeoutMs = this.settings.timeoutMs } = options;
    const { write, waitUntil = 0 } = plan;
    const sessions = write === true ? undefined : write;
    const deadline = forever ? Infinity : Math.max(now(), waitUntil) + timeoutMs;
    let stallMs = plan.stallMs ?? STALL_MS;
    let [delayMs, rejections, ambiguous] = [DELAY_MS.first, 0, false];
    let ticket: Ticket | undefined;
    let cause: Failure | undefined;
    try {
      for (;;) {
        const startedAt = now();
        let route: Route | undefined;
        let failure: Failure;
        try {
          if (this.closed.aborted) throw closedFailure();
          if (signal?.aborted) throw canceled();
          route =
            this.#nodes.ready() ??
            (await within({ result: this.#nodes.open(stallMs) }, deadline - now(), signal, "the group"));
          ticket ??= sessions?.begin();
          const limitMs = Math.max(1, Math.min(Math.max(0, waitUntil - now()) + stallMs, deadline - now()));
          return await within(send(route, limitMs, ticket), limitMs, signal, route.connection.peer);
        } catch (error) {
          if (!(error instanceof Failure)) throw error;
          failure = error;
        }

        const { code, facts } = failure;
        if (now() - startedAt > HEALTHY_MS) [delayMs, rejections] = [DELAY_MS.first, 0];
        // A short limit of the caller says nothing about the node.
        const blameless = facts.stalled && now() >= deadline - 1 && timeoutMs < stallMs;
        const newGrant = route && !blameless && this.#nodes.failed(route, failure);
        let again = failure.transient;
        if (ticket && code === "SESSION_NOT_FOUND") {
          sessions?.replace(ticket.session, facts.minSessionTimeMs);
          [again, ticket] = [!ambiguous && !facts.ambiguous, undefined];
          ambiguous = !again;
        } else if (route && facts.final) {
          ambiguous = facts.ambiguous ?? false;
          again = code === "TIMEOUT" && ticket !== undefined && !ambiguous;
          ticket?.session.end(ticket.sequence);
          ticket = undefined;
        } else if (route) {
          ambiguous ||= write !== undefined && (facts.ambiguous ?? false);
          if (newGrant || code === "RESOURCE_EXHAUSTED") again = ++rejections < REJECTIONS_MAX;
        }
        if (!again) throw failure.toError(ambiguous, code === "CANCELLED" ? signal?.reason : undefined);

        if (facts.stalled || code === "TIMEOUT") stallMs = Math.min(stallMs * 1.5, Math.max(stallMs, timeoutMs));
        if (!cause || !facts.stalled) cause = failure;
        const pauseMs = delayMs * (0.5 + Math.random() / 2);
        if (now() + pauseMs >= deadline) throw cause.toError(ambiguous);
        await pause(pauseMs, signal);
        delayMs = Math.min(delayMs * 2, DELAY_MS.max);
      }
    } finally {
      ticket?.session.end(ticket.sequence);
    }
  }
}

function closedFailure(): Failure {
  return new Failure("CANCELLED", "the client is closed", { ambiguous: true });
}
