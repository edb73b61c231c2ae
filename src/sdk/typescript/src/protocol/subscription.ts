// Endless streams as async iterators.

import { ignore } from "../errors.js";
import type { Endless } from "./core.js";
import { type Limits, limitsOf } from "./options.js";
import { Linked, throwIfAborted } from "./waiting.js";

/** A source yields this first, when the server has acknowledged the stream. */
export const STARTED = Symbol("started");

export type Source<T> = (limits: Limits, endless: Endless) => AsyncGenerator<T | typeof STARTED, void>;

/**
 * An endless stream, which reconnects by itself. It ends when you leave its loop, or call `close`. After an abort of
 * its signal, it throws `CANCELLED`.
 */
export class Subscription<T> implements AsyncIterableIterator<T>, AsyncDisposable {
  readonly #stop: Linked;
  readonly #endless: Endless;
  readonly #items: AsyncGenerator<T | typeof STARTED, void>;
  #closed = false;

  /** `what` names it in log messages. */
  constructor(what: string, limits: Limits, source: Source<T>) {
    this.#stop = new Linked(limits.signal);
    this.#endless = { what, isStale: () => false };
    this.#items = source(limitsOf(this.#stop.signal, limits.timeoutMs), this.#endless);
  }

  /** Waits until the server has acknowledged a subscription. */
  static async started<S extends Subscription<unknown>>(subscription: S): Promise<S> {
    await subscription.#step();
    return subscription;
  }

  /** Whether it is interrupted or has ended, so that newer items might exist. It reconnects while a loop reads it. */
  get stale(): boolean {
    return this.#stop.signal.aborted || this.#endless.isStale();
  }

  /** Waits for the next item. */
  async next(): Promise<IteratorResult<T, undefined>> {
    for (;;) {
      const step = await this.#step();
      if (step.done) return { done: true, value: undefined };
      if (step.value !== STARTED) return { done: false, value: step.value };
    }
  }

  /** Ends the stream, also while a loop waits for an item. */
  async close(): Promise<void> {
    this.#closed = true;
    await this.#end();
  }

  /** Closes the stream when a loop is left. */
  async return(): Promise<IteratorResult<T, undefined>> {
    await this.close();
    return { done: true, value: undefined };
  }

  /** Returns the stream itself: it can be read once. */
  [Symbol.asyncIterator](): this {
    return this;
  }

  /** Closes the stream at the end of `await using`. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  async #end(): Promise<void> {
    this.#stop.unlink();
    this.#stop.abort();
    await this.#items.return().catch(ignore);
  }

  async #step(): Promise<IteratorResult<T | typeof STARTED, void>> {
    try {
      throwIfAborted(this.#stop.signal);
      return await this.#items.next();
    } catch (error) {
      const isExpected = this.#closed;
      this.#closed = true;
      await this.#end();
      if (isExpected) return { done: true, value: undefined };
      throw error;
    }
  }
}
