// Clocks, timers and abort signals.

import os from "node:os";
import { Failure, noResponse } from "./failure.js";
import { clearTimeout, Date, hrtime, setTimeout } from "./timers.js";

/** A smaller step of the wall clock is its rounding. */
const STEP_MS = 5;

/**
 * Returns the clock `awake` plus the time for which the host was suspended, which `uptime` includes. That is slow to
 * read, so only a step of the clock `wall` causes it. All are in milliseconds.
 */
export function withSuspensions(awake: () => number, wall: () => number, uptime: () => number): () => number {
  let [suspended, lead] = [0, -Infinity];
  return () => {
    const time = awake();
    const current = wall() - time;
    if (Math.abs(current - lead) > STEP_MS) [suspended, lead] = [Math.max(suspended, uptime() - awake()), current];
    return time + suspended;
  };
}

const monotonic = (): number => Number(hrtime.bigint() / 1000n) / 1000;

/** Milliseconds of a monotonic clock that all threads share. On Linux, it also runs while the host is suspended. */
export const now =
  process.platform === "linux" ? withSuspensions(monotonic, Date.now, () => os.uptime() * 1000) : monotonic;

/** Work in flight that can be stopped. */
export interface Pending<T> {
  result: Promise<T>;
  cancel?: (stalled: boolean) => void;
}

const listeners = new WeakMap<AbortSignal, Set<() => void>>();

/** Calls `listener` on abort, until the returned function is called. Any number of calls can share a signal. */
export function onAbort(signal: AbortSignal | undefined, listener: () => void): () => void {
  if (signal?.aborted) listener();
  if (!signal || signal.aborted) return () => undefined;
  const all = listeners.get(signal) ?? new Set();
  if (!listeners.has(signal)) {
    listeners.set(signal, all);
    signal.addEventListener(
      "abort",
      () => {
        for (const each of [...all]) each();
      },
      { once: true },
    );
  }
  all.add(listener);
  return () => all.delete(listener);
}

/** A controller that also aborts with other signals, until `unlink`. */
export class Linked extends AbortController {
  readonly #links: (() => void)[];

  constructor(...signals: (AbortSignal | undefined)[]) {
    super();
    this.#links = signals.map((signal) => onAbort(signal, () => this.abort(signal?.reason)));
  }

  unlink(): void {
    for (const forget of this.#links) forget();
  }
}

/** Lets one task wait until another has changed something. */
export class Wakeup {
  #resolve: (() => void) | undefined;

  wait(): Promise<void> {
    return new Promise((resolve) => (this.#resolve = resolve));
  }

  readonly notify = (): void => this.#resolve?.();
}

export function canceled(signal?: AbortSignal): Failure {
  if (signal?.reason instanceof Failure) return signal.reason;
  return new Failure("CANCELLED", "the operation was aborted", { ambiguous: true });
}

export function throwIfAborted(signal: AbortSignal | undefined): void {
  if (signal?.aborted) throw canceled(signal).toError(false, signal);
}

/** The longest delay of a timer. */
export const TIMER_MAX_MS = 2 ** 31 - 1;
/** The most time that a call gets in addition, after the event loop was blocked beyond its time limit. */
export const GRACE_MS = 3000;

/** Waits for work, and cancels it after `ms` or on abort. */
export function within<T>(work: Pending<T>, ms: number, signal: AbortSignal | undefined, peer: string): Promise<T> {
  return new Promise((resolve, reject) => {
    const dueAt = monotonic() + ms;
    const expire = (): void => {
      // Timers run before sockets are read. After a blocked event loop, the response can be there already.
      timer = setTimeout(
        () => {
          reject(noResponse(peer));
          forget();
          work.cancel?.(true);
        },
        Math.min(Math.max(monotonic() - dueAt, 2), GRACE_MS),
      );
    };
    let timer = ms < TIMER_MAX_MS ? setTimeout(expire, Math.max(Math.ceil(ms), 0)) : undefined;
    const forget = onAbort(signal, () => {
      reject(canceled(signal));
      clearTimeout(timer);
      work.cancel?.(false);
    });
    const settled = (): void => {
      clearTimeout(timer);
      forget();
    };
    work.result.then(settled, settled);
    work.result.then(resolve, reject);
  });
}

/** Waits for work that continues after an abort or after `ms`. `isWrite` makes such an outcome unknown. */
export async function waitFor<T>(
  result: Promise<T>,
  signal: AbortSignal | undefined,
  isWrite = false,
  ms = Infinity,
): Promise<T> {
  try {
    return await within({ result }, ms, signal, "the group");
  } catch (error) {
    throw error instanceof Failure ? error.toError(isWrite, signal) : error;
  }
}

/** Returns up to a quarter more than `ms`, or up to a fifth less where that could exceed `max`. */
export function jittered(ms: number, max = Infinity): number {
  return 1.25 * ms > max ? Math.ceil(ms * (1 - Math.random() / 5)) : Math.floor(ms * (1 + Math.random() / 4));
}

/** Resolves after `ms`, or on abort. */
export function pause(ms: number, signal?: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    const timer = setTimeout(
      () => {
        forget();
        resolve();
      },
      Math.min(Math.max(Math.ceil(ms), 0), TIMER_MAX_MS),
    );
    const forget = onAbort(signal, () => {
      clearTimeout(timer);
      resolve();
    });
  });
}
