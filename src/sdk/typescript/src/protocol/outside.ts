// The choice between the nodes that the controller names and those in SYNOD_ADDRESSES.

import { messageOf, SynodError } from "../errors.js";
import { Core, type Observers } from "./core.js";
import { safeLogger } from "./logging.js";
import type { Limits } from "./options.js";
import { type Settings, throughListed } from "./settings.js";
import { Linked, pause, throwIfAborted } from "./waiting.js";

/** For this time, a client tries only the nodes that the controller names. */
const HEAD_START_MS = 250;

async function connected(settings: Settings, observers: Observers, limits: Limits): Promise<Core> {
  const core = new Core(settings, observers);
  try {
    await core.connect(limits);
    return core;
  } catch (error) {
    await core.close();
    throw error;
  }
}

function isOutage(error: unknown): boolean {
  return error instanceof SynodError && (error.code === "UNAVAILABLE" || error.code === "TIMEOUT");
}

/** Uses the nodes that respond first. The variable can be meant for another group, so it must neither delay nor fail the client. */
export async function connectEither(settings: Settings, observers: Observers, limits: Limits): Promise<Core> {
  if (settings.listed === undefined) return connected(settings, observers, limits);
  const race = new Linked(limits.signal);
  const attempt = async (through: Settings): Promise<Core> => {
    throwIfAborted(race.signal);
    const core = await connected(through, observers, { ...limits, signal: race.signal });
    race.abort();
    return core;
  };
  const [first, second] = await Promise.allSettled([
    attempt(settings).catch((error: unknown) => {
      if (!isOutage(error)) race.abort();
      throw error;
    }),
    pause(HEAD_START_MS, race.signal).then(() => attempt(throughListed(settings))),
  ]);
  race.unlink();
  if (first.status === "fulfilled") {
    if (second.status === "fulfilled") await second.value.close();
    return first.value;
  }
  if (second.status === "fulfilled") return second.value;
  if (isOutage(first.reason))
    safeLogger(observers.logger).warn(`cannot use SYNOD_ADDRESSES: ${messageOf(second.reason)}`);
  throw first.reason;
}
