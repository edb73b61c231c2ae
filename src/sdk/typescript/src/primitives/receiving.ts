// How queues and stream consumers receive messages, and keep them until the program has them.

import { randomUUID } from "node:crypto";
import { canPass, ignore, isSynodError, messageOf, SynodError, unless } from "../errors.js";
import type { ConsumeRequest, ConsumeResponse } from "../gen/synod/group/v1/group_pb.js";
import type { Cleanups } from "../protocol/cleanups.js";
import type { Core, Plan } from "../protocol/core.js";
import { bounded, type Init } from "../protocol/messages.js";
import { type CallOptions, type Limits, limitsOf } from "../protocol/options.js";
import { hasEnded } from "../protocol/renewal.js";
import { now, pause, throwIfAborted, waitFor } from "../protocol/waiting.js";

/** The option of a call that can wait for messages. */
export interface WaitOptions extends CallOptions {
  /** How long to wait if there is no message, at most 86,400,000. Default: 0. */
  waitMs?: number;
}

/** A message for the program, with the calls that the client makes for it. */
export interface Received<M> {
  message: M;
  /** Restarts its timeout. Returns whether it is still held. */
  extend(limits: Limits): Promise<boolean>;
  /** Returns it at once. */
  reject(unstarted: boolean, limits: Limits): Promise<unknown>;
}

/** A queue or a consumer. */
export interface Inbox<M> {
  /** Its name in errors and log messages. */
  what: string;
  /** Returns the shortest time for which a message stays with the client, or `undefined` if it needs no acknowledgment. */
  timeoutMs(limits: Limits): Promise<number | undefined>;
  /** `plan.attempt` provides the request ID. */
  receive(count: number, limits: Limits, plan: Plan): Promise<Received<M>[]>;
  /** Fails with `NOT_FOUND` instead of creating the primitive. */
  withdraw(requestId: string, limits: Limits): Promise<unknown>;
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
/** Limits the retries of a settlement. The timeout of its message does not, because a new leader extends that. */
const SETTLE_MS = 3_600_000;

/** Returns up to `count` messages. After an abort, it withdraws the request and returns its messages to the server. */
export async function receive<M>(
  core: Core,
  inbox: Inbox<M>,
  count: number,
  waitMs: number | undefined,
  outer: Limits,
  cleanups = core.cleanups,
): Promise<Received<M>[]> {
  bounded("count", count, 1);
  const waitUntil = now() + bounded("waitMs", waitMs ?? 0, 0);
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
      if (pending) await withdrawFailed(inbox, pending, limits, waitUntil);
      pending = undefined;
    };
    const wait = async (): Promise<Received<M>[]> => {
      for (;;) {
        const messages = await inbox.receive(count, limits, { write: true, waitUntil, attempt, recover });
        pending = undefined;
        if (messages.length > 0 || waitUntil - now() < EARLY_MS) return messages;
        await pause(EARLY_MS / 2, signal);
      }
    };
    const result = (
      waitMs ? wait() : inbox.receive(count, limits, { write: core.sessions, attempt: () => ({ requestId }) })
    ).finally(() => open.abort());

    const withdraw = async (): Promise<void> => {
      const timer = setTimeout(() => open.abort(), core.settings.timeoutMs);
      // A withdrawal that overtakes its request has no effect.
      for (let ms = WITHDRAW_MS.first; pending && !open.signal.aborted; ms = Math.min(2 * ms, WITHDRAW_MS.max)) {
        await inbox.withdraw(pending, limits).catch(ignore);
        await pause(ms, open.signal);
      }
      clearTimeout(timer);
      open.abort();
      if (pending) withdrawLater(cleanups, inbox, pending);
    };
    try {
      return await waitFor(result, signal, true);
    } catch (error) {
      if (waitMs && (signal.aborted || canPass(error))) cleanups.track(withdraw());
      const giveBackAll = (all: Received<M>[]): void => {
        for (const each of all) cleanups.start(returning(inbox), SETTLE_MS, (limits) => giveBack(each, limits));
      };
      cleanups.track(result.then(giveBackAll));
      throw error;
    }
  });
}

/** Withdraws the request of a failed call, which would still take a message. Gives up after `until`. */
export async function withdrawFailed(inbox: Inbox<unknown>, id: string, limits: Limits, until: number): Promise<void> {
  for (;;) {
    try {
      await inbox.withdraw(id, limits);
      return;
    } catch (error) {
      if (isSynodError(error, "NOT_FOUND")) return;
      if (!canPass(error) || now() >= until) throw error;
    }
    await pause(WITHDRAW_MS.max, limits.signal);
  }
}

export function withdrawLater(cleanups: Cleanups, inbox: Inbox<unknown>, id: string): void {
  cleanups.start(`withdraw a request of ${inbox.what}`, 0, (limits) => withdrawFailed(inbox, id, limits, 0));
}

function returning({ what }: { what: string }): string {
  return `return a message of ${what}`;
}

/** Returns a message that the program has not seen. Below feature level 3, its delivery counts. */
async function giveBack(received: Received<unknown>, limits: Limits): Promise<void> {
  if ((await unless("NOT_SUPPORTED", received.reject(true, limits))) === undefined)
    await received.reject(false, limits);
}

/** A message that the client extends after each third of its timeout. */
export class Kept<M> {
  /** Aborts when an extension finds the message lost. */
  readonly lost = new AbortController();
  #dueAt = Infinity;
  /** After this time, another client might have the message. */
  #heldUntil = Infinity;
  #timer: NodeJS.Timeout | undefined;
  #extending: Promise<void> | undefined;
  #stopped = false;

  constructor(
    private readonly core: Core,
    private readonly inbox: Inbox<M>,
    private readonly received: Received<M>,
    private readonly timeoutMs: number | undefined,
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

  /** Starts no more extensions. */
  stop(): void {
    this.#stopped = true;
    clearTimeout(this.#timer);
  }

  /** Ends the delivery in the background, after the last extension. */
  settle(cleanups: Cleanups, what: string, attempt: (limits: Limits) => Promise<unknown>): void {
    this.stop();
    cleanups.start(what, SETTLE_MS, async (limits) => {
      await this.#extending;
      if (!this.lost.signal.aborted) await attempt(limits);
    });
  }

  giveBack(cleanups: Cleanups): void {
    this.settle(cleanups, returning(this.inbox), (limits) => giveBack(this.received, limits));
  }

  #confirmed(at: number, timeoutMs: number): void {
    this.#heldUntil = at + timeoutMs;
    this.#schedule(at + timeoutMs / 3);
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
      // The response can have a new receipt, so the call lasts as long as the message can.
      if (await this.received.extend(limitsOf(undefined, Math.max(timeoutMs, settings.timeoutMs)))) {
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
    this.stop();
    const error = lostMessage(this.inbox);
    log.warn(error.message);
    this.lost.abort(error);
  }
}

export function lostMessage({ what }: { what: string }): SynodError {
  return new SynodError("NOT_HELD", `a message of ${what} is lost: its timeout has ended, or it was removed`);
}
