// Conversions between the values of a program and the bytes that Synod stores.

import { messageOf, SynodError } from "./errors.js";

/** Converts values to bytes and back. */
export interface Codec<T> {
  /** Returns the bytes to store. */
  encode(value: T): Uint8Array;
  /** Returns the value of stored bytes, or throws. */
  decode(bytes: Uint8Array): T;
}

const utf8 = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });

/** Whether UTF-8 can represent the value: it is a string without a lone surrogate. */
export function isText(value: unknown): value is string {
  return typeof value === "string" && !/\p{Surrogate}/u.test(value);
}

/** Strings in UTF-8. The default codec. */
export const text: Codec<string> = {
  encode(value) {
    if (!isText(value)) throw new TypeError("it is not a well-formed string: use the codec bytes or json()");
    return Buffer.from(value);
  },
  decode: (stored) => utf8.decode(stored),
};

/** Bytes as they are. */
export const bytes: Codec<Uint8Array> = {
  encode(value) {
    if (!(value instanceof Uint8Array)) throw new TypeError("it is not a Uint8Array: use the codec text or json()");
    return value;
  },
  decode: (stored) => new Uint8Array(stored),
};

/** Values in JSON. It does not validate `T`. JSON numbers are doubles, so store 64-bit integers as strings. */
export function json<T>(): Codec<T> {
  return {
    encode(value) {
      const encoded = JSON.stringify(value) as string | undefined;
      if (encoded === undefined) throw new TypeError(`JSON cannot represent ${typeof value}`);
      return Buffer.from(encoded);
    },
    decode: (stored) => JSON.parse(utf8.decode(stored)) as T,
  };
}

/** A codec whose failures are errors of Synod that name the primitive. */
export class Values<T> {
  constructor(
    private readonly codec: Codec<T>,
    private readonly name: string,
  ) {}

  readonly encode = (value: T): Uint8Array => {
    try {
      return this.codec.encode(value);
    } catch (cause) {
      throw new SynodError("INVALID", `cannot encode a value for "${this.name}": ${messageOf(cause)}`, { cause });
    }
  };

  readonly decode = (stored: Uint8Array): T => this.#decode(stored, false);

  /** Decodes the result of a write, which has happened also if this fails. */
  readonly decodeWritten = (stored: Uint8Array): T => this.#decode(stored, true);

  #decode(stored: Uint8Array, mayHaveHappened: boolean): T {
    try {
      return this.codec.decode(stored);
    } catch (cause) {
      const message = `cannot decode a value of "${this.name}": ${messageOf(cause)}: use the codec of its writer`;
      throw new SynodError("INVALID", message, { cause, mayHaveHappened });
    }
  }
}
