// Clocks, timers and abort signals.

import os from "node:os";
import { Failure } from "./failure.js";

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

const monotonic = (): number => Number(process.hrtime.bigint() / 1000n) / 1000;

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

export function canceled(): Failure {
  return new Failure("CANCELLED", "the operation was aborted", { ambiguous: true });
}

/** The longest delay of a timer. */
const TIMER_MAX_MS = 2 ** 31 - 1;

/** Waits for work, and cancels it after `ms` or on abort. */
export function within<T>(work: Pending<T>, ms: number, signal: AbortSignal | undefined, peer: string): Promise<T> {
  return new Promise((resolve, reject) => {
    const stall = (): void => {
      reject(new Failure("TIMEOUT", `no response from ${peer} in time`, { ambiguous: true, stalled: true }));
      forget();
      work.cancel?.(true);
    };
    const timer = ms < TIMER_MAX_MS ? setTimeout(stall, Math.ceil(ms)) : undefined;
    const forget = onAbort(signal, () => {
      reject(canceled());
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
