// What queues and consumers both show of a message: its state, times, deliveries and failure.

import { ApiError } from "./api.js";
import { badge, h } from "./dom.js";
import { count, duration, moment, words } from "./format.js";
import { opener, short, whole } from "./values.js";

/** @typedef {import("./dom.js").Content} Content */
/** @typedef {{timeMs: string, cause: string}} Failure */

/** @type {Record<string, string>} */
const TONES = { ready: "ready", running: "changing", retrying: "warning", dead: "unavailable" };

/**
 * @param {{state: string}} message
 * @returns {string} As the command line spells it.
 */
export function stateOf({ state }) {
  return words(state.replace("MESSAGE_STATE_", ""));
}

/**
 * @param {{state: string}} message
 * @returns {HTMLElement}
 */
export function badgeOf(message) {
  return badge(TONES[stateOf(message)] ?? "plain", stateOf(message));
}

/**
 * @param {string | undefined} milliseconds
 * @returns {string}
 */
export function span(milliseconds) {
  return milliseconds === undefined ? "–" : duration(Number(milliseconds) / 1000);
}

/**
 * @param {number} deliveries
 * @param {number} [excused]
 * @returns {import("./dom.js").Item[]}
 */
export function deliveriesOf(deliveries, excused = 0) {
  return [count(deliveries), excused > 0 && h("small", {}, `${count(excused)} excused`)];
}

/**
 * @param {{worker: string}} message
 * @returns {Content}
 */
export function workerOf({ worker }) {
  return worker ? h("span", { title: worker }, short(worker)) : "–";
}

/**
 * @param {string | undefined} text
 * @returns {Content} Its start, which opens the rest.
 */
export function errorOf(text) {
  return text ? opener(text, "Last error", () => whole(text)) : "–";
}

/**
 * @param {Failure | undefined} failure Old data lacks it.
 * @returns {Content}
 */
export function causeOf(failure) {
  return failure ? [words(failure.cause.replace("CAUSE_", "")), h("small", {}, moment(Number(failure.timeMs)))] : "–";
}

/**
 * Explains why one part of a page is missing, so that the others stay. Throws errors that concern the whole page.
 * @param {unknown} error
 * @returns {HTMLElement}
 */
export function explained(error) {
  if (!(error instanceof ApiError)) throw error;
  if (["INVALID", "NOT_FOUND"].includes(error.code)) return h("p", { class: "problem" }, error.message);
  throw error;
}
