// The part of a deputy that runs on the renewal thread.

import type { MessagePort } from "node:worker_threads";
import { ignore, SynodError } from "../errors.js";
import { Queue } from "../gen/synod/queue/v1/queue_pb.js";
import { Stream } from "../gen/synod/stream/v1/stream_pb.js";
import type { Core } from "../protocol/core.js";
import { type Limits, limitsOf } from "../protocol/options.js";
import { Deadline } from "../protocol/renewal.js";
import { now, pause } from "../protocol/waiting.js";
import { type Extended, Extender } from "./extension.js";
import { type Address, withdrawFailed } from "./receiving.js";

/** What the thread needs to know about a worker. */
export interface Mandate {
  address: Address;
  timeoutMs: number;
  /** One `BigInt64`: the time at which the program's event loop has last run. */
  pulse: SharedArrayBuffer;
  /** After the event loop has been blocked for this long, its messages are no longer extended. */
  patienceMs: number;
}

export type Order =
  | { kind: "keep"; id: number; receipt: string; arrivedAt: number }
  | { kind: "catchUp" | "stop" | "end"; id: number }
  | { kind: "watch"; requestId: string; deadline: SharedArrayBuffer };

/** Without a result, it answers a `catchUp`. */
export type Report = { id: number; result: Extended; receipt: string } | { id: number; result?: undefined };

/** Returns the next receipt, if the message is still held. */
async function extend(core: Core, mandate: Mandate, receipt: string, limits: Limits): Promise<string | undefined> {
  const { address, timeoutMs: visibilityMs, pulse, patienceMs } = mandate;
  if (now() - Number(Atomics.load(new BigInt64Array(pulse), 0)) > patienceMs)
    throw new SynodError("EXPIRED", "the event loop was blocked beyond the time limit");
  const { primitive, consumer } = address;
  if (consumer === undefined) {
    await core.call(Queue.method.extend, { primitive, receipt: BigInt(receipt), visibilityMs }, limits, {
      write: true,
    });
    return receipt;
  }
  const request = { primitive, consumer, receipts: [Buffer.from(receipt, "hex")] };
  const { receipts } = await core.call(Stream.method.extend, request, limits, { write: core.sessions });
  return Buffer.from(receipts[0] ?? []).toString("hex") || undefined;
}

async function withdrawAt(deadline: Deadline, signal: AbortSignal, withdraw: () => Promise<void>): Promise<void> {
  for (let left; !signal.aborted && (left = deadline.left()) > 0;) await pause(left, signal);
  if (!signal.aborted) await withdraw();
}

/** Follows the orders of one worker, until its port closes. */
export function serve(core: Core, port: MessagePort, mandate: Mandate): void {
  const extenders = new Map<number, Extender>();
  const report = (message: Report): void => port.postMessage(message);
  let watch = new AbortController();

  const keep = (id: number, first: string, arrivedAt: number): Extender => {
    let receipt = first;
    const once = async (limits: Limits): Promise<boolean> => {
      const next = await extend(core, mandate, receipt, limits);
      receipt = next ?? receipt;
      return next !== undefined;
    };
    return new Extender(core, once, mandate.timeoutMs, arrivedAt, (result) => report({ id, result, receipt }));
  };

  port.on("message", (order: Order) => {
    if (order.kind === "watch") {
      watch.abort();
      watch = new AbortController();
      const request = { requestId: order.requestId, unseenAfter: 0n };
      const withdraw = (): Promise<void> => withdrawFailed(core, mandate.address, request, limitsOf(), 0);
      withdrawAt(new Deadline(order.deadline), watch.signal, withdraw).catch(ignore);
    } else if (order.kind === "keep") {
      extenders.set(order.id, keep(order.id, order.receipt, order.arrivedAt));
    } else if (order.kind === "catchUp") {
      void Promise.resolve(extenders.get(order.id)?.catchUp()).then(() => report({ id: order.id }));
    } else {
      extenders.get(order.id)?.stop();
      if (order.kind === "end") extenders.delete(order.id);
    }
  });
  port.on("close", () => {
    watch.abort();
    for (const extender of extenders.values()) extender.stop();
  });
}
