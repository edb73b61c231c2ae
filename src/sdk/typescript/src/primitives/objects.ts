// The type objects.

import { createHash, randomUUID } from "node:crypto";
import { bytes, isText, text, Values } from "../codecs.js";
import { ignore, SynodError } from "../errors.js";
import {
  type CommitRequest,
  type Object$ as WireObject,
  Objects as Service,
} from "../gen/synod/objects/v1/objects_pb.js";
import { Kind } from "../gen/synod/types/v1/types_pb.js";
import { type Bytes, count, bounded, type Init, invalid, present } from "../protocol/messages.js";
import { type CallOptions, checked, defined, limitsOf } from "../protocol/options.js";
import { throwIfAborted, waitFor } from "../protocol/waiting.js";
import type { Watch } from "../protocol/watch.js";
import {
  type CollectionOptions,
  Configurable,
  type KeyWatchOptions,
  pages,
  type RangeOptions,
  type TtlOption,
  type VersionOptions,
} from "./primitive.js";

const rpc = Service.method;

/** The description of an object. */
export interface ObjectInfo {
  /** Its name. */
  name: string;
  /** Its size in bytes. */
  size: number;
  /** The SHA-256 of its content, in hexadecimal. */
  sha256: string;
  /** Pass it as `ifVersion`. */
  version: bigint;
  /** When it was stored. */
  modified: Date;
  /** As in `put`. */
  metadata: string;
}

/** An object. Iterate over it for the chunks of its content, which fails at the end if the SHA-256 differs. */
export interface StoredObject extends ObjectInfo, AsyncIterable<Uint8Array> {
  /** Reads the whole content. */
  bytes(): Promise<Uint8Array>;
  /** Reads the whole content as UTF-8. */
  text(): Promise<string>;
}

/** Options of an upload. With `ifVersion` 0, the object must not exist. `timeoutMs` applies to each chunk. */
export interface UploadOptions extends VersionOptions, TtlOption {
  /** Any text about the object, at most 4,096 bytes. */
  metadata?: string;
  /** At most the limit of the group for values. Default: 262,144. */
  chunkBytes?: number;
  /**
   * Makes the upload resumable: after a failure, put the same content with the same ID, and only the rest is sent. Use a
   * new ID for each object. The server removes an upload after 1 hour without progress.
   */
  uploadId?: string;
}

/** A change of the objects. */
export type ObjectsEvent = ({ type: "stored" } & ObjectInfo) | { type: "removed"; name: string } | { type: "cleared" };

type Content = Bytes | AsyncIterable<Bytes> | Iterable<Bytes>;

function toInfo(object: WireObject | undefined): ObjectInfo {
  const { name, size, sha256, version, modifiedMs, metadata } = present(object);
  return {
    name,
    size: count(size),
    sha256: Buffer.from(sha256).toString("hex"),
    version,
    modified: new Date(Number(modifiedMs)),
    metadata,
  };
}

async function* chunksOf(content: Content, size: number): AsyncGenerator<Uint8Array, void> {
  const iterable = Object(content) as object;
  const whole =
    typeof content === "string" ||
    content instanceof Uint8Array ||
    !(Symbol.asyncIterator in iterable || Symbol.iterator in iterable);
  let [chunk, filled] = [Buffer.alloc(size), 0];
  for await (const part of whole ? [content] : content) {
    const data = isText(part) ? Buffer.from(part) : part;
    if (!(data instanceof Uint8Array)) throw invalid("content", part, "a string, a Uint8Array, or a stream of them");
    for (let offset = 0; offset < data.length;) {
      const taken = data.subarray(offset, offset + size - filled);
      chunk.set(taken, filled);
      offset += taken.length;
      if ((filled += taken.length) < size) continue;
      yield chunk;
      [chunk, filled] = [Buffer.alloc(size), 0];
    }
  }
  if (filled > 0) yield chunk.subarray(0, filled);
}

/** Files and other large data. Transfers continue after a failure, chunk by chunk. */
export class Objects extends Configurable<CollectionOptions> {
  protected readonly kind = Kind.OBJECTS;
  protected readonly optionsCase = "objects";

  /** Stores an object from a string, bytes or a stream. It becomes visible when it is complete. */
  async put(name: string, content: Content, options: UploadOptions = {}): Promise<ObjectInfo> {
    const own = {
      ifFence: true,
      ifVersion: true,
      ttlMs: true,
      metadata: true,
      chunkBytes: true,
      uploadId: true,
    } as const;
    const outer = checked(options, own);
    const { metadata, ttlMs, ifVersion, ifFence, uploadId = randomUUID() } = options;
    const chunkBytes = bounded("chunkBytes", options.chunkBytes ?? 256 << 10, 1, 1 << 20);
    const { core } = this.context;
    return core.guard(outer, async (limits) => {
      // An append continues after an abort, so that the removal of the upload cannot overtake it.
      let appending: Promise<unknown> | undefined;
      const send = async (): Promise<Init<CommitRequest>> => {
        const stored = options.uploadId === undefined ? undefined : await this.read(rpc.uploaded, { uploadId }, limits);
        const hash = createHash("sha256");
        let [chunks, size, skip] = [stored?.chunks ?? 0n, 0, count(stored?.size ?? 0n)];
        for await (const chunk of chunksOf(content, chunkBytes)) {
          throwIfAborted(limits.signal);
          hash.update(chunk);
          size += chunk.length;
          const data = chunk.subarray(skip);
          skip = Math.max(0, skip - chunk.length);
          if (data.length === 0) continue;
          const request = { uploadId, number: chunks++, data };
          await (appending = this.write(rpc.append, request, limitsOf(undefined, limits.timeoutMs)));
        }
        return { name, uploadId, chunks, size, sha256: hash.digest(), metadata, ttlMs, expectedVersion: ifVersion };
      };
      try {
        const request = await waitFor(send(), limits.signal);
        return toInfo((await this.write(rpc.commit, request, defined({ ...limits, ifFence }))).object);
      } catch (error) {
        if (appending && options.uploadId === undefined) {
          core.cleanups.start(`remove an upload of "${this.name}"`, 0, async (limits) => {
            await appending?.catch(ignore);
            await this.abortUpload(uploadId, limits);
          });
        }
        throw error;
      }
    });
  }

  /** Returns how many bytes of an upload are stored. 0 if it does not exist, or is complete. */
  async uploaded(uploadId: string, options: CallOptions = {}): Promise<number> {
    return count((await this.read(rpc.uploaded, { uploadId }, options)).size);
  }

  /** Removes an incomplete upload. Returns whether it existed. */
  async abortUpload(uploadId: string, options: CallOptions = {}): Promise<boolean> {
    return (await this.write(rpc.abort, { uploadId }, options)).aborted;
  }

  /** Returns an object, if it exists. Its content is read on demand, with the same options. */
  async get(name: string, options: CallOptions = {}): Promise<StoredObject | undefined> {
    const object = (await this.optional(this.read(rpc.info, { name }, options)))?.object;
    if (!object) return undefined;
    const whole = async (): Promise<Uint8Array> => {
      const chunks = [];
      for await (const chunk of this.#content(object, options)) chunks.push(chunk);
      return Buffer.concat(chunks);
    };
    return {
      ...toInfo(object),
      [Symbol.asyncIterator]: () => this.#content(object, options),
      bytes: async () => bytes.decode(await whole()),
      text: async () => new Values(text, name).decode(await whole()),
    };
  }

  /** Yields the descriptions of the objects in the order of their names. */
  list(options: RangeOptions & { prefix?: string } = {}): AsyncGenerator<ObjectInfo, void> {
    const { prefix, start, end } = options;
    return pages("", async (after) => {
      const { objects, more } = await this.read(rpc.list, { prefix, start, end, after }, options, {
        start: true,
        end: true,
        prefix: true,
      });
      return [objects.map(toInfo), more ? objects.at(-1)?.name : undefined];
    });
  }

  /** Removes an object. Returns whether it existed. */
  async remove(name: string, options: VersionOptions = {}): Promise<boolean> {
    return (await this.write(rpc.delete, { name }, options, { ifVersion: true })).deleted;
  }

  /** Starts a watch. */
  watch(options: KeyWatchOptions = {}): Promise<Watch<ObjectsEvent>> {
    return this.changes(
      "objects",
      options,
      ({ event: { case: type, value } }): ObjectsEvent | undefined => {
        if (type === "stored") return { type, ...toInfo(value.object) };
        return type === "deleted" ? { type: "removed", name: value.name } : type && { type };
      },
      { key: true, prefix: true },
    );
  }

  async *#content(
    { name, content, chunks, sha256 }: WireObject,
    options: CallOptions,
  ): AsyncGenerator<Uint8Array, void> {
    const hash = createHash("sha256");
    for (let number = 0n; number < chunks; number++) {
      const { data } = await this.read(rpc.read, { content, number }, options);
      hash.update(data);
      yield data;
    }
    if (!hash.digest().equals(sha256))
      throw new SynodError("CORRUPT", `object "${name}" does not match its SHA-256: read it again`);
  }
}
