// Watches, and the cursors that resume them.

import { Group, type WatchRequestSchema } from "../gen/synod/group/v1/group_pb.js";
import type { Event } from "../gen/synod/primitive/v1/command_pb.js";
import type { CallOptions, Core, Request } from "./core.js";
import { invalid } from "./messages.js";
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

/** The changes of a primitive, without a gap. If the server no longer has some of them, it throws `COMPACTED`. */
export class Watch<E> extends Subscription<E & { cursor: string }> {
  readonly #positions: Positions;

  constructor(
    core: Core,
    request: Request<typeof WatchRequestSchema>,
    options: WatchOptions,
    convert: (event: Event["event"]) => E | undefined,
  ) {
    let known = options.after !== undefined;
    const positions = options.after === undefined ? {} : parseCursor(options.after);
    const resume = (): typeof request => ({ ...request, after: known ? { positions } : undefined });
    super(async function* (options) {
      for await (const [{ cursor, partition, events, position }] of core.stream(
        Group.method.watch,
        resume,
        options,
        true,
      )) {
        if (cursor) {
          Object.assign(positions, cursor.positions);
          known = true;
          yield STARTED;
        }
        for (const event of events) {
          positions[partition] = event.position;
          const converted = convert(event.event);
          if (converted !== undefined) yield { ...converted, cursor: formatCursor(positions) };
        }
        if (position > 0n) positions[partition] = position;
      }
    }, options);
    this.#positions = positions;
  }

  /** The position after the last delivered event. Pass it as `after` to resume. */
  get cursor(): string {
    return formatCursor(this.#positions);
  }
}
