// Finds a node that responds while the current one is silent. A lost host closes no connection.

import type { Connection } from "./connection.js";
import type { Endpoint } from "./settings.js";
import { Linked, now, pause, type Pending } from "./waiting.js";

/** The time without a response after which an attempt ends, unless an earlier one has had none. */
export const STALL_MS = 3000;
/** How long a batch gets no result before the client asks for a sign of life. Also the time between two other nodes. */
export const SILENCE_MS = 250;
/** How long a node has for that sign before the client asks other nodes. */
const SIGN_MS = 500;
/** The most connections to other nodes for one silence. */
const CANDIDATES_MAX = 4;
/** The pause between two searches among other nodes, before its jitter. */
const PAUSE_MS = { first: 8000, max: 64_000 };
/** This long without a search, after the end of a pause, resets the backoff. */
const QUIET_MS = 60_000;

/** Spaces the searches of a client, because their connections add to the load of a node that is only slow. */
export class Backoff {
  #pauseMs = 0;
  #until = -Infinity;

  /** Returns whether a search can start. If so, it starts the next pause. */
  admit(time: number): boolean {
    if (time < this.#until) return false;
    this.#pauseMs = time > this.#until + QUIET_MS ? PAUSE_MS.first : Math.min(2 * this.#pauseMs, PAUSE_MS.max);
    this.#until = time + this.#pauseMs * (0.5 + Math.random() / 2);
    return true;
  }
}

export interface Silence {
  connection: Connection;
  /** Whether calls still wait, and none has got a result. */
  lasts: () => boolean;
  endpoints: Endpoint[];
  searches: Backoff;
  closed: AbortSignal;
  current: () => Connection | undefined;
  connect: (endpoint: Endpoint) => Connection;
  /** Involves no replica, so a node that is only busy responds. */
  describe: (connection: Connection) => Pending<unknown>;
}

/** The endpoints after that of a connection. The only one can be a Service, which has other nodes. */
function candidates({ endpoints, connection }: Silence): Endpoint[] {
  if (endpoints.length === 1) return Array.from({ length: CANDIDATES_MAX }, () => endpoints).flat();
  const index = endpoints.findIndex(({ target }) => target === connection.target);
  return [...endpoints.slice(index + 1), ...endpoints.slice(0, Math.max(index, 0))].slice(0, CANDIDATES_MAX);
}

/** Returns a connection whose node responds before the silent one. */
export async function replacement(silence: Silence): Promise<Connection | undefined> {
  const sign = silence.describe(silence.connection);
  const decided = new Linked(silence.closed);
  const decide = (): void => decided.abort();
  const asked: Connection[] = [];
  let chosen: Connection | undefined;
  const choose = (other: Connection): void => {
    if (!decided.signal.aborted) chosen = other;
    decide();
  };
  sign.result.then(decide, decide);
  let untried: Endpoint[] | undefined;
  try {
    await pause(SIGN_MS, decided.signal);
    for (let ms = SIGN_MS; ms < STALL_MS && !decided.signal.aborted && silence.lasts(); ms += SILENCE_MS) {
      const current = silence.current();
      if (current && current !== silence.connection) return current;
      untried ??= silence.searches.admit(now()) ? candidates(silence) : [];
      const endpoint = untried.shift();
      if (endpoint) {
        const other = silence.connect(endpoint);
        asked.push(other);
        silence.describe(other).result.then(
          () => choose(other),
          () => other.close(),
        );
      }
      await pause(SILENCE_MS, decided.signal);
    }
    return chosen;
  } finally {
    decide();
    decided.unlink();
    sign.cancel?.(false);
    for (const other of asked) if (other !== chosen) other.close();
  }
}
