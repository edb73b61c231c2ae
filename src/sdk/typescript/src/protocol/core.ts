// Calls and streams with their retries.

import { type DescMessage, fromBinary, type MessageShape } from "@bufbuild/protobuf";
import { canPass, ignore, isSynodError, messageOf } from "../errors.js";
import { Group } from "../gen/synod/group/v1/group_pb.js";
import { Kind } from "../gen/synod/types/v1/types_pb.js";
import { BATCH_BYTES } from "./batch.js";
import { Cleanups } from "./cleanups.js";
import { type Call, type Method, pathOf } from "./connection.js";
import { STALL_MS } from "./failover.js";
import { Failure } from "./failure.js";
import { type Logger, safeLogger } from "./logging.js";
import { encode, type Init } from "./messages.js";
import { metadataOf, Nodes, type Route } from "./nodes.js";
import { type Limits, limitsOf } from "./options.js";
import { Sessions, type Ticket } from "./session.js";
import type { Settings } from "./settings.js";
import { State } from "./state.js";
import { checkTracer, Trace, type Tracer } from "./tracing.js";
import {
  canceled,
  GRACE_MS,
  jittered,
  Linked,
  now,
  onAbort,
  pause,
  type Pending,
  throwIfAborted,
  within,
} from "./waiting.js";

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
  /** Called just before each attempt is sent. Returns more fields of its request. */
  attempt?: () => object;
  /** Returns fields that the call omits if they might exceed a limit. */
  extra?: (traceparent: string | undefined) => object | undefined;
  /** Awaited between a failed attempt and the next one. */
  recover?: () => Promise<void>;
  /** Called after each failed attempt of a write that might have been executed. */
  onAmbiguous?: () => void;
}

/** Makes a stream endless: once it has started, it is reopened without a time limit. */
export interface Endless {
  /** Names the stream in log messages. */
  what: string;
  /** The stream sets this to a function that returns whether it is interrupted. */
  isStale: () => boolean;
  /** After this signal, the stream is not reopened. */
  last?: AbortSignal;
  /** Awaited before the stream is reopened. */
  recover?: () => Promise<void>;
}

/** What the program provides to observe a client. */
export interface Observers {
  logger?: Logger;
  tracer?: Tracer;
}

/** The settings of a client that does nothing until its first use. */
export interface Deferred {
  resolve(): Settings;
  /** Returns the settings for the nodes that respond, if `listed` offers an alternative. */
  choose(settings: Settings, signal: AbortSignal): Promise<Settings>;
}

export type Request<I extends DescMessage> = Init<MessageShape<I>> & object;

const DELAY_MS = { first: 10, max: 500 };
/** Overload and the rejection of fresh grants are reported after this many attempts. */
const REJECTIONS_MAX = 5;
/** After an attempt this long, earlier failures no longer count: a long wait can outlast many grants. */
const HEALTHY_MS = 1000;
/** An attempt that ends this long after the deadline has met a blocked event loop. */
const BLOCKED_MS = 250;
const CLOSE_SESSION_MS = 1000;

export class Core {
  readonly sessions = new Sessions();
  readonly log: Logger;
  readonly state: State;
  readonly cleanups: Cleanups;
  readonly tracer: Tracer | undefined;
  readonly #closing = new AbortController();
  readonly #closed = new AbortController();
  readonly #source: Settings | Deferred;
  #settings: Settings | undefined;
  #knownNodes: Nodes | undefined;
  #choice: Promise<void> | undefined;

  constructor(source: Settings | Deferred, { logger, tracer }: Observers = {}) {
    this.log = safeLogger(logger);
    this.tracer = checkTracer(tracer);
    this.state = new State(this.log, this.#closed.signal, () => this.#probe());
    this.cleanups = new Cleanups(this.log);
    this.#source = source;
  }

  get settings(): Settings {
    if (this.#settings) return this.#settings;
    this.#settings = "resolve" in this.#source ? this.#source.resolve() : this.#source;
    if (this.#settings.warning) this.log.warn(this.#settings.warning);
    return this.#settings;
  }

  get #nodes(): Nodes {
    return (this.#knownNodes ??= new Nodes(this.settings, this.#closed.signal, this.log));
  }

  get group(): string {
    return this.#nodes.group;
  }

  /** The settings for another connection to the same group. */
  get resolved(): Settings {
    return this.#nodes.resolved;
  }

  /** Aborts when `close` begins. Cleanups can still make calls then. */
  get closing(): AbortSignal {
    return this.#closing.signal;
  }

  /** Returns when a node has responded. */
  connect(limits: Limits): Promise<void> {
    return this.#retry(limits, {}, () => ({ result: Promise.resolve() }));
  }

  /** Makes a unary call. */
  async call<I extends DescMessage, O extends DescMessage>(
    method: Method<I, O>,
    request: Request<I>,
    limits: Limits,
    plan: Plan = {},
  ): Promise<MessageShape<O>> {
    if (!this.tracer) return this.#unary(method, request, limits, plan);
    const trace = new Trace(this.tracer, method, primitiveOf(request));
    try {
      return await this.#unary(method, request, limits, plan, trace);
    } catch (error) {
      trace.end(error);
      throw error;
    } finally {
      trace.end();
    }
  }

  /**
   * Yields the responses of a stream. After an interruption it calls `request` again, which must continue after the
   * last response. The span of an endless stream covers only its start.
   */
  async *stream<I extends DescMessage, O extends DescMessage>(
    method: Method<I, O>,
    request: () => Request<I>,
    limits: Limits,
    endless?: Endless,
  ): AsyncGenerator<[MessageShape<O>, Call<O>], void> {
    const { signal, timeoutMs = this.settings.timeoutMs } = limits;
    const trace = this.tracer && new Trace(this.tracer, method, primitiveOf(request()));
    const open = (route: Route) => {
      const call = route.connection.start(method, metadataOf(route, trace), encode(method.input, request()));
      return { result: call.read().then((first) => ({ route, call, first })), cancel: () => call.cancel() };
    };
    try {
      for (let [resumed, level] = [false, "debug" as "debug" | "info"]; ; resumed = true) {
        const { route, call, first } = await this.#retry(limits, {}, open, resumed && endless !== undefined);
        if (endless) {
          trace?.end();
          endless.isStale = () => !call.running;
          if (resumed) this.log[level](`${endless.what} continues`);
        }
        const forget = onAbort(signal, () => call.cancel(canceled(signal)));
        let failure: Failure | undefined;
        try {
          for (let response = first; response;) {
            yield [response, call];
            const result = call.read();
            response = await (endless ? result : within({ result }, timeoutMs, undefined, route.connection.peer));
          }
        } catch (error) {
          if (!(error instanceof Failure)) throw error;
          failure = error;
        } finally {
          forget();
          call.cancel();
        }
        if (endless ? endless.last?.aborted : !failure) return;
        const newGrant = failure !== undefined && this.#failed(route, failure);
        if (failure && !newGrant && !failure.transient) {
          const overload = failure.code === "RESOURCE_EXHAUSTED" && !failure.facts.final;
          if (!overload && !(endless && this.#nodes.rejectsCertificate(failure))) throw failure.toError(false, signal);
        }
        // A stream ends with each grant, which is no problem.
        level = newGrant ? "debug" : "info";
        const reason = failure?.message ?? "the node has ended it";
        if (endless) this.log[newGrant ? "debug" : "warn"](`${endless.what} is stale, will retry: ${reason}`);
        await pause(DELAY_MS.first * (1 + 9 * Math.random()), signal);
        await endless?.recover?.();
      }
    } catch (error) {
      trace?.end(error);
      throw error;
    } finally {
      trace?.end();
    }
  }

  /** Runs an operation that can leave something held. `close` aborts it, and lets it start its cleanups. */
  async guard<T>(limits: Limits, operation: (limits: Limits & { signal: AbortSignal }) => Promise<T>): Promise<T> {
    const linked = new Linked(limits.signal, this.closing);
    try {
      throwIfAborted(linked.signal);
      const result = operation({ ...limits, signal: linked.signal });
      this.cleanups.track(result);
      return await result;
    } finally {
      linked.unlink();
    }
  }

  /** Repeats an operation through outages of any length. `what` follows "cannot" in a warning. */
  async persist<T>(what: string, signal: AbortSignal | undefined, operation: () => Promise<T>): Promise<T> {
    for (let failed = false; ; failed = true) {
      try {
        const result = await operation();
        if (failed) this.log.info(`can ${what} again`);
        return result;
      } catch (error) {
        if (!canPass(error)) throw error;
        this.log[failed ? "debug" : "warn"](`cannot ${what}, will retry: ${messageOf(error)}`);
      }
      await pause(jittered(DELAY_MS.max / 2), signal);
    }
  }

  async close(): Promise<void> {
    this.#closing.abort(closedFailure());
    await this.cleanups.settled();
    const session = this.sessions.current?.id;
    if (session) {
      const request = { primitive: { group: this.group }, session };
      await this.#unary(Group.method.closeSession, request, limitsOf(undefined, CLOSE_SESSION_MS), {
        write: true,
      }).catch(ignore);
    }
    this.#closed.abort();
    this.#knownNodes?.close(closedFailure());
  }

  async #open(stallMs: number): Promise<Route> {
    if ("choose" in this.#source && this.settings.listed !== undefined) {
      await (this.#choice ??= this.#source.choose(this.settings, this.#closed.signal).then(
        (chosen) => void (this.#knownNodes = new Nodes(chosen, this.#closed.signal, this.log)),
        (error: unknown) => {
          this.#choice = undefined;
          throw isSynodError(error) ? new Failure(error.code, error.message) : error;
        },
      ));
    }
    return this.#nodes.open(stallMs);
  }

  /** Only a leader knows that a primitive does not exist. */
  #probe(): Promise<unknown> {
    const primitive = { group: this.group, application: this.settings.application, name: "synod-probe" };
    const limits = limitsOf(undefined, 2 * STALL_MS);
    return this.#unary(Group.method.getOptions, { primitive, kind: Kind.COUNTER }, limits, { alone: true });
  }

  #unary<I extends DescMessage, O extends DescMessage>(
    method: Method<I, O>,
    request: Request<I>,
    limits: Limits,
    plan: Plan,
    trace?: Trace,
  ): Promise<MessageShape<O>> {
    let extra = plan.extra?.(trace?.parent);
    const encoded = (): Buffer => encode(method.input, extra ? { ...request, ...extra } : request);
    let fixed = plan.attempt ? undefined : encoded();
    const dropExtra = ({ code, facts }: Failure): boolean => {
      const mightBeTooLarge = code === "INVALID" || (code === "RESOURCE_EXHAUSTED" && facts.final);
      if (!extra || !mightBeTooLarge) return false;
      extra = undefined;
      fixed &&= encoded();
      return true;
    };
    return this.#retry(limits, extra ? { ...plan, dropExtra } : plan, (route, limitMs, movable, ticket) => {
      const bytes = fixed ?? encode(method.input, { ...request, ...extra, ...plan.attempt?.() });
      if (plan.alone || plan.waitUntil !== undefined || bytes.length > BATCH_BYTES) {
        const metadata = metadataOf(route, trace);
        if (ticket) {
          metadata.set("synod-session", ticket.session.text);
          metadata.set("synod-sequence", String(ticket.sequence));
          metadata.set("synod-acknowledged", String(ticket.session.acknowledged));
          metadata.set("synod-session-timeout-ms", String(ticket.session.timeoutMs));
        }
        return route.connection.unary(method, metadata, bytes);
      }
      const { result, cancel } = this.#nodes.batch(route).send(
        {
          method: pathOf(method),
          request: bytes,
          // The node gives up first, because its error names the cause.
          timeoutMs: BigInt(Math.ceil(limitMs * 0.9)),
          session: ticket?.session.id,
          sequence: ticket?.sequence,
          acknowledged: ticket?.session.acknowledged,
          sessionTimeoutMs: ticket && BigInt(ticket.session.timeoutMs),
          traceId: trace?.id,
        },
        movable,
      );
      return { result: result.then((response) => fromBinary(method.output, response)), cancel };
    });
  }

  /** Learns from a failed attempt or stream. Returns whether a new grant or certificate can correct it. */
  #failed(route: Route | undefined, failure: Failure): boolean {
    const { code, facts } = failure;
    if (code === "UNAVAILABLE" || facts.stalled) {
      if (!route || !this.#nodes.hasLeft(route)) this.state.failed(failure);
    } else if (route && code !== "CANCELLED" && code !== "TIMEOUT") {
      this.state.responded();
    }
    return route !== undefined && this.#nodes.failed(route, failure);
  }

  async #retry<T>(
    { signal, timeoutMs = this.settings.timeoutMs }: Limits,
    plan: Plan & { dropExtra?: (failure: Failure) => boolean },
    send: (route: Route, limitMs: number, movable: boolean, ticket?: Ticket) => Pending<T>,
    forever = false,
  ): Promise<T> {
    const { write, waitUntil = 0 } = plan;
    const sessions = write === true ? undefined : write;
    let startedAt = now();
    let deadline = forever ? Infinity : Math.max(startedAt, waitUntil) + timeoutMs;
    let stallMs = plan.stallMs ?? STALL_MS;
    let [delayMs, rejections, ambiguous, prolonged] = [DELAY_MS.first, 0, false, false];
    let timedOut = false;
    let ticket: Ticket | undefined;
    let cause: Failure | undefined;
    try {
      for (; ; startedAt = now()) {
        let route: Route | undefined;
        let failure: Failure;
        try {
          if (this.#closed.signal.aborted) throw closedFailure();
          if (signal?.aborted) throw canceled(signal);
          let sentAt = startedAt;
          route = this.#nodes.ready();
          if (!route) {
            route = await within({ result: this.#open(stallMs) }, deadline - now(), signal, "the group");
            sentAt = now();
          }
          ticket ??= sessions?.begin(sentAt);
          const limitMs = Math.max(1, Math.min(Math.max(0, waitUntil - sentAt) + stallMs, deadline - sentAt));
          const attempt = send(route, limitMs, !timedOut, ticket);
          const response = await within(attempt, limitMs, signal, route.connection.peer);
          this.state.responded();
          return response;
        } catch (error) {
          if (!(error instanceof Failure)) throw error;
          failure = error;
        }

        const { code, facts } = failure;
        if (now() - startedAt > HEALTHY_MS) [delayMs, rejections] = [DELAY_MS.first, 0];
        // A short limit of the caller says nothing about the node.
        const blameless = facts.stalled && now() >= deadline - 1 && timeoutMs < stallMs;
        const newGrant = !blameless && this.#failed(route, failure);
        let again = failure.transient;
        if (ticket && code === "SESSION_NOT_FOUND") {
          sessions?.replace(ticket.session, facts.minSessionTimeMs);
          [again, ticket] = [(facts.final || !ambiguous) && !facts.ambiguous, undefined];
          ambiguous = !again;
        } else if (ticket && route && facts.final) {
          ambiguous = facts.ambiguous ?? false;
          again = code === "TIMEOUT" && !ambiguous;
          ticket.session.end(ticket.sequence);
          ticket = undefined;
        } else if (route) {
          ambiguous ||= write !== undefined && (facts.ambiguous ?? false);
          const hasAged = newGrant && route.grant !== undefined && now() >= route.grant.freshUntil;
          if (hasAged || (forever && code === "RESOURCE_EXHAUSTED")) again = true;
          else if (newGrant || (code === "RESOURCE_EXHAUSTED" && !facts.final)) again = ++rejections < REJECTIONS_MAX;
        }
        if (ambiguous) plan.onAmbiguous?.();
        // A stream waits for renewed credentials.
        if (forever && this.#nodes.rejectsCertificate(failure)) {
          if (!newGrant && cause?.code !== code)
            this.log.warn(`the certificate was rejected, will retry: ${failure.message}`);
          again = true;
        }
        // In the same session, because an earlier attempt might have happened.
        if (route && !facts.ambiguous && plan.dropExtra?.(failure)) continue;
        if (!again) throw failure.toError(ambiguous, signal);

        if (facts.stalled || code === "TIMEOUT") {
          stallMs = Math.min(stallMs * 1.5, Math.max(stallMs, timeoutMs));
          timedOut = true;
        }
        // A grant that the client replaces does not explain why the time is over.
        if (newGrant) cause ??= new Failure("TIMEOUT", "no response from the group in time");
        else if (!cause || !facts.stalled) cause = failure;
        if (!prolonged && now() > deadline + BLOCKED_MS)
          [deadline, prolonged] = [now() + Math.min(timeoutMs, GRACE_MS), true];
        const pauseMs = delayMs * (0.5 + Math.random() / 2);
        if (now() + pauseMs >= deadline) throw cause.toError(ambiguous);
        this.log.debug(`an attempt failed, will retry: ${failure.message}`);
        await pause(pauseMs, signal);
        await plan.recover?.();
        delayMs = Math.min(delayMs * 2, DELAY_MS.max);
      }
    } finally {
      ticket?.session.end(ticket.sequence);
    }
  }
}

function primitiveOf(request: object): string | undefined {
  const { primitive, source } = request as { primitive?: { name?: string }; source?: { value: object } };
  return source ? primitiveOf(source.value) : primitive?.name;
}

function closedFailure(): Failure {
  return new Failure("CANCELLED", "the client is closed", { ambiguous: true });
}
