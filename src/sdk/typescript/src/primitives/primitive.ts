// What all types share.

import type { DescMessage, MessageShape } from "@bufbuild/protobuf";
import { isSynodError, SynodError, UnknownPrimitive } from "../errors.js";
import { Group } from "../gen/synod/group/v1/group_pb.js";
import { type Event, OptionsSchema, type Options } from "../gen/synod/primitive/v1/command_pb.js";
import type { Kind } from "../gen/synod/types/v1/types_pb.js";
import type { Method } from "../protocol/connection.js";
import type { Core, Plan, Request } from "../protocol/core.js";
import type { Holds } from "../protocol/holds.js";
import { type Integer, invalid, present, readable } from "../protocol/messages.js";
import { type CallOptions, checked, checkedWith, type Limits, type Names, type Own } from "../protocol/options.js";
import type { Reference } from "../protocol/renewal.js";
import { type Listing, Watch, type WatchOptions } from "../protocol/watch.js";

/** A lock and its fencing token. A held lock is one, and so is a leadership. */
export interface Fence {
  /** The name of the lock. */
  readonly lock: string;
  /** The fencing token. */
  readonly fence: Integer;
}

/** Options of every write. */
export interface WriteOptions extends CallOptions {
  /** Fail with `NOT_HELD` if a write with a greater fencing token of this lock has succeeded on the same partition. */
  ifFence?: Fence;
}

/** Options of a conditional write. */
export interface VersionOptions extends WriteOptions {
  /** Fail with `CONFLICT` unless the data has this version. With 0, there must be no data. `undefined` is `INVALID`. */
  ifVersion?: Integer;
}

/** The option for data that expires. */
export interface TtlOption {
  /** Time until the data expires. Default: as in the options of the primitive, or never. */
  ttlMs?: number;
}

/** Limits a watch to some keys. */
export interface KeyWatchOptions extends WatchOptions {
  /** Only this key, element or name. */
  key?: string;
  /** Only those with this prefix. */
  prefix?: string;
}

/** Options for the watch of a map or set. */
export interface InitialWatchOptions extends KeyWatchOptions {
  /**
   * Unless `after` has a cursor, start with an event for each existing entry. These events have `initial`, and an empty
   * cursor.
   */
  initial?: boolean;
}

/** Limits a listing, which is in the order of the UTF-8 bytes. */
export interface RangeOptions extends CallOptions {
  /** The first key. */
  start?: string;
  /** The key after the last one. */
  end?: string;
}

/** Limits a listing of keys. */
export interface ListOptions extends RangeOptions {
  /** Only keys with this prefix. */
  prefix?: string;
  /** The most keys to return. */
  limit?: number;
}

/** Options of a list, multimap, indexed map or object store. */
export interface CollectionOptions {
  /** The most values, values of one key, entries or objects. */
  maxLen?: Integer;
  /** TTL of data that has none of its own. */
  defaultTtlMs?: Integer;
}

/** Options of a counter or set. */
export interface DefaultTtlOptions {
  /** TTL of an element, or of a counter that changes from 0. */
  defaultTtlMs?: Integer;
}

/** What a client shares with its primitives. */
export interface Context {
  core: Core;
  holds: Holds;
  /** Calls do not create the primitive. */
  existing?: true;
}

export type Case = NonNullable<Event["event"]["case"]>;
export type EventOf<C extends Case> = Extract<Event["event"], { case: C }>["value"];

export const WRITE: Names<WriteOptions> = { signal: true, timeoutMs: true, ifFence: true };
const WATCH: Names<WatchOptions> = { signal: true, timeoutMs: true, after: true };

/** The calls of one primitive. `own` names the options of a method that not every read or write has. */
export abstract class Caller {
  readonly #context: Context;
  readonly #name: string;

  constructor(context: Context, name: string) {
    if (typeof name !== "string" || name === "") throw invalid("name", name, "a string that is not empty");
    this.#context = context;
    this.#name = name;
  }

  protected get context(): Context {
    return this.#context;
  }

  protected get reference(): Reference {
    const { core, existing } = this.#context;
    return { group: core.group, application: core.settings.application, name: this.#name, existing };
  }

  protected read<I extends DescMessage, O extends DescMessage, P extends CallOptions>(
    method: Method<I, O>,
    request: Request<I>,
    options: P,
    ...own: Own<P>
  ): Promise<MessageShape<O>> {
    return this.#context.core.call(method, { primitive: this.reference, ...request }, checked(options, ...own));
  }

  /** The condition `ifVersion` goes into the reference, unless the request has a field for it. */
  protected write<I extends DescMessage, O extends DescMessage, P extends WriteOptions>(
    method: Method<I, O>,
    request: Request<I>,
    options: P,
    ...own: Own<P, WriteOptions>
  ): Promise<MessageShape<O>>;
  protected write(method: Method, request: object, options: VersionOptions, own?: object): Promise<unknown> {
    return this.send(method, request, options, checkedWith(options, WRITE, own));
  }

  /** As `write`, with options that are already checked. */
  protected send<O extends DescMessage>(
    method: Method<DescMessage, O>,
    request: object,
    options: VersionOptions,
    limits: Limits,
    extra?: Plan["extra"],
  ): Promise<MessageShape<O>> {
    const { core, existing } = this.#context;
    const ifFence = options.ifFence && { lock: options.ifFence.lock, fence: options.ifFence.fence };
    const ifVersion = "expectedVersion" in request ? undefined : options.ifVersion;
    const { group, settings } = core;
    const primitive = { group, application: settings.application, name: this.#name, existing, ifFence, ifVersion };
    return core.call(method, { primitive, ...request } as object, limits, { write: core.sessions, extra });
  }

  /** For a write with `ifVersion`: data that exists or is missing against that condition is a `CONFLICT`. */
  protected async conditional<T>(call: Promise<T>): Promise<T> {
    try {
      return await call;
    } catch (error) {
      const isRequired = this.#context.existing && error instanceof UnknownPrimitive;
      if (!isSynodError(error, "ALREADY_EXISTS", "NOT_FOUND") || isRequired) throw error;
      throw new SynodError("CONFLICT", error.message, { mayHaveHappened: error.mayHaveHappened });
    }
  }

  /** Resolves to `undefined` for missing data. For an `existing` handle, a missing primitive stays an error. */
  protected async optional<T>(call: Promise<T>): Promise<T | undefined> {
    try {
      return await call;
    } catch (error) {
      const isRequired = this.#context.existing && error instanceof UnknownPrimitive;
      if (isSynodError(error, "NOT_FOUND") && !error.mayHaveHappened && !isRequired) return undefined;
      throw error;
    }
  }
}

/** A named primitive. The handle is cheap, and the first write creates the primitive. */
export abstract class Primitive extends Caller {
  protected abstract readonly kind: Kind;
  readonly #codec: unknown;

  constructor(
    context: Context,
    /** The name within the application. */ readonly name: string,
    codec?: unknown,
  ) {
    super(context, name);
    this.#codec = codec;
  }

  /** Returns a handle whose operations fail with `NOT_FOUND` if the primitive does not exist, instead of creating it. */
  existing<P extends Primitive>(this: P): P {
    const Handle = this.constructor as new (context: Context, name: string, codec: unknown) => P;
    return new Handle({ ...this.context, existing: true }, this.name, this.#codec);
  }

  /**
   * Creates the primitive, which then exists until `destroy`, also without data. Returns whether it is new.
   * With `ifFence`, all partitions of the primitive reject older tokens afterwards.
   */
  async create(options: WriteOptions = {}): Promise<boolean> {
    return (await this.write(Group.method.configure, { kind: this.kind }, options)).created;
  }

  /** Deletes the whole primitive with its data and options. Returns whether it existed. */
  async destroy(options: CallOptions = {}): Promise<boolean> {
    return (await this.write(Group.method.delete, { kind: this.kind }, options)).deleted;
  }

  /** Starts a watch. */
  protected async changes<C extends Case, E, P extends WatchOptions>(
    type: C,
    options: P,
    convert: (event: EventOf<C>) => E | undefined,
    ...own: Own<P, WatchOptions>
  ): Promise<Watch<E>>;
  protected async changes<E>(
    type: Case,
    options: KeyWatchOptions,
    convert: (event: EventOf<Case>) => E | undefined,
    own?: object,
  ): Promise<Watch<E>> {
    const limits = checkedWith(options, WATCH, own);
    return this.startWatch(type, options, options.after, limits, convert);
  }

  protected startWatch<C extends Case, E>(
    type: C,
    { key, prefix }: KeyWatchOptions,
    start: string | Listing<E> | undefined,
    limits: Limits,
    convert: (event: EventOf<C>) => E | undefined,
  ): Promise<Watch<E>> {
    const request = { primitive: this.reference, kind: this.kind, key, prefix };
    const select = (event: Event["event"]): E | undefined =>
      event.case === type ? convert(event.value as EventOf<C>) : undefined;
    return Watch.started(new Watch(this.context.core, request, start, limits, select));
  }
}

/** A primitive with options. */
export abstract class Configurable<O extends object> extends Primitive {
  protected abstract readonly optionsCase: NonNullable<Options["ofType"]["case"]>;

  /** Creates the primitive with these options, or replaces all its options. Returns whether it is new. */
  async configure(settings: O, options: CallOptions = {}): Promise<boolean> {
    const ofType = { case: this.optionsCase, value: settings } as Options["ofType"];
    return (await this.write(Group.method.configure, { kind: this.kind, options: { ofType } }, options)).created;
  }

  /** Returns the options that differ from their defaults. Fails with `NOT_FOUND` if the primitive does not exist. */
  async options(options: CallOptions = {}): Promise<O> {
    const stored = (await this.read(Group.method.getOptions, { kind: this.kind }, options)).options?.ofType.value;
    return (stored ? readable(present(OptionsSchema.field[this.optionsCase].message), stored) : {}) as O;
  }
}

/** Whether the condition is that there is no data. */
export function mustBeAbsent({ ifVersion }: { ifVersion?: Integer }): boolean {
  return ifVersion === 0 || ifVersion === 0n;
}

/** Returns the options for a request that has the condition in another form, or no longer needs it. */
export function unversioned<O extends VersionOptions>(options: O): O {
  const rest = { ...options };
  delete rest.ifVersion;
  return rest;
}

/** For requests in which 0 means "any version", so that the condition is never dropped silently. */
export function expected({ ifVersion }: { ifVersion?: Integer }): Integer {
  if (mustBeAbsent({ ifVersion }))
    throw new SynodError(
      "INVALID",
      "ifVersion 0 requires that there is no data, but this operation needs existing data",
    );
  return ifVersion === undefined ? 0n : ifVersion;
}

/** Yields the items of all pages. `read` returns the position of the next page, or `undefined` after the last. */
export async function* pages<T, P>(
  first: P,
  read: (position: P) => Promise<[T[], P | undefined]>,
): AsyncGenerator<T, void> {
  for (let position: P | undefined = first; position !== undefined;) {
    const [items, next]: [T[], P | undefined] = await read(position);
    yield* items;
    position = next;
  }
}
