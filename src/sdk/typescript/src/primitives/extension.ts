// The extension of a message after each third of its timeout.

import { isSynodError, messageOf } from "../errors.js";
import type { Core } from "../protocol/core.js";
import { type Limits, limitsOf } from "../protocol/options.js";
import { hasEnded } from "../protocol/renewal.js";
import { clearTimeout, setTimeout } from "../protocol/timers.js";
import { now } from "../protocol/waiting.js";

export const EXTEND_RETRY_MS = 250;
/** The timeout of a session. */
const EXTEND_MS = 60_000;

/** The result of an extension. Times are those of {@link now}. */
export type Extended = { sentAt: number } | { goneAt: number } | { problem: string };

/** The extensions of one message, on this thread or another. */
export interface Extensions {
  /** Starts an extension if one is due. Resolves when none is in flight, and all results are reported. */
  catchUp(): Promise<void>;
  /** Reports the results that have arrived while the event loop was blocked. */
  poll(): void;
  /** Starts no more extensions. */
  stop(): void;
  /** As `stop`, and the results are no longer needed. */
  end(): void;
}

/** Extends a message on this thread. */
export class Extender implements Extensions {
  #dueAt = Infinity;
  #timer: NodeJS.Timeout | undefined;
  #inFlight: Promise<void> | undefined;
  #stopped = false;

  constructor(
    private readonly core: Core,
    /** Returns whether the message is still held. */
    private readonly extend: (limits: Limits) => Promise<boolean>,
    private readonly timeoutMs: number,
    arrivedAt: number,
    private readonly report: (result: Extended) => void,
  ) {
    this.#schedule(arrivedAt + timeoutMs / 3);
  }

  async catchUp(): Promise<void> {
    if (now() >= this.#dueAt) this.#start();
    await this.#inFlight;
  }

  poll(): void {
    // Each result is reported at once.
  }

  stop(): void {
    this.#stopped = true;
    clearTimeout(this.#timer);
  }

  end(): void {
    this.stop();
  }

  #schedule(dueAt: number): void {
    this.#dueAt = dueAt;
    clearTimeout(this.#timer);
    if (!this.#stopped) this.#timer = setTimeout(() => this.#start(), dueAt - now());
  }

  #start(): void {
    if (!this.#stopped) this.#inFlight ??= this.#attempt().finally(() => (this.#inFlight = undefined));
  }

  async #attempt(): Promise<void> {
    const { timeoutMs } = this;
    const sentAt = now();
    try {
      // The response can have a new receipt, so the call lasts as long as the message or the session can.
      if (await this.extend(limitsOf(undefined, Math.max(timeoutMs, this.core.settings.timeoutMs, EXTEND_MS)))) {
        this.#schedule(sentAt + timeoutMs / 3);
        this.report({ sentAt });
        return;
      }
    } catch (error) {
      if (!hasEnded(error) || isSynodError(error, "SESSION_NOT_FOUND")) {
        if (!isSynodError(error, "CANCELLED")) this.#schedule(now() + Math.min(timeoutMs / 3, EXTEND_RETRY_MS));
        this.report({ problem: messageOf(error) });
        return;
      }
    }
    this.stop();
    this.report({ goneAt: now() });
  }
}
