// Conversions between the values of a program and the bytes that Synod stores.

import { isSynodError, messageOf, SynodError } from "./errors.js";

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

/** A codec whose failures are errors of Synod that name the primitive and the key. */
export class Values<T> {
  constructor(
    private readonly codec: Codec<T>,
    private readonly name: string,
    private readonly onError: (error: SynodError) => T = (error) => {
      throw error;
    },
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

  /** Returns `decode` or `decodeWritten` for the values of a key. */
  at(key: string | undefined, written = false): (stored: Uint8Array) => T {
    return (stored) => this.#decode(stored, written, key);
  }

  /** Returns a function that decodes at its first call. */
  lazy(stored: Uint8Array): () => T {
    let decoded: { value: T } | undefined;
    return () => (decoded ??= { value: this.decode(stored) }).value;
  }

  /** Builds an event. Where the codec rejects a value, the event has a property that throws on access. */
  event<E>(build: (values: Values<T>) => E): E {
    try {
      return build(this);
    } catch (error) {
      if (!isSynodError(error, "INVALID")) throw error;
    }
    const event = build(new Values(this.codec, this.name, (error) => new Rejected(error) as T));
    throwOnAccess(event, EVENT_DEPTH);
    return event;
  }

  #decode(stored: Uint8Array, mayHaveHappened: boolean, key?: string): T {
    try {
      return this.codec.decode(stored);
    } catch (cause) {
      const what = key === undefined ? "a value" : `the value of key ${JSON.stringify(key)}`;
      const message = `cannot decode ${what} of "${this.name}": ${messageOf(cause)}: use the codec of its writer`;
      return this.onError(new SynodError("INVALID", message, { cause, mayHaveHappened }));
    }
  }
}

/** The deepest value of an event is `changes[0].previous.value`. */
const EVENT_DEPTH = 4;

class Rejected {
  constructor(readonly error: SynodError) {}
}

function throwOnAccess(holder: unknown, depth: number): void {
  if (depth === 0 || typeof holder !== "object" || holder === null || ArrayBuffer.isView(holder)) return;
  for (const [name, descriptor] of Object.entries(Object.getOwnPropertyDescriptors(holder))) {
    const value: unknown = descriptor.value;
    if (value instanceof Rejected) {
      const get = (): never => {
        throw value.error;
      };
      Object.defineProperty(holder, name, { get });
    } else {
      throwOnAccess(value, depth - 1);
    }
  }
}
