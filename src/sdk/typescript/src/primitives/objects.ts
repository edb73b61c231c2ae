// The type objects.

import { createHash, randomUUID } from "node:crypto";
import { bytes, isText, text, Values } from "../codecs.js";
import { SynodError, unless } from "../errors.js";
import { type Object$ as WireObject, Objects as Service } from "../gen/synod/objects/v1/objects_pb.js";
import { Kind } from "../gen/synod/types/v1/types_pb.js";
import { type CallOptions, checkOptions } from "../protocol/core.js";
import { type Bytes, count, bounded, invalid, present } from "../protocol/messages.js";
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
    checkOptions(options);
    const { signal, timeoutMs, metadata, ttlMs, ifVersion } = options;
    const chunkBytes = bounded("chunkBytes", options.chunkBytes ?? 256 << 10, 1, 1 << 20);
    const uploadId = randomUUID();
    const hash = createHash("sha256");
    let [chunks, size] = [0, 0];
    try {
      for await (const data of chunksOf(content, chunkBytes)) {
        await this.write(rpc.append, { uploadId, number: chunks++, data }, { signal, timeoutMs });
        hash.update(data);
        size += data.length;
      }
      const request = {
        name,
        uploadId,
        chunks,
        size,
        sha256: hash.digest(),
        metadata,
        ttlMs,
        expectedVersion: ifVersion,
      };
      return toInfo((await this.write(rpc.commit, request, options)).object);
    } catch (error) {
      if (chunks > 0) this.context.core.cleanUp(this.write(rpc.abort, { uploadId }, {}));
      throw error;
    }
  }

  /** Returns an object, if it exists. Its content is read on demand, with the same options. */
  async get(name: string, options: CallOptions = {}): Promise<StoredObject | undefined> {
    const object = (await unless("NOT_FOUND", this.read(rpc.info, { name }, options)))?.object;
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
      const { objects, more } = await this.read(rpc.list, { prefix, start, end, after }, options);
      return [objects.map(toInfo), more ? objects.at(-1)?.name : undefined];
    });
  }

  /** Removes an object. Returns whether it existed. */
  async remove(name: string, options: VersionOptions = {}): Promise<boolean> {
    return (await this.write(rpc.delete, { name }, options)).deleted;
  }

  /** Starts a watch. */
  watch(options: KeyWatchOptions = {}): Promise<Watch<ObjectsEvent>> {
    return this.changes("objects", options, ({ event: { case: type, value } }): ObjectsEvent | undefined => {
      if (type === "stored") return { type, ...toInfo(value.object) };
      return type === "deleted" ? { type: "removed", name: value.name } : type && { type };
    });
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
