// How queues and stream consumers receive messages, and keep them until the program has them.

import { randomUUID } from "node:crypto";
import { canPass, ignore, isSynodError, messageOf, SynodError } from "../errors.js";
import type { ConsumeRequest, ConsumeResponse } from "../gen/synod/group/v1/group_pb.js";
import type { Cleanups } from "../protocol/cleanups.js";
import type { Core, Plan } from "../protocol/core.js";
import { bounded, type Init } from "../protocol/messages.js";
import { type CallOptions, type Limits, limitsOf } from "../protocol/options.js";
import { hasEnded, SAFE } from "../protocol/renewal.js";
import { clearTimeout, setTimeout } from "../protocol/timers.js";
import { jittered, now, pause, throwIfAborted, waitFor } from "../protocol/waiting.js";

/** The option of a call that can wait for messages. */
export interface WaitOptions extends CallOptions {
  /** How long to wait if there is no message, at most 86,400,000. Default: 0. */
  waitMs?: number;
}

/** How a delivery ends without a success, as in `Reject` of a queue. */
export interface Rejection {
  delayMs?: number;
  unstarted?: boolean;
  excused?: boolean;
  dead?: boolean;
  error?: string;
}

/** A message for the program, with the calls that the client makes for it. */
export interface Received<M> {
  message: M;
  /** Its ID or sequence number. */
  id: string | bigint;
  /** Greater in each later response of a request. */
  position: bigint;
  /** How many of its deliveries do not count. */
  excused: number;
  traceparent: string | undefined;
  /** Restarts its timeout. Returns whether it is still held. */
  extend(limits: Limits): Promise<boolean>;
  /** Returns whether it was still held. */
  reject(how: Rejection, limits: Limits): Promise<boolean>;
}

export interface Timing {
  /** The shortest time for which a message stays with the client. Not set if it needs no acknowledgment. */
  timeoutMs?: number;
  /** The delays that the server has for the first, second and later deliveries. */
  backoffMs?: number[];
}

export interface Withdrawal {
  requestId: string;
  /** Also returns the messages after this position. Only for a call from which the client reads nothing more. */
  unseenAfter?: bigint;
}

/** A queue or a consumer. */
export interface Inbox<M> {
  /** Its name in errors and log messages. */
  what: string;
  /** The name of the queue or stream. */
  primitive: string;
  timing(limits: Limits): Promise<Timing>;
  /** `plan.attempt` provides the request ID. */
  receive(count: number, limits: Limits, plan: Plan): Promise<Received<M>[]>;
  /** Fails with `NOT_FOUND` instead of creating the primitive. */
  withdraw(request: Withdrawal, limits: Limits): Promise<{ returned: bigint }>;
  /** The first request of `Group/Consume`. */
  source(count: number, requestId: string): Init<ConsumeRequest>["source"];
  select(response: ConsumeResponse): Received<M>[];
}

/** The most messages that the client asks for in one response. */
export const COUNT_MAX = 32;
/** A wait that ends this early was withdrawn by the node, and continues. */
const EARLY_MS = 100;
const WITHDRAW_MS = { first: 10, max: 500 };
const EXTEND_RETRY_MS = 250;
/** The timeout of a session. */
const EXTEND_MS = 60_000;
/** Timers do not count the time for which the host is suspended. */
const DEADLINE_CHECK_MS = 1000;
/** Limits the retries of a settlement. The timeout of its message does not, because a new leader extends that. */
const SETTLE_MS = 3_600_000;

/** Returns up to `count` messages. After an abort, it withdraws the request and returns its messages to the server. */
export async function receive<M>(
  core: Core,
  inbox: Inbox<M>,
  count: number,
  waitMs: number | undefined,
  outer: Limits,
  worker?: { name: string; cleanups: Cleanups },
): Promise<Received<M>[]> {
  bounded("count", count, 1);
  const waitUntil = now() + bounded("waitMs", waitMs ?? 0, 0);
  const { cleanups } = worker ?? core;
  const extra = worker && (() => ({ worker: worker.name }));
  const withdrawUnseen = (requestId: string): void =>
    withdrawLater(cleanups, inbox, { requestId, unseenAfter: 0n }, worker ? SETTLE_MS : 0);
  return core.guard(outer, async ({ signal, timeoutMs = core.settings.timeoutMs }) => {
    // The call stays open after an abort, because messages can be on their way.
    const open = new AbortController();
    const limits = limitsOf(open.signal, timeoutMs);
    const requestId = randomUUID();
    /** The ID of a request that might still wait. */
    let pending: string | undefined;

    const attempt = (): object => {
      throwIfAborted(signal);
      pending = randomUUID();
      return { requestId: pending, maxWaitMs: Math.max(0, Math.ceil(waitUntil - now())) };
    };
    const recover = async (): Promise<void> => {
      if (pending) await withdrawFailed(inbox, { requestId: pending, unseenAfter: 0n }, limits, waitUntil);
      pending = undefined;
    };
    const wait = async (): Promise<Received<M>[]> => {
      for (;;) {
        const messages = await inbox.receive(count, limits, { write: true, waitUntil, attempt, recover, extra });
        pending = undefined;
        if (messages.length > 0 || waitUntil - now() < EARLY_MS) return messages;
        await pause(jittered(EARLY_MS / 2), signal);
      }
    };
    const result = (
      waitMs ? wait() : inbox.receive(count, limits, { write: core.sessions, attempt: () => ({ requestId }) })
    ).finally(() => open.abort());

    const withdraw = async (): Promise<void> => {
      const timer = setTimeout(() => open.abort(), core.settings.timeoutMs);
      // A withdrawal that overtakes its request has no effect.
      for (let ms = WITHDRAW_MS.first; pending && !open.signal.aborted; ms = Math.min(2 * ms, WITHDRAW_MS.max)) {
        await inbox.withdraw({ requestId: pending }, limits).catch(ignore);
        await pause(ms, open.signal);
      }
      clearTimeout(timer);
      open.abort();
      if (pending) withdrawUnseen(pending);
    };
    try {
      return await waitFor(result, signal, true);
    } catch (error) {
      if (waitMs && (signal.aborted || canPass(error) || isUnknown(error))) cleanups.track(withdraw());
      const giveBackAll = (all: Received<M>[]): void => {
        for (const each of all) cleanups.start(returning(inbox), SETTLE_MS, (limits) => giveBack(each, limits));
      };
      const failed = (error: unknown): void => {
        if (!waitMs && isUnknown(error)) withdrawUnseen(requestId);
      };
      cleanups.track(result.then(giveBackAll, failed));
      throw error;
    }
  });
}

function isUnknown(error: unknown): boolean {
  return isSynodError(error) && error.mayHaveHappened;
}

/** Sends the first form of an idempotent request that the node and the feature level support. */
export async function firstSupported<F, R>([form, ...older]: F[], send: (form: F) => Promise<R>): Promise<R> {
  try {
    return await send(form as F);
  } catch (error) {
    if (older.length === 0 || !isSynodError(error, "NOT_SUPPORTED")) throw error;
    return firstSupported(older, send);
  }
}

/** Withdraws the request of a failed call, which would still take a message. Gives up after `until`. */
export async function withdrawFailed(
  inbox: Inbox<unknown>,
  request: Withdrawal,
  limits: Limits,
  until: number,
): Promise<void> {
  const forms = [request, { requestId: request.requestId }];
  for (;;) {
    try {
      const { returned } = await firstSupported(forms, (form) => inbox.withdraw(form, limits));
      if (returned === 0n) return;
    } catch (error) {
      if (isSynodError(error, "NOT_FOUND")) return;
      if (!canPass(error) || now() >= until) throw error;
      await pause(jittered(WITHDRAW_MS.max), limits.signal);
    }
  }
}

export function withdrawLater(cleanups: Cleanups, inbox: Inbox<unknown>, request: Withdrawal, retryMs = 0): void {
  cleanups.start(`withdraw a request of ${inbox.what}`, retryMs, (limits) => withdrawFailed(inbox, request, limits, 0));
}

function returning({ what }: { what: string }): string {
  return `return a message of ${what}`;
}

/** Returns a message that the program has not seen. Below feature level 3, its delivery counts. */
async function giveBack(received: Received<unknown>, limits: Limits): Promise<void> {
  await firstSupported<Rejection, boolean>([{ unstarted: true }, {}], (how) => received.reject(how, limits));
}

/** A message that the client extends after each third of its timeout. */
export class Kept<M> {
  /** Aborts when an extension finds the message lost, or when none succeeds in time after `start`. */
  readonly lost = new AbortController();
  /** The function has acknowledged it. */
  isAcknowledged = false;
  #dueAt = Infinity;
  /** After this time, another client might have the message. */
  #heldUntil = Infinity;
  #timer: NodeJS.Timeout | undefined;
  #extending: Promise<void> | undefined;
  #deadline: NodeJS.Timeout | undefined;
  #acknowledging: Promise<unknown> | undefined;
  #started = false;
  #stopped = false;
  /** The delivery has ended on the server. */
  #isGone = false;

  constructor(
    private readonly core: Core,
    private readonly inbox: Inbox<M>,
    readonly received: Received<M>,
    private readonly timeoutMs: number | undefined,
    /** The timeout of this delivery, which a backoff can make longer than `timeoutMs`. */
    readonly backoffMs?: number,
  ) {
    if (timeoutMs !== undefined) this.#confirmed(now(), timeoutMs);
  }

  get message(): M {
    return this.received.message;
  }

  /** Returns whether the program can start with the message. After a blocked event loop or in an outage, it waits for an extension. */
  async confirm(signal: AbortSignal): Promise<boolean> {
    if (now() >= this.#dueAt) this.#extend();
    if (this.#extending) await waitFor(this.#extending, signal);
    while (now() >= this.#heldUntil && !this.#stopped) {
      await pause(EXTEND_RETRY_MS, signal);
      throwIfAborted(signal);
    }
    return !this.lost.signal.aborted;
  }

  /** A function works on the message from now on, and must end before another client can have it. */
  start(): void {
    this.#started = true;
    this.#watchDeadline();
  }

  /** Follows an acknowledgment by the function itself, after which nothing else is sent. */
  acknowledging(result: Promise<boolean>): Promise<boolean> {
    const done = result.then((wasHeld) => {
      if (!wasHeld) return;
      this.isAcknowledged = this.#isGone = true;
      this.stop();
    }, ignore);
    this.#acknowledging = Promise.all([this.#acknowledging, done]);
    return result;
  }

  /** Starts no more extensions. */
  stop(): void {
    this.#stopped = true;
    clearTimeout(this.#deadline);
    clearTimeout(this.#timer);
  }

  /** Ends the delivery in the background, after the last extension. */
  settle(cleanups: Cleanups, what: string, attempt: (limits: Limits) => Promise<unknown>): void {
    this.stop();
    cleanups.start(what, SETTLE_MS, async (limits) => {
      await this.#extending;
      await this.#acknowledging;
      if (!this.#isGone) await attempt(limits);
    });
  }

  giveBack(cleanups: Cleanups): void {
    this.settle(cleanups, returning(this.inbox), (limits) => giveBack(this.received, limits));
  }

  #confirmed(at: number, timeoutMs: number): void {
    this.#heldUntil = at + SAFE * (this.backoffMs ?? timeoutMs);
    this.#watchDeadline();
    this.#schedule(at + timeoutMs / 3);
  }

  #watchDeadline(): void {
    clearTimeout(this.#deadline);
    if (!this.#started || this.#stopped) return;
    const left = this.#heldUntil - now();
    if (left <= 0) this.#lose("it was not extended in time");
    else this.#deadline = setTimeout(() => this.#watchDeadline(), Math.min(left, DEADLINE_CHECK_MS));
  }

  #lose(reason?: string): void {
    this.stop();
    if (this.lost.signal.aborted) return;
    const error = lostMessage(this.inbox, this.received, reason);
    this.core.log.warn(error.message);
    this.lost.abort(error);
  }

  #schedule(dueAt: number): void {
    this.#dueAt = dueAt;
    clearTimeout(this.#timer);
    if (!this.#stopped) this.#timer = setTimeout(() => this.#extend(), dueAt - now());
  }

  #extend(): void {
    if (this.#stopped) return;
    this.#extending ??= this.#extendOnce(this.timeoutMs ?? 0).finally(() => (this.#extending = undefined));
  }

  async #extendOnce(timeoutMs: number): Promise<void> {
    const { log, settings } = this.core;
    const sentAt = now();
    try {
      // The response can have a new receipt, so the call lasts as long as the message or the session can.
      if (await this.received.extend(limitsOf(undefined, Math.max(timeoutMs, settings.timeoutMs, EXTEND_MS)))) {
        this.#confirmed(sentAt, timeoutMs);
        return;
      }
    } catch (error) {
      if (!hasEnded(error) || isSynodError(error, "SESSION_NOT_FOUND")) {
        log.debug(`cannot extend a message of ${this.inbox.what}, will retry: ${messageOf(error)}`);
        if (!isSynodError(error, "CANCELLED")) this.#schedule(now() + Math.min(timeoutMs / 3, EXTEND_RETRY_MS));
        return;
      }
    }
    await this.#acknowledging;
    if (this.#isGone) return;
    this.#isGone = true;
    this.#lose();
  }
}

/** The end of a log message, which identifies a message and adds notes. */
export function about({ id }: Received<unknown>, ...notes: string[]): string {
  if (id) notes.unshift(typeof id === "string" ? `ID ${JSON.stringify(id)}` : `sequence ${id}`);
  return notes.length > 0 ? ` (${notes.join(", ")})` : "";
}

export function lostMessage(
  { what }: { what: string },
  received: Received<unknown>,
  reason = "its timeout has ended, or it was removed",
): SynodError {
  return new SynodError("NOT_HELD", `a message of ${what} is lost: ${reason}${about(received)}`);
}
