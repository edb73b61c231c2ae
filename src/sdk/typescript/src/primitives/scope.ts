// One call of a function of the program, in a worker or a leader loop.

import { SynodError } from "../errors.js";
import { bounded } from "../protocol/messages.js";
import { clearTimeout, setTimeout } from "../protocol/timers.js";
import { Linked, onAbort, TIMER_MAX_MS } from "../protocol/waiting.js";

export interface ScopeOptions {
  timeLimitMs?: number;
  cleanupMs?: number;
}

/** The state at the moment when a function has ended, or was abandoned. */
export interface Outcome {
  /** Then the function might have returned without doing its work. */
  isCanceled: boolean;
  thrown?: { error: unknown };
  /** Set if the function still runs. Resolves at its end. */
  abandoned?: Promise<unknown>;
}

export const CLEANUP_MS = 5000;

/** In the result, a cleanup without a limit has no `cleanupMs`. */
export function checkScope({ timeLimitMs, cleanupMs }: ScopeOptions): ScopeOptions {
  if (timeLimitMs !== undefined) bounded("timeLimitMs", timeLimitMs, 1, TIMER_MAX_MS);
  if (cleanupMs === Infinity) return { timeLimitMs };
  if (cleanupMs !== undefined) bounded("cleanupMs", cleanupMs, 0);
  return { timeLimitMs, cleanupMs };
}

export function exceeded(timeLimitMs: number): string {
  return `time limit of ${timeLimitMs} ms exceeded`;
}

/** Aborts with the first of its signals, or at the time limit. */
export class Scope extends Linked {
  /** Set if the time limit was the first cause. */
  timeout: SynodError | undefined;
  /** Ends `run` without waiting for the function. */
  abandon = (): void => undefined;
  readonly #atEnd: (() => void)[] = [];

  /** Calls `action` if the function still runs `ms` after the abort of `signal`. */
  after(signal: AbortSignal, ms: number, action: () => void): void {
    this.#atEnd.push(onAbort(signal, () => this.#schedule(ms, action)));
  }

  /** Calls the function. With `cleanupMs`, it waits only that long after a cancellation. */
  async run(work: () => unknown, { timeLimitMs, cleanupMs }: ScopeOptions): Promise<Outcome> {
    if (timeLimitMs !== undefined) this.#schedule(timeLimitMs, () => this.#expire(timeLimitMs));
    if (cleanupMs !== undefined) this.after(this.signal, cleanupMs, () => this.abandon());
    const ended = this.#call(work);
    const outcome = await new Promise<Outcome>((resolve) => {
      this.abandon = () => resolve({ isCanceled: true, abandoned: ended });
      void ended.then(resolve);
    });
    for (const forget of this.#atEnd) forget();
    return outcome;
  }

  async #call(work: () => unknown): Promise<Outcome> {
    try {
      await work();
      return { isCanceled: this.signal.aborted };
    } catch (error) {
      return { isCanceled: this.signal.aborted, thrown: { error } };
    }
  }

  #schedule(ms: number, action: () => void): void {
    const timer = setTimeout(action, ms);
    this.#atEnd.push(() => clearTimeout(timer));
  }

  #expire(ms: number): void {
    if (!this.signal.aborted) this.abort((this.timeout = new SynodError("EXPIRED", exceeded(ms))));
  }
}
