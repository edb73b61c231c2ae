// The type set.

import { type Event, Set as Service } from "../gen/synod/set/v1/set_pb.js";
import { Kind } from "../gen/synod/types/v1/types_pb.js";
import type { CallOptions } from "../protocol/options.js";
import { type Flat, flat } from "../protocol/messages.js";
import type { Watch } from "../protocol/watch.js";
import { Keyed, type Snapshot } from "./keyed.js";
import type { DefaultTtlOptions, InitialWatchOptions, ListOptions, TtlOption, VersionOptions } from "./primitive.js";

const rpc = Service.method;

/** An `element` was `added` or `removed`. */
export type SetEvent = Flat<Event>;

/** Distinct strings. `keys` yields them. */
export class SynodSet extends Keyed<DefaultTtlOptions> {
  protected readonly kind = Kind.SET;
  protected readonly optionsCase = "set";

  /** Adds an element, or replaces its TTL. Returns whether it is new. */
  async add(element: string, options: VersionOptions & TtlOption = {}): Promise<boolean> {
    return (await this.write(rpc.add, { element, ttlMs: options.ttlMs }, options, { ifVersion: true, ttlMs: true }))
      .added;
  }

  /** Removes an element. Returns whether it existed. */
  async remove(element: string, options: VersionOptions = {}): Promise<boolean> {
    return (await this.write(rpc.remove, { element }, options, { ifVersion: true })).removed;
  }

  /** Returns whether an element exists. */
  async has(element: string, options: CallOptions = {}): Promise<boolean> {
    return (await this.read(rpc.contains, { element }, options)).contains;
  }

  /** Returns the version of an element, or 0 if it does not exist. */
  async version(element: string, options: CallOptions = {}): Promise<bigint> {
    return (await this.read(rpc.version, { key: element }, options)).version;
  }

  /** Returns all elements, with the cursor for a watch of the later changes. */
  snapshot(options: ListOptions = {}): Promise<Snapshot<string>> {
    return this.collect(options, ({ key }) => key);
  }

  /** Starts a watch. The events of one element are in order. */
  watch(options: InitialWatchOptions = {}): Promise<Watch<SetEvent & { initial?: true }>> {
    return this.changesAfterEntries("set", options, flat, ({ key }): SetEvent => ({ type: "added", element: key }));
  }
}
