// Values with versions.

import type { Values } from "../codecs.js";
import { present } from "../protocol/messages.js";

/** A value with its version. */
export interface Versioned<T> {
  /** The value. */
  value: T;
  /** Greater with each write. Pass it as `ifVersion`. */
  version: bigint;
}

export function versioned<T>(
  stored: Versioned<Uint8Array> | undefined,
  decode: (bytes: Uint8Array) => T,
): Versioned<T> {
  const { value, version } = present(stored);
  return { value: decode(value), version };
}

/** The result of a write. */
export class Written<T> {
  /** The version after the write. 0 if there is no entry. */
  readonly version: bigint;
  readonly #previous: Versioned<Uint8Array> | undefined;
  readonly #values: Values<T>;
  readonly #key: string | undefined;

  constructor(response: { version: bigint; previous?: Versioned<Uint8Array> }, values: Values<T>, key?: string) {
    this.version = response.version;
    this.#previous = response.previous;
    this.#values = values;
    this.#key = key;
  }

  /** What was stored before. It is decoded on access, so a write can replace a value of another codec. */
  get previous(): Versioned<T> | undefined {
    return this.#previous && versioned(this.#previous, this.#values.at(this.#key, true));
  }
}
