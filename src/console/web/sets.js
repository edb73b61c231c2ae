// Where the partitions of a group live, if they share node sets.

import { badge, card, h, note, table } from "./dom.js";
import { count, counted, size } from "./format.js";

/**
 * @typedef {object} Placement
 * @property {number} id
 * @property {number} set
 * @property {number} [movingTo]
 * @property {number} [movedMembers]
 * @property {string} [message]
 * @property {boolean} [stuck]
 * @property {number} stateBytes
 * @property {number} diskBytes
 * @property {number} requestsPerSecond
 */

/** @typedef {{desired: number, current: number, moving: number, message?: string, partitions: Placement[]}} Sets */

/**
 * @param {Placement} placement
 * @param {number} replicas
 * @returns {import("./dom.js").Content}
 */
function move({ movingTo, movedMembers = 0, message, stuck }, replicas) {
  if (movingTo === undefined) return "";
  const progress = badge(stuck ? "warning" : "changing", `${stuck ? "Stuck" : "Moving"} to node set ${movingTo}`);
  return [progress, h("span", { class: "quiet" }, ` ${movedMembers} of ${replicas} members; ${message ?? ""}`)];
}

/**
 * @param {Sets} sets
 * @param {number} replicas
 * @returns {HTMLElement}
 */
export function setTable({ desired, current, moving, message, partitions }, replicas) {
  const rows = partitions
    .toSorted((a, b) => a.set - b.set || a.id - b.id)
    .map((it) => [
      it.set,
      it.id,
      size(it.stateBytes),
      size(it.diskBytes),
      count(it.requestsPerSecond),
      move(it, replicas),
    ]);
  const state = `${counted(current, "node set")} in use, ${count(desired)} desired`;
  return card(
    "Node sets",
    note(moving > 0 ? `${state}; ${counted(moving, "partition")} to move` : state),
    message && note(message),
    table(["Node set", "Partition", "State", "On disk", "Requests per second", "Move"], rows, "No partitions."),
  );
}
