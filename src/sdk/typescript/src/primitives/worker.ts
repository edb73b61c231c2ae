// The worker, which runs a function for each message of a queue or a consumer.

import { messageOf, SynodError } from "../errors.js";
import type { Cleanups } from "../protocol/cleanups.js";
import type { Core } from "../protocol/core.js";
import { bounded } from "../protocol/messages.js";
import { type CallOptions, checkFunction, type Limits, limitsOf } from "../protocol/options.js";
import { Linked, onAbort, Wakeup } from "../protocol/waiting.js";
import { COUNT_MAX, type Inbox, Kept, lostMessage, receive } from "./receiving.js";

/** Options of a worker. Abort `signal` to stop it. */
export interface WorkOptions extends CallOptions {
  /** The most functions that run at once: 1 to 1,000. Default: 1. */
  concurrency?: number;
  /** How many more messages wait in the client: 0 to 1,000. Default: 0. */
  prefetch?: number;
  /** Time until a failed message is delivered again. It doubles with each delivery. Default: 1,000. */
  retryDelayMs?: number;
  /** The limit of that doubling. Default: 300,000. */
  maxRetryDelayMs?: number;
  /** Time that the functions have to finish after a stop, before their signals abort. Default: 20,000. */
  graceMs?: number;
}

/** A message for the function of a worker, which acknowledges or rejects it. */
export type Job<M> = Omit<M, "ack" | "reject" | "extend" | "receipt"> & {
  /** Aborts when the message is lost, or the grace period of a stopped worker is over. */
  readonly signal: AbortSignal;
};

interface Message {
  readonly value: unknown;
  readonly deliveries: number;
  ack(options: CallOptions): Promise<boolean>;
  reject(options: CallOptions & { delayMs?: number }): Promise<boolean>;
}

type Settings = Required<Omit<WorkOptions, keyof CallOptions>>;

export const WORK = {
  concurrency: true,
  prefetch: true,
  retryDelayMs: true,
  maxRetryDelayMs: true,
  graceMs: true,
} as const;

/** How long one request waits for messages. */
const WAIT_MS = 60_000;

export async function work<M extends Message>(
  core: Core,
  inbox: Inbox<M>,
  handle: (job: Job<M>) => unknown,
  options: WorkOptions,
  limits: Limits,
): Promise<void> {
  checkFunction("the first argument", handle);
  const settings = {
    concurrency: bounded("concurrency", options.concurrency ?? 1, 1, 1000),
    prefetch: bounded("prefetch", options.prefetch ?? 0, 0, 1000),
    retryDelayMs: bounded("retryDelayMs", options.retryDelayMs ?? 1000, 0),
    maxRetryDelayMs: bounded("maxRetryDelayMs", options.maxRetryDelayMs ?? 300_000, 0),
    graceMs: bounded("graceMs", options.graceMs ?? 20_000, 0),
  };
  if (limits.signal?.aborted) return;
  await core.guard(limits, (limits) => new Worker(core, inbox, handle, settings, limits).run());
}

export function delayAfter(deliveries: number, first: number, max: number): number {
  return Math.min(first * 2 ** Math.min(Math.max(deliveries - 1, 0), 32), Math.max(first, max));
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

  constructor(
    private readonly core: Core,
    private readonly inbox: Inbox<M>,
    private readonly handle: (job: Job<M>) => unknown,
    private readonly settings: Settings,
    private readonly limits: Limits,
  ) {
    this.#cleanups = core.cleanups.scope();
    this.#stopping = new Linked(limits.signal);
    this.#aborting = new Linked(core.closing);
    onAbort(this.#stopping.signal, this.#changed.notify);
  }

  async run(): Promise<void> {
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
      await this.#cleanups.settled();
    }
  }

  async #receive(): Promise<void> {
    const { core, inbox, settings } = this;
    const { signal } = this.#stopping;
    const limits = limitsOf(signal, this.limits.timeoutMs);
    const what = `receive from ${inbox.what}`;
    const timeoutMs = await core.persist(what, signal, () => inbox.timeoutMs(limits));
    while (!signal.aborted) {
      const free = settings.concurrency + settings.prefetch - this.#running - this.#waiting.length;
      if (free <= 0) {
        await this.#changed.wait();
        continue;
      }
      const count = Math.min(free, COUNT_MAX);
      const all = await core.persist(what, signal, () => receive(core, inbox, count, WAIT_MS, limits, this.#cleanups));
      for (const received of all) this.#waiting.push(new Kept(core, inbox, received, timeoutMs));
      this.#startWaiting();
    }
  }

  #startWaiting(): void {
    while (!this.#stopping.signal.aborted && this.#running < this.settings.concurrency) {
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
    const isHeld = await kept.confirm(this.#stopping.signal).catch(() => false);
    if (!isHeld || this.#stopping.signal.aborted) {
      kept.giveBack(this.#cleanups);
      return;
    }
    const { core, inbox, settings } = this;
    const { message } = kept;
    const job = new Linked(kept.lost.signal, this.#aborting.signal);
    const problem = await this.#call(message, job.signal);
    job.unlink();
    // A canceled function might have returned without doing its work.
    const isCanceled = job.signal.aborted;
    if (problem !== undefined && !isCanceled)
      core.log.warn(`delivery ${message.deliveries} of a message of ${inbox.what} has failed: ${problem}`);
    kept.settle(this.#cleanups, `report the result of a message of ${inbox.what}`, async (limits) => {
      const delayMs = isCanceled ? 0 : delayAfter(message.deliveries, settings.retryDelayMs, settings.maxRetryDelayMs);
      const settled =
        problem === undefined && !isCanceled
          ? message.ack(limits)
          : message.reject({ ...limits, delayMs: delayMs || undefined });
      if (!(await settled)) core.log.warn(lostMessage(inbox).message);
    });
  }

  /** Returns why the function has failed, if it has. */
  async #call(message: M, signal: AbortSignal): Promise<string | undefined> {
    try {
      Reflect.get(message, "value");
    } catch {
      // The error of a codec can quote the value.
      return "the codec cannot decode its value";
    }
    try {
      await this.handle(Object.assign(message, { signal }));
      return undefined;
    } catch (error) {
      return messageOf(error);
    }
  }
}
