// Unary calls on one stream of `Group/Batch`.

import { create, type MessageInitShape, toBinary } from "@bufbuild/protobuf";
import { ignore, messageOf } from "../errors.js";
import * as wire from "../gen/synod/group/v1/group_pb.js";
import type { Call, Connection } from "./connection.js";
import { SILENCE_MS } from "./failover.js";
import { Failure, fromWire, noResponse } from "./failure.js";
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
  bytes: number;
  resolve: (response: Uint8Array) => void;
  reject: (failure: Failure) => void;
  /** Ends the attempt as if its time was over. */
  interrupt: (() => void) | undefined;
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
  #watched = false;

  constructor(
    private readonly connection: Connection,
    metadata: Metadata,
    readonly grant: Buffer | undefined,
    /** Called when the node is silent. Returns whether another one has taken its place. */
    private readonly replace: (lasts: () => boolean) => Promise<boolean>,
  ) {
    try {
      this.#call = connection.start(wire.Group.method.batch, metadata);
    } catch (error) {
      clearTimeout(this.#idle);
      throw error;
    }
    this.#call.unansweredBytes = () => this.#waiters.values().reduce((sum, { bytes }) => sum + bytes, 0);
    void this.#receive();
  }

  /** An attempt after a timeout is not `movable`, so that a large call on a slow network completes. */
  send(request: Request, movable: boolean): Pending<Uint8Array> {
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
    const result = new Promise<Uint8Array>((resolve, reject) => {
      const interrupt = (): void => {
        reject(noResponse(this.connection.peer));
        cancel(true);
      };
      this.#waiters.set(tag, {
        bytes: request.request.length,
        resolve,
        reject,
        interrupt: movable ? interrupt : undefined,
      });
    });
    if (!this.#watched) this.#watch();
    return { result, cancel };
  }

  /** Ends attempts early if the node is lost. Continues while there are any. */
  #watch(): void {
    this.#watched = this.#waiters.size > 0;
    if (!this.#watched) return;
    const responses = this.#responses;
    const lasts = (): boolean =>
      responses === this.#responses && [...this.#waiters.values()].some((it) => it.interrupt);
    const check = async (): Promise<void> => {
      if (lasts() && (await this.replace(lasts))) for (const waiter of this.#waiters.values()) waiter.interrupt?.();
    };
    setTimeout(
      () =>
        void check()
          .catch(ignore)
          .finally(() => this.#watch()),
      SILENCE_MS,
    ).unref();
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
