// The worker, which runs a function for each message of a queue or a consumer.

import { once } from "node:events";
import { hostname } from "node:os";
import { isText } from "../codecs.js";
import { SynodError } from "../errors.js";
import type { Cleanups } from "../protocol/cleanups.js";
import type { Core } from "../protocol/core.js";
import { bounded, invalid } from "../protocol/messages.js";
import { type CallOptions, checkFunction, type Limits, limitsOf } from "../protocol/options.js";
import { chainOf, cut, reportOf, summaryOf } from "../protocol/thrown.js";
import { clearTimeout, setTimeout } from "../protocol/timers.js";
import { JobTrace } from "../protocol/tracing.js";
import { jittered, Linked, onAbort, pause, Wakeup } from "../protocol/waiting.js";
import { Later, Never } from "./answers.js";
import { Deputy } from "./deputy.js";
import { about, Kept, lostMessage } from "./kept.js";
import type { Context, WriteOptions } from "./primitive.js";
import { COUNT_MAX, giveBackAll, type Inbox, receive, type Received, type Rejection } from "./receiving.js";
import { checkScope, CLEANUP_MS, exceeded, type Outcome, Scope, type ScopeOptions } from "./scope.js";

/** Options of a worker. Abort `signal` to stop it. */
export interface WorkOptions extends CallOptions {
  /** The most functions that run at once: 1 to 1,000. Default: 1. */
  concurrency?: number;
  /** How many more messages wait in the client: 0 to 1,000. Default: 0. */
  prefetch?: number;
  /**
   * Time until a failed message is delivered again, plus jitter. It doubles with each failure. Default: 1,000, or the
   * `backoffMs` of a consumer unless `maxRetryDelayMs` is set.
   */
  retryDelayMs?: number;
  /** The limit of that doubling. Default: 300,000. */
  maxRetryDelayMs?: number;
  /** Time that the functions have to finish after a stop, before their signals abort. Default: 20,000. */
  graceMs?: number;
  /** Time after which the signal of a function aborts, and its job has failed. Default: no limit. */
  timeLimitMs?: number;
  /**
   * Time that a function has to end after its signal has aborted, or `Infinity`. Then the worker continues without it.
   * Default: 5,000. Unless you set this or `timeLimitMs`, a function that an outage has canceled counts toward
   * `concurrency` until it ends.
   */
  cleanupMs?: number;
  /** Names the worker in listings, up to 128 bytes. Default: `HOSTNAME:PID`. */
  name?: string;
}

/** A message for the function of a worker, which acknowledges or rejects it. */
export type Job<M> = Omit<M, "ack" | "reject" | "extend" | "receipt"> & {
  /** Aborts when the message might be lost, at the time limit, or after the grace period of a stopped worker. */
  readonly signal: AbortSignal;
  /** Reports a success, even after `signal` has aborted. Returns `false` if it is too late. */
  ack(options?: WriteOptions): Promise<boolean>;
};

interface Message {
  readonly value: unknown;
  readonly deliveries: number;
  ack: (options?: WriteOptions) => Promise<boolean>;
  reject: (options?: WriteOptions) => Promise<boolean>;
}

interface Settings extends Required<Omit<WorkOptions, keyof CallOptions | keyof ScopeOptions>>, ScopeOptions {
  /** The program has chosen no delays. */
  followsServer: boolean;
  /** The program has chosen a time limit or a cleanup time. */
  isBounded: boolean;
}

/** The running calls, including the abandoned ones, by their jobs. Each signal aborts when its call ends. */
type Calls = Map<unknown, AbortSignal>;

export const WORK = {
  concurrency: true,
  prefetch: true,
  retryDelayMs: true,
  maxRetryDelayMs: true,
  graceMs: true,
  timeLimitMs: true,
  cleanupMs: true,
  name: true,
} as const;

/** How long one request waits for messages. */
const WAIT_MS = 60_000;
const NAME_BYTES = 128;
/** Further abandoned functions keep their slots, so that they cannot use up the memory. */
const ABANDONED_MAX = 100;
/** The longest cleanup time while the client closes, which must still report the result. */
const CLOSING_MS = 3000;
/** How long a delivery without a time limit waits for an earlier call for its job, and for how long it is then postponed. */
const EARLIER_CALL_MS = { wait: 1000, delay: 5000 };
const EARLIER_CALL = "an earlier call for this job still runs";
/** The error of a codec can quote the value. */
const UNDECODABLE = "the codec cannot decode its value";

export async function work<M extends Message>(
  context: Context,
  inbox: Inbox<M>,
  handle: (job: Job<M>) => unknown,
  options: WorkOptions,
  limits: Limits,
): Promise<void> {
  checkFunction("the first argument", handle);
  const { name = cut(`${hostname()}:${process.pid}`, NAME_BYTES), timeLimitMs, cleanupMs = CLEANUP_MS } = options;
  if (!isText(name) || Buffer.byteLength(name) > NAME_BYTES)
    throw invalid("name", name, `a string of up to ${NAME_BYTES} bytes`);
  const settings = {
    concurrency: bounded("concurrency", options.concurrency ?? 1, 1, 1000),
    prefetch: bounded("prefetch", options.prefetch ?? 0, 0, 1000),
    retryDelayMs: bounded("retryDelayMs", options.retryDelayMs ?? 1000, 0),
    maxRetryDelayMs: bounded("maxRetryDelayMs", options.maxRetryDelayMs ?? 300_000, 0),
    graceMs: bounded("graceMs", options.graceMs ?? 20_000, 0),
    ...checkScope({ timeLimitMs, cleanupMs }),
    name,
    followsServer: (options.retryDelayMs ?? options.maxRetryDelayMs) === undefined,
    isBounded: (timeLimitMs ?? options.cleanupMs) !== undefined,
  };
  if (limits.signal?.aborted) return;
  const calls: Calls = new Map();
  try {
    await context.core.guard(limits, (limits) => new Worker(context, inbox, handle, settings, limits, calls).run());
  } finally {
    // A client that closes abandons the functions, so that it can return their messages.
    if (settings.cleanupMs === undefined) for (const ended of calls.values()) await once(ended, "abort");
  }
}

export function delayAfter(deliveries: number, first: number, max: number): number {
  return Math.min(first * 2 ** Math.min(Math.max(deliveries - 1, 0), 32), Math.max(first, max));
}

/** The deliveries that count toward the maximum. */
function counted(received: Received<Message>): number {
  return Math.max(received.message.deliveries - received.excused, 1);
}

function isDecodable(message: Message): boolean {
  try {
    Reflect.get(message, "value");
    return true;
  } catch {
    return false;
  }
}

class Worker<M extends Message> {
  readonly #waiting: Kept<M>[] = [];
  readonly #changed = new Wakeup();
  readonly #cleanups: Cleanups;
  /** No more functions start. */
  readonly #stopping: Linked;
  /** The functions are canceled. */
  readonly #aborting: Linked;
  #running = 0;
  #abandoned = 0;
  /** Further abandoned functions, which keep their slots. */
  #cutOff = 0;
  #deputy: Deputy | undefined;
  #failure: Error | undefined;
  private readonly core: Core;

  constructor(
    private readonly context: Context,
    private readonly inbox: Inbox<M>,
    private readonly handle: (job: Job<M>) => unknown,
    private readonly settings: Settings,
    private readonly limits: Limits,
    private readonly calls: Calls,
  ) {
    const core = (this.core = context.core);
    this.#cleanups = core.cleanups.scope();
    this.#stopping = new Linked(limits.signal);
    this.#aborting = new Linked(core.closing);
    onAbort(this.#stopping.signal, this.#changed.notify);
  }

  async run(): Promise<void> {
    const { timeoutMs } = this.core.settings;
    try {
      await this.#receive();
    } catch (error) {
      if (!this.#stopping.signal.aborted) throw error;
    } finally {
      this.#stopping.abort();
      for (const kept of this.#waiting.splice(0)) kept.giveBack(this.#cleanups);
      const cancel = (): void => this.#aborting.abort(new SynodError("CANCELLED", "the worker has stopped"));
      const timer = setTimeout(cancel, this.settings.graceMs);
      while (this.#running > 0) await this.#changed.wait();
      clearTimeout(timer);
      this.#stopping.unlink();
      this.#aborting.unlink();
      this.#deputy?.close();
      await this.#cleanups.settled(timeoutMs);
    }
    if (this.#failure) throw this.#failure;
  }

  get #freeSlots(): number {
    return this.settings.concurrency - this.#running - this.#cutOff - Math.max(this.#abandoned - ABANDONED_MAX, 0);
  }

  async #receive(): Promise<void> {
    const { core, inbox, settings } = this;
    const { signal } = this.#stopping;
    const limits = limitsOf(signal, this.limits.timeoutMs);
    const what = `receive from ${inbox.what}`;
    const { timeoutMs = 0, backoffMs = [] } = await core.persist(what, signal, () => inbox.timing(limits));
    const deputy = await core.persist(what, signal, () => this.#startDeputy(timeoutMs, limits));
    const worker = { name: settings.name, cleanups: this.#cleanups };
    const accept = (messages: Received<M>[], isWithdrawn: boolean): void => {
      if (isWithdrawn) giveBackAll(this.#cleanups, inbox, messages.splice(0));
      for (const received of messages) {
        const entry = backoffMs[counted(received) - 1] ?? backoffMs.at(-1);
        this.#waiting.push(new Kept(core, inbox, received, deputy, entry));
      }
    };
    while (!signal.aborted) {
      const free = this.#freeSlots + settings.prefetch - this.#waiting.length;
      if (free <= 0) {
        await this.#changed.wait();
        continue;
      }
      const count = Math.min(free, COUNT_MAX);
      const ask = (signal: AbortSignal, sent: (requestId: string) => void): Promise<Received<M>[]> =>
        receive(core, inbox, count, WAIT_MS, limitsOf(signal, limits.timeoutMs), { ...worker, sent });
      await core.persist(what, signal, () => deputy.receiving(signal, ask, accept));
      this.#startWaiting();
    }
  }

  async #startDeputy(timeoutMs: number, limits: Limits): Promise<Deputy> {
    // No timer interrupts a function that blocks forever. So its message must time out, to become a dead letter.
    const { timeLimitMs = Infinity, cleanupMs = Infinity } = this.settings;
    const deputy = await Deputy.start(this.context, this.inbox.address, timeoutMs, timeLimitMs + cleanupMs, limits);
    onAbort(deputy.failed.signal, () => {
      if (!this.#stopping.signal.aborted) this.#failure = deputy.failed.signal.reason as Error;
      this.#stopping.abort();
    });
    return (this.#deputy = deputy);
  }

  #startWaiting(): void {
    while (!this.#stopping.signal.aborted && this.#freeSlots > 0) {
      const kept = this.#waiting.shift();
      if (!kept) return;
      this.#running++;
      void this.#process(kept).finally(() => {
        this.#running--;
        this.#startWaiting();
        this.#changed.notify();
      });
    }
  }

  async #process(kept: Kept<M>): Promise<void> {
    const { message, received } = kept;
    const { ack } = message;
    for (;;) {
      const isHeld = await kept.confirm(this.#stopping.signal).catch(() => false);
      if (!isHeld || this.#stopping.signal.aborted) {
        kept.giveBack(this.#cleanups);
        return;
      }
      const earlier = this.calls.get(received.job);
      if (!earlier) break;
      if (await this.#outlastsWait(earlier, kept)) {
        this.#report(kept, ack, this.#blocked(kept));
        return;
      }
    }
    this.#report(kept, ack, isDecodable(message) ? await this.#call(kept) : this.#failed(kept, UNDECODABLE));
  }

  /** This wait has a time limit of its own, so that a job whose first call never ends still becomes a dead letter. */
  async #outlastsWait(earlier: AbortSignal, kept: Kept<M>): Promise<boolean> {
    const ended = new Linked(this.#stopping.signal, kept.lost.signal, earlier);
    await pause(this.settings.timeLimitMs ?? EARLIER_CALL_MS.wait, ended.signal);
    ended.unlink();
    return !ended.signal.aborted;
  }

  #blocked(kept: Kept<M>): Rejection {
    const { timeLimitMs } = this.settings;
    if (timeLimitMs !== undefined) return this.#failed(kept, `${exceeded(timeLimitMs)}: ${EARLIER_CALL}`);
    this.core.log.warn(`${this.#name(kept)} is postponed: ${EARLIER_CALL}${about(kept.received)}`);
    return { excused: true, delayMs: EARLIER_CALL_MS.delay };
  }

  #report(kept: Kept<M>, ack: Message["ack"], rejection: Rejection | undefined): void {
    const { core, inbox } = this;
    const { received } = kept;
    kept.settle(this.#cleanups, `report the result of a message of ${inbox.what}`, async (limits) => {
      const wasHeld = await kept.withReceipt(() => (rejection ? received.reject(rejection, limits) : ack(limits)));
      if (!wasHeld && !kept.lost.signal.aborted) core.log.warn(lostMessage(inbox, received).message);
    });
  }

  /** Calls the function. Returns the rejection, unless it has succeeded. */
  async #call(kept: Kept<M>): Promise<Rejection | undefined> {
    const { core, inbox, settings } = this;
    const { ack, reject } = kept.message;
    const scope = new Scope(kept.lost.signal, this.#aborting.signal);
    const trace = new JobTrace(core.tracer, inbox.address.primitive.name, kept.received.traceparent);
    const job = Object.assign(kept.message, {
      signal: scope.signal,
      ack: (options?: WriteOptions) => kept.acknowledging(kept.withReceipt(() => ack(options))),
      // The type has no `reject` and `extend`, but JavaScript can call them. Only the deputy can replace a receipt.
      reject: (options?: WriteOptions) => kept.withReceipt(() => reject(options)),
      ...(inbox.address.consumer !== undefined && { extend: () => kept.confirm(scope.signal).catch(() => false) }),
    });
    scope.after(core.closing, CLOSING_MS, () => scope.abandon());
    kept.start();
    const [key, call] = [kept.received.job ?? kept, new AbortController()];
    this.calls.set(key, call.signal);
    const outcome = await scope.run(() => trace.run(() => this.handle(job)), settings);
    const ended = Promise.resolve(outcome.abandoned).then(() => {
      this.calls.delete(key);
      // Without a reason, each call would create an error with a stack.
      call.abort(true);
    });
    scope.unlink();
    if (outcome.abandoned) this.#abandon(kept, ended);
    const rejection = this.#judge(kept, scope, outcome);
    trace.end(rejection?.error !== undefined);
    return rejection;
  }

  #judge(kept: Kept<M>, { timeout }: Scope, { isCanceled, thrown }: Outcome): Rejection | undefined {
    if (kept.isAcknowledged) {
      if (thrown && !isCanceled)
        this.core.log.warn(
          `${this.#name(kept)} has failed: ${reportOf(thrown.error, about(kept.received, "already acknowledged"))}`,
        );
      return undefined;
    }
    if (timeout) return this.#failed(kept, timeout.message);
    if (isCanceled) {
      if (!kept.lost.signal.aborted)
        this.core.log.warn(`${this.#name(kept)} is interrupted: the worker has stopped${about(kept.received)}`);
      return { excused: true };
    }
    if (!thrown) return undefined;
    const answer = chainOf(thrown.error).find((each) => each instanceof Later || each instanceof Never);
    if (answer instanceof Later) return { excused: true, delayMs: answer.delayMs };
    return this.#failed(kept, thrown.error, answer !== undefined);
  }

  #failed(kept: Kept<M>, cause: unknown, dead = false): Rejection {
    const [error, delayMs] = [summaryOf(cause), this.#retryDelayMs(kept) || undefined];
    const note = about(kept.received, dead ? "no retry" : `retry delay ${delayMs ?? 0} ms`);
    this.core.log.warn(`${this.#name(kept)} has failed: ${reportOf(cause, note)}`);
    return dead ? { dead, error } : { delayMs, error };
  }

  #retryDelayMs({ received, backoffMs }: Kept<M>): number {
    const { retryDelayMs: first, maxRetryDelayMs: max, followsServer } = this.settings;
    if (followsServer && backoffMs !== undefined) return jittered(backoffMs);
    return jittered(delayAfter(counted(received), first, max), Math.max(first, max));
  }

  #abandon(kept: Kept<M>, ended: Promise<unknown>): void {
    const keepsSlot = kept.isCutOff && !this.settings.isBounded;
    const count = (change: number): void => {
      if (keepsSlot) this.#cutOff += change;
      else this.#abandoned += change;
    };
    count(1);
    const note = about(kept.received, `${this.#abandoned + this.#cutOff} still running`);
    this.core.log.warn(`${this.#name(kept)} is abandoned: its function ignores its signal${note}`);
    void ended.then(() => {
      count(-1);
      this.#startWaiting();
      this.#changed.notify();
    });
  }

  #name({ message }: Kept<M>): string {
    return `delivery ${message.deliveries} of a message of ${this.inbox.what}`;
  }
}
