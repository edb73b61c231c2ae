// Unary calls on one stream of `Group/Batch`.

import { create, type MessageInitShape, toBinary } from "@bufbuild/protobuf";
import { messageOf } from "../errors.js";
import * as wire from "../gen/synod/group/v1/group_pb.js";
import type { Call, Connection } from "./connection.js";
import { Failure, fromWire } from "./failure.js";
import type { Metadata } from "./grpc.js";
import { clearTimeout, setImmediate, setTimeout } from "./timers.js";
import type { Pending } from "./waiting.js";

/** Limits a message. A larger request is a unary call, so that its rejection cannot fail others. */
export const BATCH_BYTES = 1 << 20;
const CALL_OVERHEAD_BYTES = 128;
/** An idle stream ends, so that it does not keep the process alive. */
const IDLE_MS = 1000;

type Request = Exclude<MessageInitShape<typeof wire.CallSchema>, wire.Call> & { request: Uint8Array };

interface Waiter {
  resolve: (response: Uint8Array) => void;
  reject: (failure: Failure) => void;
}

export class Batch {
  /** False when new calls need another stream. */
  usable = true;
  readonly #call: Call<typeof wire.BatchResponseSchema>;
  readonly #waiters = new Map<bigint, Waiter>();
  readonly #unsent = new Map<bigint, Request>();
  readonly #idle = setTimeout(() => this.#endIfIdle(), IDLE_MS);
  #canceled: bigint[] = [];
  #scheduled = false;
  #tag = 0n;
  #responses = 0;

  constructor(
    private readonly connection: Connection,
    metadata: Metadata,
    readonly grant: Buffer | undefined,
  ) {
    try {
      this.#call = connection.start(wire.Group.method.batch, metadata);
    } catch (error) {
      clearTimeout(this.#idle);
      throw error;
    }
    void this.#receive();
  }

  send(request: Request): Pending<Uint8Array> {
    const tag = (request.tag = ++this.#tag);
    const responses = this.#responses;
    this.#unsent.set(tag, request);
    this.#schedule();
    const cancel = (stalled: boolean): void => {
      if (!this.#unsent.delete(tag)) this.#canceled.push(tag);
      if (stalled && responses === this.#responses) this.usable = false;
      this.#waiters.delete(tag);
      this.#schedule();
    };
    return { result: new Promise((resolve, reject) => this.#waiters.set(tag, { resolve, reject })), cancel };
  }

  /** Takes no more calls, and ends after the last result. */
  drain(): void {
    this.usable = false;
    this.#endIfIdle();
  }

  #endIfIdle(): void {
    if (this.#waiters.size > 0) return;
    this.usable = false;
    this.#call.cancel();
  }

  #settle(): void {
    if (this.#waiters.size > 0) return;
    if (this.usable) this.#idle.refresh();
    else this.#call.cancel();
  }

  /** Sends the calls of this turn of the event loop together. */
  #schedule(): void {
    if (this.#scheduled) return;
    this.#scheduled = true;
    setImmediate(() => {
      this.#scheduled = false;
      let calls: Request[] = [];
      let bytes = 0;
      for (const request of this.#unsent.values()) {
        const size = request.request.length + CALL_OVERHEAD_BYTES;
        if (bytes + size > BATCH_BYTES) {
          this.#write(calls);
          [calls, bytes] = [[], 0];
        }
        calls.push(request);
        bytes += size;
      }
      this.#unsent.clear();
      this.#write(calls);
      this.#settle();
    });
  }

  #write(calls: Request[]): void {
    if (calls.length + this.#canceled.length === 0) return;
    const bytes = toBinary(
      wire.BatchRequestSchema,
      create(wire.BatchRequestSchema, { calls, canceled: this.#canceled }),
    );
    this.#canceled = [];
    this.#call.write(Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length));
  }

  async #receive(): Promise<void> {
    let end = new Failure("UNAVAILABLE", `${this.connection.peer} has ended the stream`);
    try {
      for (let message; (message = await this.#call.read());) {
        this.#responses++;
        for (const { tag, response, error } of message.results) {
          const waiter = this.#waiters.get(tag);
          this.#waiters.delete(tag);
          if (error) waiter?.reject(fromWire(error));
          else waiter?.resolve(response);
        }
        this.#settle();
      }
    } catch (error) {
      end = error instanceof Failure ? error : new Failure("INTERNAL", messageOf(error));
    }
    this.usable = false;
    clearTimeout(this.#idle);
    this.#call.cancel();
    // Whatever has ended the stream, the calls on it might have been executed.
    for (const [tag, waiter] of this.#waiters) {
      const ambiguous = !end.facts.refused && !this.#unsent.has(tag);
      waiter.reject(new Failure(end.code, end.message, { broken: end.facts.broken, ambiguous }));
    }
    this.#waiters.clear();
    this.#unsent.clear();
  }
}
