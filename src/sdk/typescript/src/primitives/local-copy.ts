// The local copy of a map: a listing, and then the changes after it.

import type { Values } from "../codecs.js";
import { isSynodError, messageOf, SynodError } from "../errors.js";
import { Group, type ListResponse } from "../gen/synod/group/v1/group_pb.js";
import type { Event } from "../gen/synod/map/v1/map_pb.js";
import { Kind } from "../gen/synod/types/v1/types_pb.js";
import type { Core, Endless } from "../protocol/core.js";
import { bounded, present } from "../protocol/messages.js";
import { type CallOptions, checked, type Limits, limitsOf } from "../protocol/options.js";
import type { Reference } from "../protocol/renewal.js";
import { jittered, Linked, onAbort, pause, throwIfAborted } from "../protocol/waiting.js";
import { type Versioned, versioned } from "./versioned.js";

/** Options of a local copy. `signal` aborts only its first load. */
export interface LocalCopyOptions extends CallOptions {
  /** Copy only the keys with this prefix. */
  prefix?: string;
  /** The most bytes of all keys and values, with 100 more for each entry. Default: 64 MiB. */
  maxBytes?: number;
}

/** The map of a copy. */
export interface CopySource<T> {
  core: Core;
  reference: () => Reference;
  values: Values<T>;
  list: (options: CallOptions & { prefix?: string }) => AsyncIterable<ListResponse>;
}

const DEFAULT_BYTES = 64 << 20;
/** What each entry counts in addition to its key and value. */
const ENTRY_BYTES = 100;
/** How often the first load starts, if the map changes faster than it can be read. */
const FIRST_LOADS = 3;
const DELAY_MS = { first: 100, max: 2000 };

/** One load of a map, with the changes since then. */
class Table {
  readonly entries = new Map<string, Versioned<Uint8Array>>();
  bytes = 0;
  /** False from the start of each stream until it has delivered the earlier changes. */
  hasCaughtUp = false;

  constructor(readonly stream: Endless) {}

  /** Removes the entry if there is no value. */
  set(key: string, stored: Versioned<Uint8Array> | undefined): void {
    const size = (entry?: Versioned<Uint8Array>): number =>
      entry ? ENTRY_BYTES + Buffer.byteLength(key) + entry.value.length : 0;
    this.bytes += size(stored) - size(this.entries.get(key));
    // A received value would keep its whole message in memory.
    if (stored) this.entries.set(key, { value: new Uint8Array(stored.value), version: stored.version });
    else this.entries.delete(key);
  }
}

/**
 * The entries of a map in the memory of this program. Reads send nothing, and the copy stays current until it is closed.
 *
 * If it has missed changes, or the group was restored, it loads the map again. Until that is complete, reads return the
 * earlier entries. A write, even one of this program, arrives shortly after it has returned. After the map has exceeded
 * `maxBytes`, all reads throw `RESOURCE_EXHAUSTED`.
 */
export class LocalCopy<T> implements AsyncDisposable {
  readonly #source: CopySource<T>;
  readonly #what: string;
  readonly #prefix: string | undefined;
  readonly #maxBytes: number;
  readonly #stop: Linked;
  #table: Table | undefined;
  #tooLarge: SynodError | undefined;
  #running: Promise<void> = Promise.resolve();

  private constructor(source: CopySource<T>, { prefix, maxBytes = DEFAULT_BYTES }: LocalCopyOptions) {
    this.#source = source;
    this.#what = `the local copy of map "${source.reference().name}"`;
    this.#prefix = prefix;
    this.#maxBytes = bounded("maxBytes", maxBytes, 1, Number.MAX_SAFE_INTEGER);
    this.#stop = new Linked(source.core.closing);
  }

  /** Use `localCopy` of a map instead. */
  static async load<T>(source: CopySource<T>, options: LocalCopyOptions): Promise<LocalCopy<T>> {
    const { signal, timeoutMs } = checked(options, { prefix: true, maxBytes: true });
    const copy = new LocalCopy(source, options);
    const forget = onAbort(signal, () => copy.#stop.abort(signal?.reason));
    await new Promise<void>((resolve, reject) => {
      copy.#running = copy.#run(limitsOf(copy.#stop.signal, timeoutMs), resolve).catch(reject);
    }).finally(forget);
    return copy;
  }

  /**
   * Whether the copy has caught up with the map, and receives its changes. Otherwise, its entries can be of any age. It
   * takes a few seconds to notice a connection that has become silent.
   */
  get current(): boolean {
    return !this.#stop.signal.aborted && this.#table?.hasCaughtUp === true && !this.#table.stream.isStale();
  }

  /** Returns the value of a key, if it exists. */
  get(key: string): Versioned<T> | undefined {
    const found = this.#entries().get(key);
    return found && versioned(found, this.#source.values.at(key));
  }

  /** Returns all entries in the order of their keys. */
  entries(): (Versioned<T> & { key: string })[] {
    return Array.from(this.#entries(), ([key, stored]) => ({ key, stored, order: Buffer.from(key) }))
      .sort((first, second) => first.order.compare(second.order))
      .map(({ key, stored }) => ({ key, ...versioned(stored, this.#source.values.at(key)) }));
  }

  /** Ends the copy, and frees its entries. Reads then throw `CANCELLED`. */
  async close(): Promise<void> {
    this.#stop.abort();
    await this.#running;
  }

  /** Closes the copy at the end of `await using`. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  #entries(): Table["entries"] {
    if (this.#tooLarge) throw this.#tooLarge;
    if (this.#stop.signal.aborted) throw new SynodError("CANCELLED", `${this.#what} is closed`);
    return present(this.#table).entries;
  }

  async #run(limits: Limits, loaded: () => void): Promise<void> {
    const { log } = this.#source.core;
    try {
      for (let [loads, delayMs] = [1, DELAY_MS.first]; ; loads++) {
        const table = new Table({ what: this.#what, isStale: () => true });
        await this.#follow(table, limits, loaded).catch((error: unknown) => {
          const givesUp = !this.#table && (loads === FIRST_LOADS || !isSynodError(error, "COMPACTED"));
          if (this.#tooLarge && this.#table) log.warn(this.#tooLarge.message);
          if (givesUp || this.#tooLarge || this.#stop.signal.aborted) throw error;
          log.warn(`${this.#what} is outdated, will load it again: ${messageOf(error)}`);
        });
        delayMs = this.#table === table ? DELAY_MS.first : Math.min(2 * delayMs, DELAY_MS.max);
        await pause(jittered(delayMs, DELAY_MS.max), limits.signal);
        throwIfAborted(limits.signal);
      }
    } finally {
      this.#table = undefined;
      this.#stop.unlink();
      this.#stop.abort();
    }
  }

  /** Loads a table, and applies changes until there is an error. Readers get the table when it has caught up. */
  async #follow(table: Table, limits: Limits, loaded: () => void): Promise<void> {
    const [{ core, reference, list }, prefix] = [this.#source, this.#prefix];
    let first: ListResponse["cursor"];
    for await (const { entries, cursor } of list({ ...limits, prefix })) {
      first ??= cursor;
      for (const entry of entries) this.#set(table, entry.key, entry);
    }
    const { positions } = present(first);
    const request = () => {
      table.hasCaughtUp = false;
      return { primitive: reference(), kind: Kind.MAP, prefix, after: { positions } };
    };
    let behind: [string, bigint][] = [];
    for await (const [response] of core.stream(Group.method.watch, request, limits, table.stream)) {
      if (response.cursor) behind = Object.entries(response.latest?.positions ?? {});
      else positions[response.partition] = response.position;
      for (const { event } of response.events) if (event.case === "map") this.#apply(table, event.value);
      behind = behind.filter(([partition, latest]) => (positions[Number(partition)] ?? 0n) < latest);
      if (behind.length > 0) continue;
      [table.hasCaughtUp, this.#table] = [true, table];
      loaded();
    }
  }

  #apply(table: Table, { key, event }: Event): void {
    if (!event.case) return;
    const { value } = event.value;
    // A listing can be ahead of the changes.
    if (present(value).version < (table.entries.get(key)?.version ?? 0n)) return;
    table.set(key, event.case === "removed" ? undefined : value);
    if (table.bytes <= this.#maxBytes) return;
    // The removals of a clear can follow later writes, so only a listing shows that the map is too large.
    table.hasCaughtUp = false;
    throw new SynodError("COMPACTED", `changes took ${this.#what} above its limit of ${this.#maxBytes} bytes`);
  }

  #set(table: Table, key: string, stored: Versioned<Uint8Array> | undefined): void {
    table.set(key, stored);
    if (table.bytes <= this.#maxBytes) return;
    const problem = `${this.#what} exceeds its limit of ${this.#maxBytes} bytes`;
    this.#tooLarge = new SynodError("RESOURCE_EXHAUSTED", `${problem}: raise maxBytes, or copy only a prefix`);
    throw this.#tooLarge;
  }
}
