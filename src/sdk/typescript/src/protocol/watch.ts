// Watches, and the cursors that resume them.

import { Group, type WatchRequestSchema } from "../gen/synod/group/v1/group_pb.js";
import type { Event } from "../gen/synod/primitive/v1/command_pb.js";
import type { Core, Request } from "./core.js";
import { invalid } from "./messages.js";
import type { CallOptions, Limits } from "./options.js";
import { STARTED, Subscription } from "./subscription.js";

/** Options of a watch. `timeoutMs` limits only its start. */
export interface WatchOptions extends CallOptions {
  /** Resume after this cursor of an event, a watch or a snapshot of the same primitive. Default: only new changes. */
  after?: string;
}

type Positions = Record<number, bigint>;

export function formatCursor(positions: Positions): string {
  return Object.entries(positions)
    .map(([partition, position]) => `${partition}:${position}`)
    .join(",");
}

function parseCursor(cursor: string): Positions {
  const pairs = typeof cursor === "string" ? cursor.split(",") : [""];
  return Object.fromEntries(
    pairs.map((pair) => {
      const [, partition, position] = /^(\d{1,9}):(\d{1,20})$/.exec(pair) ?? [];
      if (!position || BigInt(position) >= 2n ** 64n)
        throw invalid("after", cursor, 'the cursor of an event, such as "0:17,2:9"');
      return [Number(partition), BigInt(position)];
    }),
  );
}

/** A listing as events. Its first chunk has the cursor of the later changes. */
export type Listing<E> = (limits: Limits) => AsyncIterable<{ events: E[]; positions?: Positions }>;

/** The changes of a primitive, without a gap. If the server no longer has some of them, it throws `COMPACTED`. */
export class Watch<E> extends Subscription<E & { cursor: string }> {
  readonly #positions: Positions;

  /** It starts after a cursor, with a listing, or with the next change. */
  constructor(
    core: Core,
    request: Request<typeof WatchRequestSchema>,
    start: string | Listing<E> | undefined,
    limits: Limits,
    convert: (event: Event["event"]) => E | undefined,
  ) {
    let known = start !== undefined;
    const positions = start === undefined || typeof start === "function" ? {} : parseCursor(start);
    const resume = (): typeof request => ({ ...request, after: known ? { positions } : undefined });
    // A copy of the event would read a value that the codec has rejected.
    const withCursor = (event: E) => Object.assign(event as E & object, { cursor: formatCursor(positions) });
    super(`the watch of "${request.primitive?.name ?? ""}"`, limits, async function* (limits, endless) {
      if (typeof start === "function") {
        let first: Positions | undefined;
        for await (const chunk of start(limits)) {
          first ??= chunk.positions;
          yield STARTED;
          for (const event of chunk.events) yield withCursor(event);
        }
        Object.assign(positions, first);
      }
      for await (const [response] of core.stream(Group.method.watch, resume, limits, endless)) {
        const { cursor, partition, events, position } = response;
        if (cursor) {
          Object.assign(positions, cursor.positions);
          known = true;
          yield STARTED;
        }
        for (const event of events) {
          positions[partition] = event.position;
          const converted = convert(event.event);
          if (converted !== undefined) yield withCursor(converted);
        }
        if (position > 0n) positions[partition] = position;
      }
    });
    this.#positions = positions;
  }

  /** The position after the last delivered event. Pass it as `after` to resume. Empty during the initial entries. */
  get cursor(): string {
    return formatCursor(this.#positions);
  }
}
