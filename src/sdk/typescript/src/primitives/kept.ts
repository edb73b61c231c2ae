// A message that stays with the client until the program takes it, or a worker has settled it.

import { ignore, SynodError } from "../errors.js";
import type { Cleanups } from "../protocol/cleanups.js";
import type { Core } from "../protocol/core.js";
import type { Limits } from "../protocol/options.js";
import { SAFE } from "../protocol/renewal.js";
import { clearTimeout, setTimeout } from "../protocol/timers.js";
import { now, pause, throwIfAborted, waitFor } from "../protocol/waiting.js";
import { EXTEND_RETRY_MS, type Extended, Extender, type Extensions } from "./extension.js";
import { giveBack, type Inbox, type Received, returning, SETTLE_MS } from "./receiving.js";

/** Timers do not count the time for which the host is suspended. */
const DEADLINE_CHECK_MS = 1000;

/** Starts the extensions of a message. */
export type Extend = (received: Received<unknown>, arrivedAt: number, report: (result: Extended) => void) => Extensions;

/** Extends messages while the event loop runs. */
export function onThisThread(core: Core, timeoutMs: number): Extend {
  return (received, arrivedAt, report) =>
    new Extender(core, (limits) => received.extend(limits), timeoutMs, arrivedAt, report);
}

/** How the messages of a subscription or worker are kept. */
export interface Keeping {
  /** The shortest time for which a message stays with the client. */
  timeoutMs: number;
  extend: Extend;
}

export class Kept<M> {
  /** Aborts when an extension finds the message lost, or when none succeeds in time after `start`. */
  readonly lost = new AbortController();
  /** It was lost because it was not extended in time. */
  isCutOff = false;
  /** The function has acknowledged it. */
  isAcknowledged = false;
  readonly #extensions: Extensions | undefined;
  #dueAt = Infinity;
  /** After this time, another client might have the message. */
  #heldUntil = Infinity;
  #deadline: NodeJS.Timeout | undefined;
  #acknowledging: Promise<unknown> | undefined;
  #stopped = false;
  #isSettling = false;
  /** The delivery has ended on the server. */
  #isGone = false;

  constructor(
    private readonly core: Core,
    private readonly inbox: Inbox<M>,
    readonly received: Received<M>,
    /** Not set if the message needs no acknowledgment. */
    private readonly keeping: Keeping | undefined,
    /** The timeout of this delivery, which a backoff can make longer than the shortest. */
    readonly backoffMs?: number,
  ) {
    const arrivedAt = now();
    this.#confirmed(arrivedAt);
    this.#extensions = keeping?.extend(received, arrivedAt, (result) => this.#extended(result));
  }

  get message(): M {
    return this.received.message;
  }

  /** Returns whether the program can start with the message. After a blocked event loop or in an outage, it waits for an extension. */
  async confirm(signal: AbortSignal): Promise<boolean> {
    this.#extensions?.poll();
    if (this.#extensions && now() >= this.#dueAt) await waitFor(this.#extensions.catchUp(), signal);
    while (now() >= this.#heldUntil && !this.#stopped) {
      await pause(EXTEND_RETRY_MS, signal);
      throwIfAborted(signal);
    }
    return !this.lost.signal.aborted;
  }

  /** A function works on the message from now on, and must end before another client can have it. */
  start(): void {
    this.#extensions?.poll();
    if (this.#stopped) return;
    const left = this.#heldUntil - now();
    if (left <= 0) this.#lose(true, "it was not extended in time");
    else this.#deadline = setTimeout(() => this.start(), Math.min(left, DEADLINE_CHECK_MS));
  }

  /** Repeats a request whose receipt an extension has replaced meanwhile. Returns whether the message was still held. */
  async withReceipt(send: () => Promise<boolean>): Promise<boolean> {
    for (;;) {
      this.#extensions?.poll();
      const { receipt } = this.received;
      if (await send()) return true;
      await this.#extensions?.catchUp();
      if (this.received.receipt === receipt) return false;
    }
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
    this.#extensions?.stop();
  }

  /** Ends the delivery in the background. The extensions continue, because the next job can block the event loop first. */
  settle(cleanups: Cleanups, what: string, attempt: (limits: Limits) => Promise<unknown>): void {
    this.#extensions?.poll();
    this.#isSettling = true;
    clearTimeout(this.#deadline);
    const settled = cleanups.run(what, SETTLE_MS, async (limits) => {
      await this.#acknowledging;
      if (!this.#isGone) await attempt(limits);
    });
    void settled.catch(ignore).then(() => this.#extensions?.end());
  }

  giveBack(cleanups: Cleanups): void {
    this.settle(cleanups, returning(this.inbox), (limits) => this.withReceipt(() => giveBack(this.received, limits)));
  }

  #confirmed(at: number): void {
    if (!this.keeping) return;
    this.#heldUntil = at + SAFE * (this.backoffMs ?? this.keeping.timeoutMs);
    this.#dueAt = at + this.keeping.timeoutMs / 3;
  }

  #extended(result: Extended): void {
    if ("sentAt" in result) this.#confirmed(result.sentAt);
    else if ("problem" in result)
      this.core.log.debug(`cannot extend a message of ${this.inbox.what}, will retry: ${result.problem}`);
    else if (this.#acknowledging) void this.#acknowledging.then(() => this.#gone(result.goneAt));
    else this.#gone(result.goneAt);
  }

  #gone(at: number): void {
    // The settlement itself can be the cause.
    if (this.#isGone || this.#isSettling) return;
    this.#isGone = true;
    this.#lose(at >= this.#heldUntil);
  }

  #lose(isCutOff: boolean, reason?: string): void {
    this.stop();
    if (this.lost.signal.aborted) return;
    this.isCutOff = isCutOff;
    const error = lostMessage(this.inbox, this.received, reason);
    this.core.log.warn(error.message);
    this.lost.abort(error);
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
