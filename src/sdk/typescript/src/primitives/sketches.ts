// The five types that estimate in little memory. A request has at most 1,000 items.

import { Bloom as BloomService } from "../gen/synod/bloom/v1/bloom_pb.js";
import { CountMin as CountMinService } from "../gen/synod/count_min/v1/count_min_pb.js";
import { HyperLogLog as HyperLogLogService } from "../gen/synod/hyperloglog/v1/hyperloglog_pb.js";
import { TDigest as TDigestService } from "../gen/synod/t_digest/v1/t_digest_pb.js";
import { TopK as TopKService } from "../gen/synod/top_k/v1/top_k_pb.js";
import { Kind } from "../gen/synod/types/v1/types_pb.js";
import { type CallOptions, checkNames } from "../protocol/options.js";
import { type Bytes, counts, type Integer, present } from "../protocol/messages.js";
import type { Watch, WatchOptions } from "../protocol/watch.js";
import { Configurable, unversioned, type VersionOptions } from "./primitive.js";

const ITEMS_MAX = 1000;
/** A merge has the options of a write, but starts with a read. */
const MERGE = { ifVersion: true, ifFence: true } as const;

/** What all sketches share. Their options cannot change after the first item. */
export abstract class Sketch<O extends object> extends Configurable<O> {
  protected abstract override readonly optionsCase: "bloom" | "hyperloglog" | "countMin" | "topK" | "tDigest";
  protected abstract readonly rpc: Pick<typeof BloomService.method, "expire" | "version">;

  /** Removes all data after `ttlMs`. `null` cancels that. */
  async expire(ttlMs: number | null, options: VersionOptions = {}): Promise<void> {
    await this.write(this.rpc.expire, { ttlMs: ttlMs ?? undefined }, options, { ifVersion: true });
  }

  /** Removes all data. The options stay. */
  clear(options: VersionOptions = {}): Promise<void> {
    return this.expire(0, options);
  }

  /** Returns the version, which changes with the data. */
  async version(options: CallOptions = {}): Promise<bigint> {
    return (await this.read(this.rpc.version, {}, options)).version;
  }

  /** Starts a watch, which reports that data was added, or that all data was removed. */
  watch(options: WatchOptions = {}): Promise<Watch<{ type: "added" | "cleared" }>> {
    return this.changes(this.optionsCase, options, ({ deleted }) => ({ type: deleted ? "cleared" : "added" }));
  }
}

/** Options of a Bloom filter. */
export interface BloomOptions {
  /** The expected number of items. Default: 10,000. */
  capacity?: Integer;
  /** The rate of false positives. Default: 10,000, which is 1%. */
  errorsPerMillion?: number;
}

/** Remembers which items were added. It can report a new item as present, but never the reverse. */
export class Bloom extends Sketch<BloomOptions> {
  protected readonly kind = Kind.BLOOM;
  protected readonly optionsCase = "bloom";
  protected readonly rpc = BloomService.method;

  /** Adds items. Returns for each whether it is new. */
  async add(items: readonly Bytes[], options: VersionOptions = {}): Promise<boolean[]> {
    return (await this.write(this.rpc.add, { items }, options, { ifVersion: true })).added;
  }

  /** Returns whether an item is present. */
  async has(item: Bytes, options: CallOptions = {}): Promise<boolean> {
    return present((await this.hasMany([item], options))[0]);
  }

  /** Returns for each item whether it is present. */
  async hasMany(items: readonly Bytes[], options: CallOptions = {}): Promise<boolean[]> {
    return (await this.read(this.rpc.contains, { items }, options)).present;
  }

  /** Returns the number of items and the size. */
  async info(options: CallOptions = {}): Promise<Record<"items" | "capacity" | "errorsPerMillion" | "bytes", number>> {
    return counts(await this.read(this.rpc.info, {}, options));
  }

  /** Adds the items of a filter with the same options, page by page. After a failure, repeat it. */
  async merge(other: Bloom, options: VersionOptions = {}): Promise<void> {
    for (let firstBlock = 0n; ; options = unversioned(options)) {
      const { page, nextBlock } = await other.read(this.rpc.export, { firstBlock }, options, MERGE);
      if (!page) return;
      await this.write(this.rpc.merge, { page }, options, { ifVersion: true });
      firstBlock = nextBlock;
    }
  }
}

/** Options of a HyperLogLog. */
export interface HyperLogLogOptions {
  /** The base-2 logarithm of the size: 10 to 16. Default: 14, for a standard error of 0.8%. */
  precision?: number;
}

/** Estimates the number of different items. */
export class HyperLogLog extends Sketch<HyperLogLogOptions> {
  protected readonly kind = Kind.HYPERLOGLOG;
  protected readonly optionsCase = "hyperloglog";
  protected readonly rpc = HyperLogLogService.method;

  /** Adds items. Returns whether the estimate can have changed. */
  async add(items: readonly Bytes[], options: VersionOptions = {}): Promise<boolean> {
    return (await this.write(this.rpc.add, { items }, options, { ifVersion: true })).changed;
  }

  /** Returns the estimate. */
  async count(options: CallOptions = {}): Promise<bigint> {
    return (await this.read(this.rpc.count, {}, options)).count;
  }

  /** Adds the items of one with the same precision. */
  async merge(other: HyperLogLog, options: VersionOptions = {}): Promise<void> {
    const { registers } = await other.read(this.rpc.export, {}, options, MERGE);
    if (registers.some(Boolean)) await this.write(this.rpc.merge, { registers }, options, { ifVersion: true });
  }
}

/** Options of a count-min sketch. */
export interface CountMinOptions {
  /** Cells in each row. Default: 2,000. */
  width?: number;
  /** Rows. Default: 7. */
  depth?: number;
}

/** An item that counts once, or an item with a count. */
export type Counted<T> = T | { item: T; count: number };

function split<T extends Bytes | number>(counted: Counted<T>): { item: T; count: number } {
  if (typeof counted !== "object" || counted instanceof Uint8Array) return { item: counted as T, count: 1 };
  checkNames<{ item: T; count: number }>(counted, { item: true, count: true });
  return counted;
}

/** Estimates how often each item was added. An estimate is never too low. */
export class CountMin extends Sketch<CountMinOptions> {
  protected readonly kind = Kind.COUNT_MIN;
  protected readonly optionsCase = "countMin";
  protected readonly rpc = CountMinService.method;

  /** Counts items, and returns their new estimates. */
  async add(items: readonly Counted<Bytes>[], options: VersionOptions = {}): Promise<number[]> {
    return (await this.write(this.rpc.increment, { increments: items.map(split) }, options, { ifVersion: true }))
      .counts;
  }

  /** Returns the estimate of each item. */
  async counts(items: readonly Bytes[], options: CallOptions = {}): Promise<number[]> {
    return (await this.read(this.rpc.query, { items }, options)).counts;
  }

  /** Returns the sum of all counts. */
  async total(options: CallOptions = {}): Promise<bigint> {
    return (await this.read(this.rpc.query, {}, options)).total;
  }

  /** Adds the counts of a sketch with the same options. */
  async merge(other: CountMin, options: VersionOptions = {}): Promise<void> {
    const { sketch } = await other.read(this.rpc.export, {}, options, MERGE);
    if (sketch) await this.write(this.rpc.merge, { sketch }, options, { ifVersion: true });
  }
}

/** Options of a top-k list. */
export interface TopKOptions {
  /** The length of the list: 1 to 1,000. Default: 10. */
  k?: number;
  /** Cells in each row. Default: 16 × `k`, at least 256. */
  width?: number;
  /** Rows. Default: 4. */
  depth?: number;
  /** How well a count resists other items in its cell: 50 to 95. Default: 90. */
  decayPercent?: number;
}

/** Lists the strings that were added most often. */
export class TopK extends Sketch<TopKOptions> {
  protected readonly kind = Kind.TOP_K;
  protected readonly optionsCase = "topK";
  protected readonly rpc = TopKService.method;

  /** Counts items, and returns those that have left the list. */
  async add(items: readonly Counted<string>[], options: VersionOptions = {}): Promise<string[]> {
    const all = items.map(split);
    const request = { items: all.map(({ item }) => item), counts: all.map(({ count }) => count) };
    return (await this.write(this.rpc.add, request, options, { ifVersion: true })).expelled.map((item) =>
      Buffer.from(item).toString(),
    );
  }

  /** Returns the list, the highest count first. */
  async list(options: CallOptions = {}): Promise<{ item: string; count: number }[]> {
    const { items } = await this.read(this.rpc.list, {}, options);
    return items.map(({ item, count }) => ({ item: Buffer.from(item).toString(), count }));
  }

  /** Returns the count of each item. It is 0 for an item that is not in the list, unless you set `unlisted`. */
  async counts(items: readonly string[], options: CallOptions & { unlisted?: boolean } = {}): Promise<number[]> {
    return (await this.read(this.rpc.query, { items, unlisted: options.unlisted }, options, { unlisted: true })).counts;
  }

  /** Adds the counts of another list. */
  async merge(other: TopK, options: VersionOptions = {}): Promise<void> {
    const listed = (await other.read(this.rpc.list, {}, options, MERGE)).items;
    if (listed.length === 0) return;
    // The other list has also counted items that only this one lists.
    const own = (await this.read(this.rpc.list, {}, options, MERGE)).items
      .map(({ item }) => item)
      .filter((item) => listed.every((counted) => Buffer.compare(counted.item, item) !== 0))
      .slice(0, ITEMS_MAX - listed.length);
    const counts =
      own.length > 0 ? (await other.read(this.rpc.query, { items: own, unlisted: true }, options, MERGE)).counts : [];
    const rest = own.map((item, at) => ({ item, count: counts[at] })).filter(({ count }) => count);
    await this.write(this.rpc.merge, { items: [...rest, ...listed] }, options, { ifVersion: true });
  }
}

/** Options of a t-digest. */
export interface TDigestOptions {
  /** 20 to 500. More is larger and more precise. Default: 100. */
  compression?: number;
}

/** Estimates the distribution of numbers. Without any, its estimates are `undefined` or empty. */
export class TDigest extends Sketch<TDigestOptions> {
  protected readonly kind = Kind.T_DIGEST;
  protected readonly optionsCase = "tDigest";
  protected readonly rpc = TDigestService.method;

  /** Adds numbers. */
  async add(values: readonly Counted<number>[], options: VersionOptions = {}): Promise<void> {
    const all = values.map(split);
    await this.write(
      this.rpc.add,
      { values: all.map(({ item }) => item), counts: all.map(({ count }) => count) },
      options,
      { ifVersion: true },
    );
  }

  /** Returns the value at each quantile from 0 to 1. 0.5 is the median. */
  async quantiles(quantiles: readonly number[], options: CallOptions = {}): Promise<number[]> {
    return (await this.read(this.rpc.quantile, { quantiles }, options)).values;
  }

  /** Returns for each value how many are at most as large, and their share. */
  async ranks(values: readonly number[], options: CallOptions = {}): Promise<{ rank: bigint; share: number }[]> {
    return (await this.read(this.rpc.rank, { values }, options)).ranks.map(({ rank, share }) => ({ rank, share }));
  }

  /** Returns the value at each rank that exists. 0 is the smallest. */
  async valuesAt(ranks: readonly Integer[], options: CallOptions = {}): Promise<number[]> {
    return (await this.read(this.rpc.values, { ranks }, options)).values;
  }

  /** Returns the mean of the values between two quantiles. */
  async trimmedMean(fromQuantile: number, toQuantile: number, options: CallOptions = {}): Promise<number | undefined> {
    return (await this.read(this.rpc.trimmedMean, { fromQuantile, toQuantile }, options)).mean;
  }

  /** Returns the number of values, the smallest and the largest. */
  async info(options: CallOptions = {}): Promise<{ count: bigint; min?: number; max?: number }> {
    const { count, min, max } = await this.read(this.rpc.info, {}, options);
    return { count, min, max };
  }

  /** Adds the values of another digest. */
  async merge(other: TDigest, options: VersionOptions = {}): Promise<void> {
    const { digest } = await other.read(this.rpc.export, {}, options, MERGE);
    if (digest?.means.length) await this.write(this.rpc.merge, { digest }, options, { ifVersion: true });
  }
}
