// The client, and how it connects.

import { EventEmitter } from "node:events";
import { type Codec, text } from "./codecs.js";
import type { SynodError } from "./errors.js";
import { Group } from "./gen/synod/group/v1/group_pb.js";
import { Kind } from "./gen/synod/types/v1/types_pb.js";
import { Counter } from "./primitives/counter.js";
import { Election } from "./primitives/election.js";
import { Hash } from "./primitives/hash.js";
import { IndexedMap } from "./primitives/indexed-map.js";
import { Keyspace } from "./primitives/keyspace.js";
import { List } from "./primitives/list.js";
import { acquireAll, type HeldLocks, Lock, type LockMode, type LockOptions, Semaphore } from "./primitives/lock.js";
import { SynodMap } from "./primitives/map.js";
import { MultiMap } from "./primitives/multimap.js";
import { Objects } from "./primitives/objects.js";
import type { Context } from "./primitives/primitive.js";
import { Queue } from "./primitives/queue.js";
import { SynodSet } from "./primitives/set.js";
import { Bloom, CountMin, HyperLogLog, TDigest, TopK } from "./primitives/sketches.js";
import { Stream } from "./primitives/stream.js";
import { Value } from "./primitives/value.js";
import { Core, type Observers } from "./protocol/core.js";
import { Holds } from "./protocol/holds.js";
import { camelCase } from "./protocol/messages.js";
import { type CallOptions, checked, limitsOf } from "./protocol/options.js";
import { connectEither } from "./protocol/outside.js";
import { checkConnectOptions, type ConnectOptions, resolveSettings, type Settings } from "./protocol/settings.js";
import { nextTick } from "./protocol/timers.js";

/**
 * Connects to a group, and returns when a node has responded. Without arguments, it uses the environment variables,
 * then the operator in a pod, then `synod dev`. A string or an array has the addresses of nodes.
 */
export async function connect(
  target: string | readonly string[] | ConnectOptions = {},
  more: ConnectOptions = {},
): Promise<Client> {
  const options = optionsOf(target, more);
  return open(resolveSettings(options), options);
}

/**
 * As `connect`, but returns at once, so a module can call it when it loads. The first operation reads the environment
 * variables, connects, and reports any problem with that.
 */
export function createClient(
  target: string | readonly string[] | Omit<ConnectOptions, "signal"> = {},
  more: Omit<ConnectOptions, "signal"> = {},
): Client {
  const options = optionsOf(target, more);
  checkConnectOptions(options);
  return openLater(() => resolveSettings(options), options);
}

function optionsOf(target: string | readonly string[] | ConnectOptions, more: ConnectOptions): ConnectOptions {
  return { ...more, ...(typeof target === "string" || target instanceof Array ? { addresses: target } : target) };
}

export function openLater(resolve: () => Settings, observers: Observers): Client {
  const choose = async (settings: Settings, signal: AbortSignal): Promise<Settings> => {
    const first = await connectEither({ ...settings, warning: undefined }, observers, limitsOf(signal));
    await first.close();
    return first.resolved;
  };
  const core = new Core({ resolve, choose }, observers);
  return new Client({ core, holds: new Holds(core) });
}

export async function open(settings: Settings, options: Observers & CallOptions = {}): Promise<Client> {
  const core = await connectEither(settings, options, checked({ signal: options.signal }));
  return new Client({ core, holds: new Holds(core) });
}

/** The events of a client. */
export interface ClientEvents {
  /** A node responds again. */
  connected: [];
  /** A call or stream has found no node that reaches a leader. The client keeps looking for one. */
  disconnected: [cause: SynodError];
}

/** A connection to one group. Share it within a process. Values are strings, unless you pass a codec. */
export class Client extends EventEmitter<ClientEvents> implements AsyncDisposable {
  readonly #context: Context;
  #closing: Promise<unknown> | undefined;

  constructor(context: Context) {
    super();
    this.#context = context;
    // Later, so that a listener that throws cannot interrupt a call.
    context.core.state.onChange = (cause) =>
      nextTick(() => (cause ? this.emit("disconnected", cause) : this.emit("connected")));
  }

  /**
   * False from a call or stream that finds the group unavailable, until a node responds again. Also before the first
   * connection, and after `close`.
   */
  get connected(): boolean {
    return this.#context.core.state.connected;
  }

  /** The group as `namespace/name`, from the first connection on. */
  get group(): string {
    return this.#context.core.group;
  }

  /** Returns the handle of a 64-bit counter. */
  counter(name: string): Counter {
    return new Counter(this.#context, name);
  }

  /** Returns the handle of a single value. */
  value<T = string>(name: string, codec: Codec<T> = text as Codec<T>): Value<T> {
    return new Value(this.#context, name, codec);
  }

  /** Returns the handle of a map or cache. */
  map<T = string>(name: string, codec: Codec<T> = text as Codec<T>): SynodMap<T> {
    return new SynodMap(this.#context, name, codec);
  }

  /** Returns the handle of a set of strings. */
  set(name: string): SynodSet {
    return new SynodSet(this.#context, name);
  }

  /** Returns the handle of a multimap. */
  multimap(name: string): MultiMap {
    return new MultiMap(this.#context, name);
  }

  /** Returns the handle of a hash. */
  hash<T = string>(name: string, codec: Codec<T> = text as Codec<T>): Hash<T> {
    return new Hash(this.#context, name, codec);
  }

  /** Returns the handle of a list. */
  list<T = string>(name: string, codec: Codec<T> = text as Codec<T>): List<T> {
    return new List(this.#context, name, codec);
  }

  /** Returns the handle of an indexed map. */
  indexedMap<T = string>(name: string, codec: Codec<T> = text as Codec<T>): IndexedMap<T> {
    return new IndexedMap(this.#context, name, codec);
  }

  /** Returns the handle of a keyspace. */
  keyspace<T = string>(name: string, codec: Codec<T> = text as Codec<T>): Keyspace<T> {
    return new Keyspace(this.#context, name, codec);
  }

  /** Returns the handle of a store of objects. */
  objects(name: string): Objects {
    return new Objects(this.#context, name);
  }

  /** Returns the handle of a read-write lock. */
  lock(name: string): Lock {
    return new Lock(this.#context, name);
  }

  /** Returns the handle of a semaphore. */
  semaphore(name: string): Semaphore {
    return new Semaphore(this.#context, name);
  }

  /** Returns the handle of a leader election. */
  election(name: string): Election {
    return new Election(this.#context, name);
  }

  /** Returns the handle of a queue. */
  queue<T = string>(name: string, codec: Codec<T> = text as Codec<T>): Queue<T> {
    return new Queue(this.#context, name, codec);
  }

  /** Returns the handle of a stream. */
  stream<T = string>(name: string, codec: Codec<T> = text as Codec<T>): Stream<T> {
    return new Stream(this.#context, name, codec);
  }

  /** Returns the handle of a Bloom filter. */
  bloom(name: string): Bloom {
    return new Bloom(this.#context, name);
  }

  /** Returns the handle of a HyperLogLog. */
  hyperloglog(name: string): HyperLogLog {
    return new HyperLogLog(this.#context, name);
  }

  /** Returns the handle of a count-min sketch. */
  countMin(name: string): CountMin {
    return new CountMin(this.#context, name);
  }

  /** Returns the handle of a top-k list. */
  topK(name: string): TopK {
    return new TopK(this.#context, name);
  }

  /** Returns the handle of a t-digest. */
  tDigest(name: string): TDigest {
    return new TDigest(this.#context, name);
  }

  /** Acquires up to 64 locks: all or none. Clients that do this never wait for each other in a cycle. */
  lockAll(
    locks: readonly (string | { name: string; mode: LockMode })[],
    options: LockOptions = {},
  ): Promise<HeldLocks> {
    return acquireAll(this.#context, locks, options);
  }

  /** Returns the primitives of the application, sorted by name. `type` is the method that returns the handle. */
  async primitives(options: CallOptions = {}): Promise<{ name: string; type: string }[]> {
    const { core } = this.#context;
    const found = new Map<string, string>();
    const request = () => ({ group: core.group, application: core.settings.application });
    for await (const [{ primitives }] of core.stream(Group.method.listPrimitives, request, checked(options))) {
      for (const { name, kind } of primitives) found.set(name, camelCase(Kind[kind] ?? "unknown"));
    }
    return Array.from(found, ([name, type]) => ({ name, type })).sort((a, b) => (a.name < b.name ? -1 : 1));
  }

  /**
   * Releases all locks, leases and leaderships, stops workers and leader loops, and closes the connection. It waits up to 5
   * seconds for these cleanups. Calls in flight fail with `CANCELLED`.
   */
  async close(): Promise<void> {
    await (this.#closing ??= Promise.all([this.#context.holds.close(), this.#context.core.close()]));
  }

  /** Closes the client at the end of `await using`. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }
}
