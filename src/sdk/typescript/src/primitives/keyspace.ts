// The type keyspace.

import { type Codec, isText, Values } from "../codecs.js";
import { Event_EventType, type KeyValue as WireKeyValue } from "../gen/etcd/kv_pb.js";
import * as etcd from "../gen/etcd/rpc_pb.js";
import { Group } from "../gen/synod/group/v1/group_pb.js";
import { Keyspace as Service } from "../gen/synod/keyspace/v1/keyspace_pb.js";
import { Kind } from "../gen/synod/types/v1/types_pb.js";
import type { Endless } from "../protocol/core.js";
import { type CallOptions, checkDefined, checked, checkNames, type Limits } from "../protocol/options.js";
import { Hold, type Tenure } from "../protocol/holds.js";
import { type Bytes, count, bounded, type Init, type Integer, invalid, present } from "../protocol/messages.js";
import { type Ownership, release, SAFE } from "../protocol/renewal.js";
import { type Source, STARTED, Subscription } from "../protocol/subscription.js";
import { now, waitFor } from "../protocol/waiting.js";
import { Configurable, type Context, pages, type WriteOptions } from "./primitive.js";

const rpc = Service.method;

/** Options of a keyspace. */
export interface KeyspaceOptions {
  /** How many versions of each key remain after a compaction: 1 to 64. */
  history?: number;
  /** Time from the replacement of a revision until it is compacted. */
  maxAgeMs?: Integer;
}

/** One key, all keys with a prefix, or those from `start` to before `end`. `{ prefix: "" }` is all keys, except in a removal. */
export type Keys = Bytes | { prefix: Bytes } | { start: Bytes; end?: Bytes };

/** One version of a key. */
export interface KeyValue<T> {
  /** The key as UTF-8. */
  key: string;
  /** The key, for those that are not text. */
  keyBytes: Uint8Array;
  /** The value. */
  value: T;
  /** The revision that created the key. */
  createRevision: bigint;
  /** The revision of this write. */
  modRevision: bigint;
  /** The number of writes since the key was created. */
  version: bigint;
  /** The ID of its lease, or 0. */
  lease: bigint;
}

/** A write or deletion of a key. Its revision is `modRevision`. */
export type KeyChange<T> =
  ({ type: "put" } & KeyValue<T>) | ({ type: "removed" } & Pick<KeyValue<T>, "key" | "keyBytes" | "modRevision">);

/** All changes of one revision, with what each has replaced. */
export interface Revision<T> {
  /** Its number. To resume a watch, prefer the `cursor` of the event. */
  revision: bigint;
  /** In the order of the operations. */
  changes: (KeyChange<T> & { previous?: KeyValue<T> })[];
}

/** Compares one property of keys, by default with `=`. A missing key has the version and revisions 0. */
export type Comparison<T> = { key: Keys; is?: "=" | "!=" | "<" | ">" } & (
  { value: T } | { version: Integer } | { createRevision: Integer } | { modRevision: Integer } | { lease: Integer }
);

/** One step of a transaction. */
export type KeyspaceOperation<T> =
  { op: "put"; key: Bytes; value: T; lease?: Integer } | { op: "get" | "remove"; key: Keys };

/** If all comparisons hold, the steps of `success` run, and otherwise those of `failure`. */
export interface Transaction<T> {
  /** The comparisons. */
  if?: readonly Comparison<T>[];
  /** The steps if they hold. */
  success?: readonly KeyspaceOperation<T>[];
  /** The steps if one does not hold. */
  failure?: readonly KeyspaceOperation<T>[];
}

/** The result of a transaction. */
export interface TransactionResult<T> {
  /** Whether the comparisons held. */
  succeeded: boolean;
  /** The revision after the transaction. */
  revision: bigint;
  /** For each step, the keys that it has read, replaced or removed. They are decoded on access. */
  readonly results: KeyValue<T>[][];
}

/** A lease that the client renews. When it ends, its keys are removed. */
export class Lease extends Hold {
  constructor(
    tenure: Tenure,
    /** Pass it as `lease` to `put`. */ readonly id: bigint,
  ) {
    super(tenure);
  }
}

/** Where a watch continues. The index of the first write tells the keyspace from a later one with its name. */
interface Position {
  afterRevision?: Integer;
  firstWriteIndex: bigint;
}

function parseCursor(after: Integer | string | undefined): Position {
  if (typeof after !== "string") return { afterRevision: after, firstWriteIndex: 0n };
  const [, index, revision] = /^(\d{1,20})@(\d{1,19})$/.exec(after) ?? [];
  if (!index || !revision) throw invalid("after", after, 'a revision, or the cursor of an event, such as "12@7"');
  return { afterRevision: BigInt(revision), firstWriteIndex: BigInt(index) };
}

function formatCursor({ firstWriteIndex, afterRevision = 0 }: Position): string {
  return `${firstWriteIndex}@${afterRevision}`;
}

/** The revisions of a keyspace, without a gap. It throws `COMPACTED` if some are gone, or the keyspace was deleted. */
export class KeyspaceWatch<T> extends Subscription<Revision<T> & { cursor: string }> {
  readonly #position: Position;

  constructor(name: string, position: Position, limits: Limits, source: Source<Revision<T> & { cursor: string }>) {
    super(`the watch of "${name}"`, limits, source);
    this.#position = position;
  }

  /** The position after the last delivered revision. Pass it as `after` to resume. */
  get cursor(): string {
    return formatCursor(this.#position);
  }
}

const ZERO = Uint8Array.of(0);
const ONE = Uint8Array.of(1);
const { Compare_CompareResult: Result, Compare_CompareTarget: Target } = etcd;
const RESULTS = new Map([
  ["=", Result.EQUAL],
  ["!=", Result.NOT_EQUAL],
  ["<", Result.LESS],
  [">", Result.GREATER],
]);
const TARGETS = [
  ["value", Target.VALUE],
  ["version", Target.VERSION],
  ["createRevision", Target.CREATE],
  ["modRevision", Target.MOD],
  ["lease", Target.LEASE],
] as const;

function toRange(keys: Keys): { key: Bytes; rangeEnd?: Bytes } {
  if (typeof keys !== "object" || keys instanceof Uint8Array) return { key: keys };
  const first = "prefix" in keys ? keys.prefix : keys.start;
  if (!isText(first) && !((first as unknown) instanceof Uint8Array))
    throw invalid("keys", keys, "a key, { prefix } or { start, end }");
  if ("prefix" in keys) checkNames(keys, { prefix: true });
  else checkNames(keys, { start: true, end: true });
  const key = first.length > 0 ? first : ZERO;
  if (!("prefix" in keys)) {
    // No key is before these ends, but on the wire they mean "one key" and "no end".
    const empty = keys.end !== undefined && Buffer.from(keys.end).compare(ZERO) <= 0;
    return empty ? { key: ONE, rangeEnd: ONE } : { key, rangeEnd: keys.end ?? ZERO };
  }
  const prefix = Buffer.from(first);
  const last = prefix.findLastIndex((byte) => byte < 0xff);
  return { key, rangeEnd: last < 0 ? ZERO : Uint8Array.of(...prefix.subarray(0, last), prefix.readUInt8(last) + 1) };
}

/** As `toRange`, but a variable that is empty or not set never widens the range to its end. */
function toRemoval(keys: Keys): { key: Bytes; rangeEnd?: Bytes } {
  const range = toRange(keys);
  if (typeof keys !== "object" || keys instanceof Uint8Array) return range;
  checkDefined(keys, ["end"]);
  if ("prefix" in keys ? keys.prefix.length === 0 : keys.start.length === 0 && keys.end === undefined)
    throw invalid("keys", keys, "a prefix or start that is not empty, or clear() to remove all keys");
  return range;
}

/** Ordered keys with their history, as in etcd. Each write has a revision. */
export class Keyspace<T> extends Configurable<KeyspaceOptions> {
  protected readonly kind = Kind.KEYSPACE;
  protected readonly optionsCase = "keyspace";
  readonly #values: Values<T>;

  constructor(context: Context, name: string, codec: Codec<T>) {
    super(context, name, codec);
    this.#values = new Values(codec, name);
  }

  /** Returns a key, if it exists now or at an earlier `revision`. */
  async get(key: Bytes, options: CallOptions & { revision?: Integer } = {}): Promise<KeyValue<T> | undefined> {
    const [found] = (
      await this.read(rpc.range, { range: { key, revision: options.revision } }, options, { revision: true })
    ).kvs;
    return found && this.#entry(found);
  }

  /** Sets a key, and returns the revision. With a `lease`, the key ends with it. */
  async put(key: Bytes, value: T, options: WriteOptions & { lease?: Integer } = {}): Promise<bigint> {
    const put = { key, value: this.#values.encode(value), lease: options.lease };
    return (
      await this.write(
        rpc.transact,
        { transaction: { success: [{ request: { case: "requestPut", value: put } }] } },
        options,
        { lease: true },
      )
    ).revision;
  }

  /** Removes keys, and returns their number. */
  async remove(keys: Keys, options: WriteOptions = {}): Promise<number> {
    const request = { case: "requestDeleteRange", value: toRemoval(keys) } as const;
    const [first] = (await this.write(rpc.transact, { transaction: { success: [{ request }] } }, options)).responses;
    return count(present(first?.response.case === "responseDeleteRange" ? first.response.value : undefined).deleted);
  }

  /** Removes all keys, and returns their number. Their history stays. */
  clear(options: WriteOptions = {}): Promise<number> {
    return this.remove({ start: ZERO }, options);
  }

  /** Yields keys in order, all from one revision: the current one, or an earlier `revision`. */
  entries(
    keys: Keys = { prefix: "" },
    options: CallOptions & { revision?: Integer; limit?: number } = {},
  ): AsyncGenerator<KeyValue<T>, void> {
    let { revision, limit } = options;
    return pages<KeyValue<T>, Bytes | null>(null, async (next) => {
      const [range, limits] = [toRange(keys), checked(options, { revision: true, limit: true })];
      if (limit === 0) return [[], undefined];
      const page = await this.read(rpc.range, { range: { ...range, key: next ?? range.key, revision, limit } }, limits);
      if (!revision) revision = page.revision;
      if (limit !== undefined) limit -= page.kvs.length;
      return [page.kvs.map((entry) => this.#entry(entry)), page.nextKey.length > 0 ? page.nextKey : undefined];
    });
  }

  /** Returns the number of keys. */
  async size(keys: Keys = { prefix: "" }, options: CallOptions = {}): Promise<number> {
    let [total, revision, range] = [0, 0n, toRange(keys)];
    for (;;) {
      const page = await this.read(rpc.range, { range: { ...range, revision, countOnly: true } }, options);
      total += count(page.count);
      if (page.nextKey.length === 0) return total;
      [revision, range] = [revision || page.revision, { ...range, key: page.nextKey }];
    }
  }

  /** Returns the current revision. */
  async revision(options: CallOptions = {}): Promise<bigint> {
    return (await this.read(rpc.range, { range: { key: ZERO, countOnly: true } }, options)).revision;
  }

  /** Compares keys, then reads and writes atomically and in one revision. */
  async transact(steps: Transaction<T>, options: WriteOptions = {}): Promise<TransactionResult<T>> {
    checkNames(steps, { if: true, success: true, failure: true });
    const { if: comparisons, success, failure } = steps;
    const transaction = {
      compare: comparisons?.map(this.#compare),
      success: success?.map(this.#operation),
      failure: failure?.map(this.#operation),
    };
    const { succeeded, revision, responses } = await this.write(rpc.transact, { transaction }, options);
    const stored = responses.map(({ response: { case: type, value } }) => {
      if (type === "responsePut") return value.prevKv ? [value.prevKv] : [];
      return type === "responseRange" ? value.kvs : type === "responseDeleteRange" ? value.prevKvs : [];
    });
    const decode = (entry: WireKeyValue): KeyValue<T> => this.#entry(entry, this.#values, true);
    return {
      succeeded,
      revision,
      get results() {
        return stored.map((entries) => entries.map(decode));
      },
    };
  }

  /** Yields the versions of a key, the newest first. */
  history(key: Bytes, options: CallOptions = {}): AsyncGenerator<KeyChange<T>, void> {
    return pages<KeyChange<T>, bigint>(0n, async (beforeRevision) => {
      const { versions, more } = await this.read(rpc.history, { key, beforeRevision }, options);
      return [
        versions.map((entry) => this.#change(entry, entry.version === 0n)),
        more ? versions.at(-1)?.modRevision : undefined,
      ];
    });
  }

  /** Forgets all revisions before this one. */
  async compact(revision: Integer, options: WriteOptions = {}): Promise<void> {
    await this.write(rpc.compact, { revision }, options);
  }

  /** Starts a watch of the revisions that change these keys: from now, or `after` a cursor or a revision. */
  async watch(
    keys: Keys = { prefix: "" },
    options: CallOptions & { after?: Integer | string } = {},
  ): Promise<KeyspaceWatch<T>> {
    const limits = checked(options, { after: true });
    const position = parseCursor(options.after);
    return Subscription.started(
      new KeyspaceWatch<T>(this.name, position, limits, (limits, endless) =>
        this.#follow(keys, position, limits, endless),
      ),
    );
  }

  /** Creates a lease, and renews it until you release it. */
  async lease(ttlMs: number, options: WriteOptions = {}): Promise<Lease> {
    const { core, holds } = this.context;
    bounded("ttlMs", ttlMs, 100);
    return core.guard(checked(options, { ifFence: true }), async (limits) => {
      await holds.prepare(limits);
      const safeUntil = now() + SAFE * ttlMs;
      const id = await this.grantLease(ttlMs, { ...options, ...limits });
      const ownership = this.#ownership(id, ttlMs);
      try {
        return new Lease(await holds.keep(ownership, safeUntil, limits), id);
      } catch (error) {
        void release(core, ownership);
        throw error;
      }
    });
  }

  /** Creates a lease that the client does not renew, and returns its ID. */
  async grantLease(ttlMs: number, options: WriteOptions = {}): Promise<bigint> {
    const { core } = this.context;
    return core.guard(checked(options, { ifFence: true }), async ({ signal }) => {
      // Only the response has the ID that revokes the lease after an abort.
      const granted = this.write(rpc.grantLease, { ttlMs }, { ...options, signal: undefined });
      try {
        return (await waitFor(granted, signal, true)).id;
      } catch (error) {
        core.cleanups.track(granted.then(({ id }) => release(core, this.#ownership(id, ttlMs))));
        throw error;
      }
    });
  }

  /** Restarts the TTL of a lease. Returns whether it exists. */
  async renewLease(id: Integer, options: CallOptions = {}): Promise<boolean> {
    return Boolean((await this.write(rpc.renewLeases, { ids: [id] }, options)).ttlsMs[0]);
  }

  /** Ends a lease, and removes its keys. Returns whether it existed. */
  async revokeLease(id: Integer, options: WriteOptions = {}): Promise<boolean> {
    return (await this.optional(this.write(rpc.revokeLease, { id }, options))) !== undefined;
  }

  /** Returns the TTL, the remaining time and the keys of a lease, if it exists. */
  async leaseInfo(
    id: Integer,
    options: CallOptions = {},
  ): Promise<{ ttlMs: number; remainingMs: number; keys: string[] } | undefined> {
    const keys: string[] = [];
    for (let afterKey: Uint8Array | undefined; ;) {
      const page = await this.optional(this.read(rpc.getLease, { id, afterKey }, options));
      if (!page) return undefined;
      for (const key of page.keys) keys.push(Buffer.from(key).toString());
      if (!page.more) return { ttlMs: count(page.ttlMs), remainingMs: count(page.remainingMs), keys };
      afterKey = page.keys.at(-1);
    }
  }

  /** Yields the IDs of the leases. */
  leases(options: CallOptions = {}): AsyncGenerator<bigint, void> {
    return pages<bigint, bigint>(0n, async (afterId) => {
      const { ids, more } = await this.read(rpc.listLeases, { afterId }, options);
      return [ids, more ? ids.at(-1) : undefined];
    });
  }

  #ownership(id: bigint, leaseMs: number): Ownership {
    const claims = [{ kind: "lease", primitive: this.reference, id } as const];
    return { what: `lease ${id} of keyspace "${this.name}"`, claims, leaseMs };
  }

  async *#follow(
    keys: Keys,
    position: Position,
    limits: Limits,
    endless: Endless,
  ): AsyncGenerator<(Revision<T> & { cursor: string }) | typeof STARTED, void> {
    const request = () => ({ primitive: this.reference, ...toRange(keys), ...position });
    for await (const [response] of this.context.core.stream(Group.method.follow, request, limits, endless)) {
      position.firstWriteIndex = response.firstWriteIndex;
      position.afterRevision ??= response.throughRevision;
      yield STARTED;
      for (const { revision, events } of response.changes) {
        position.afterRevision = revision;
        yield this.#values.event((values) => ({
          revision,
          cursor: formatCursor(position),
          changes: events.map(({ type, kv, prevKv }) => ({
            ...this.#change(present(kv), type === Event_EventType.DELETE, values),
            ...(prevKv && { previous: this.#entry(prevKv, values) }),
          })),
        }));
      }
      position.afterRevision = response.throughRevision;
    }
  }

  #entry(entry: WireKeyValue, values = this.#values, written = false): KeyValue<T> {
    const { key: keyBytes, createRevision, modRevision, version, lease } = entry;
    const key = Buffer.from(keyBytes).toString();
    return { key, keyBytes, value: values.at(key, written)(entry.value), createRevision, modRevision, version, lease };
  }

  #change(entry: WireKeyValue, removed: boolean, values = this.#values): KeyChange<T> {
    const { key, modRevision } = entry;
    return removed
      ? { type: "removed", key: Buffer.from(key).toString(), keyBytes: key, modRevision }
      : { type: "put", ...this.#entry(entry, values) };
  }

  readonly #compare = (comparison: Comparison<T>): Init<etcd.Compare> => {
    const [chosen, other] = TARGETS.filter(([name]) => (comparison as Record<string, unknown>)[name] !== undefined);
    const result = RESULTS.get(comparison.is ?? "=");
    if (!chosen || other || result === undefined) {
      throw invalid(
        "a comparison",
        comparison,
        "one of value, version, createRevision, modRevision and lease, and =, !=, < or > as is",
      );
    }
    const [name, target] = chosen;
    checkNames<object>(comparison, { key: true, is: true, [name]: true });
    const given = (comparison as Record<string, unknown>)[name];
    const targetUnion =
      name === "value"
        ? { case: name, value: this.#values.encode(given as T) }
        : { case: name, value: given as Integer };
    return { ...toRange(comparison.key), result, target, targetUnion };
  };

  readonly #operation = (step: KeyspaceOperation<T>): Init<etcd.RequestOp> => {
    switch (step.op) {
      case "put":
        checkNames(step, { op: true, key: true, value: true, lease: true });
        return {
          request: {
            case: "requestPut",
            value: { key: step.key, value: this.#values.encode(step.value), lease: step.lease, prevKv: true },
          },
        };
      case "get":
        checkNames(step, { op: true, key: true });
        return { request: { case: "requestRange", value: toRange(step.key) } };
      case "remove":
        checkNames(step, { op: true, key: true });
        return { request: { case: "requestDeleteRange", value: { ...toRemoval(step.key), prevKv: true } } };
      default:
        throw invalid("an operation", step, "the op put, get or remove");
    }
  };
}
