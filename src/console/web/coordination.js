// Views of locks, semaphores and elections.

import { card, facts, note, table } from "./dom.js";
import { count, duration } from "./format.js";
import { short, value } from "./values.js";

/** @typedef {{requestId: string, sessionId: string, mode: string, metadata: string, waitedMs?: string}} Waiter */
/** @typedef {Waiter & {fence: string, leaseLeftMs?: string, heldMs?: string, permits: string}} Holder */
/** @typedef {{holders: Holder[], holdersOmitted?: number, queue: Waiter[], queueOmitted?: number, unavailableMs: string}} Lock */

/**
 * @param {Waiter} request
 * @returns {HTMLElement}
 */
function nameOf({ metadata, requestId }) {
  return value(metadata || requestId);
}

/**
 * @param {Waiter} request
 * @returns {string}
 */
function modeOf({ mode }) {
  return mode === "MODE_READ" ? "shared" : "exclusive";
}

/**
 * @param {string | undefined} milliseconds Old data lacks it.
 * @returns {string}
 */
function age(milliseconds) {
  return milliseconds === undefined ? "–" : duration(Number(milliseconds) / 1000);
}

/**
 * @param {number} omitted
 * @returns {HTMLElement | false}
 */
function more(omitted) {
  return omitted > 0 && note(`and ${count(omitted)} more`);
}

/** @type {import("./primitive.js").View} */
const lock = {
  hasTimers: true,
  async load({ read, kind }) {
    /** @type {Lock} */
    const { holders, holdersOmitted = 0, queue, queueOmitted = 0, unavailableMs } = await read(kind);
    const isLock = kind === "lock";
    const held = holders.map((holder) => [
      nameOf(holder),
      isLock ? modeOf(holder) : count(holder.permits),
      holder.fence,
      age(holder.heldMs),
      holder.leaseLeftMs === undefined ? "with its session" : duration(Number(holder.leaseLeftMs) / 1000),
      holder.sessionId,
    ]);
    const waiting = queue.map((waiter, at) => [
      at + 1,
      nameOf(waiter),
      isLock && modeOf(waiter),
      age(waiter.waitedMs),
      waiter.sessionId,
    ]);
    const session = "Session|number wide quiet";
    const columns = [
      "Holder|fill",
      isLock ? "Mode" : "Permits|number",
      "Fencing token|number",
      "Held for|number",
      "Expires|number",
      session,
    ];
    return [
      facts({
        Holders: count(holders.length + holdersOmitted),
        Waiters: count(queue.length + queueOmitted),
        "Lock delay": unavailableMs === "0" ? undefined : duration(Number(unavailableMs) / 1000),
      }),
      card("Holders", table(columns, held, "No holder."), more(holdersOmitted)),
      card(
        "Waiters",
        table(
          ["Place|number", "Waiter|fill", isLock ? "Mode" : "", "Waiting for|number", session],
          waiting,
          "No waiter.",
        ),
        more(queueOmitted),
      ),
    ];
  },
};

/** @type {Record<string, import("./primitive.js").View>} */
export const COORDINATION = {
  lock,
  semaphore: lock,
  election: {
    async load({ read }) {
      /** @type {{term?: {id: string, leader: string, queue: string[], queueOmitted?: number}}} */
      const { term } = await read("election");
      const rows = (term?.queue ?? []).map((candidate, at) => [at + 1, value(candidate)]);
      return [
        facts({ Leader: term?.leader ? short(term.leader) : "none", Term: term?.id ?? "0" }),
        card(
          "Waiting candidates",
          table(["Place|number", "Candidate|fill"], rows, "No candidate waits."),
          more(term?.queueOmitted ?? 0),
        ),
      ];
    },
  },
};
