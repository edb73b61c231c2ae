// Endless streams as async iterators.

import { ignore } from "../errors.js";
import { type CallOptions, checkOptions } from "./core.js";
import { onAbort } from "./waiting.js";

/** A source yields this first, when the server has acknowledged the stream. */
export const STARTED = Symbol("started");

export type Source<T> = (options: CallOptions) => AsyncGenerator<T | typeof STARTED, void>;

/**
 * An endless stream, which reconnects by itself. It ends when you leave its loop, or call `close`. After an abort of
 * its signal, it throws `CANCELLED`.
 */
export class Subscription<T> implements AsyncIterableIterator<T>, AsyncDisposable {
  readonly #stop = new AbortController();
  readonly #items: AsyncGenerator<T | typeof STARTED, void>;
  readonly #forget: () => void;
  #closed = false;

  constructor(source: Source<T>, options: CallOptions) {
    checkOptions(options);
    this.#forget = onAbort(options.signal, () => this.#stop.abort(options.signal?.reason));
    this.#items = source({ signal: this.#stop.signal, timeoutMs: options.timeoutMs });
  }

  /** Waits until the server has acknowledged a subscription. */
  static async started<S extends Subscription<unknown>>(subscription: S): Promise<S> {
    await subscription.#step();
    return subscription;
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
    this.#forget();
    this.#stop.abort();
    await this.#items.return().catch(ignore);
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

  async #step(): Promise<IteratorResult<T | typeof STARTED, void>> {
    try {
      return await this.#items.next();
    } catch (error) {
      this.#forget();
      if (this.#closed) return { done: true, value: undefined };
      throw error;
    }
  }
}
