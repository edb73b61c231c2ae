// The picture of the partitions of a group, with their replicas, leaders and lag.

import { badge, card, h, note } from "./dom.js";
import { count, size, words } from "./format.js";

/** @typedef {{node: string, role: string, ready: boolean, lag?: number, message?: string}} Member */
/** @typedef {{id: number, phase: string, term?: number, members?: Member[]}} Partition */
/** @typedef {Record<string, {bytes: number, shared: number, limit: number}>} Sizes */

/** With more partitions, each has a small tile, and only the selected one has details. */
const DETAILED_MAX = 6;

const BY_NAME = new Intl.Collator("en", { numeric: true });

const MARKS = { leader: "leader", follower: "follower", behind: "behind, unfit or not voting", down: "not running" };

/**
 * @param {Member} member
 * @returns {keyof MARKS}
 */
function markOf({ role, ready }) {
  if (role === "Leader" && ready) return "leader";
  if (role === "Unknown") return "down";
  return ready ? "follower" : "behind";
}

/**
 * @param {Member[]} members
 * @returns {Member[]} By node, so that a node has the same place in each partition.
 */
function sorted(members) {
  return members.toSorted((a, b) => BY_NAME.compare(a.node, b.node));
}

/**
 * @param {string} name
 * @returns {HTMLElement}
 */
function mark(name) {
  return h("i", { class: `mark ${name}` });
}

/**
 * @param {Partition} partition
 * @returns {import("./groups.js").Health}
 */
function healthOf({ phase, members = [] }) {
  if (phase === "QuorumLost") return "unavailable";
  if (phase !== "Serving") return "changing";
  // The members of a full partition are ready, and have a warning.
  return members.every((member) => member.ready && !member.message) ? "ready" : "warning";
}

/**
 * @param {Member} member
 * @returns {HTMLElement}
 */
function memberRow(member) {
  const role = member.role === "Unknown" ? "down" : member.role.toLowerCase();
  return h(
    "li",
    {},
    mark(markOf(member)),
    h("span", { class: "node" }, member.node),
    h(
      "span",
      { class: "quiet" },
      role,
      member.role === "Follower" || member.lag ? `, lag ${count(member.lag ?? 0)}` : "",
    ),
    member.message && h("small", {}, member.message),
  );
}

/**
 * @param {Partition} partition
 * @param {Sizes} sizes
 * @returns {HTMLElement}
 */
function details(partition, sizes) {
  const [health, state] = [healthOf(partition), sizes[partition.id]];
  const meter = state && { value: state.shared, max: state.limit, low: 0.7 * state.limit, high: 0.85 * state.limit };
  const own = state && state.shared > state.bytes ? `${size(state.bytes)}, with its node set ` : "";
  return h(
    "div",
    { class: `partition ${health}` },
    h("h3", {}, `Partition ${partition.id}`, badge(health, words(partition.phase))),
    h("ul", {}, sorted(partition.members ?? []).map(memberRow)),
    meter && h("meter", { ...meter, optimum: 0, "aria-label": "State against its limit" }),
    h(
      "p",
      { class: "spread quiet" },
      h("span", {}, state && `${own}${size(state.shared)} of ${size(state.limit)}`),
      h("span", {}, partition.term ? `term ${count(partition.term)}` : ""),
    ),
  );
}

export class Partitions {
  /** @type {number | undefined} */
  #selected;
  #changed;

  /** @param {() => void} changed */
  constructor(changed) {
    this.#changed = changed;
  }

  /**
   * Lets the arrow keys move between the tiles. All tiles together are one stop for the tab key.
   * @param {HTMLElement} container
   * @returns {void}
   */
  listen(container) {
    container.addEventListener("keydown", (event) => {
      const tiles = [...container.querySelectorAll("button")].filter((it) => it.classList.contains("tile"));
      const at = tiles.findIndex((tile) => tile === event.target);
      if (at < 0) return;
      const row = tiles.filter((tile) => tile.offsetTop === tiles[0]?.offsetTop).length;
      /** @type {Record<string, number>} */
      const steps = {
        ArrowLeft: -1,
        ArrowRight: 1,
        ArrowUp: -row,
        ArrowDown: row,
        Home: -at,
        End: tiles.length - 1 - at,
      };
      const next = tiles[at + (steps[event.key] ?? NaN)];
      if (!next) return;
      event.preventDefault();
      next.focus();
      next.click();
    });
  }

  /**
   * @param {Partition[]} partitions
   * @param {Sizes} sizes
   * @param {string | undefined} faultTolerance
   * @returns {HTMLElement}
   */
  render(partitions, sizes, faultTolerance) {
    const selected =
      partitions.find(({ id }) => id === this.#selected) ??
      partitions.find((partition) => healthOf(partition) === "unavailable") ??
      partitions.find((partition) => healthOf(partition) !== "ready") ??
      partitions[0];
    if (!selected) return card("Partitions", h("p", { class: "empty" }, "The partitions have no status yet."));
    const tolerance = faultTolerance && note(`Fault tolerance: ${faultTolerance}`);
    if (partitions.length <= DETAILED_MAX) {
      const all = partitions.map((partition) => details(partition, sizes));
      return card("Partitions", h("div", { class: "partitions" }, all), tolerance);
    }
    const tiles = partitions.map((partition) => this.#tile(partition, partition === selected));
    const legend = Object.entries(MARKS).map(([name, label]) => h("span", {}, mark(name), label));
    return card(
      "Partitions",
      h("div", { class: "many" }, h("div", { class: "tiles" }, tiles), details(selected, sizes)),
      h("p", { class: "legend" }, legend),
      tolerance,
    );
  }

  /**
   * @param {Partition} partition
   * @param {boolean} isSelected
   * @returns {HTMLElement}
   */
  #tile(partition, isSelected) {
    const { id, phase, members = [] } = partition;
    const ready = members.filter((member) => member.ready).length;
    const attributes = {
      type: "button",
      class: `tile ${healthOf(partition)}`,
      tabindex: isSelected ? 0 : -1,
      "aria-pressed": String(isSelected),
      "aria-label": `Partition ${id}: ${words(phase)}, ${ready} of ${members.length} replicas ready`,
      onclick: () => {
        this.#selected = id;
        this.#changed();
      },
    };
    return h("button", attributes, id, h("span", {}, sorted(members).map(markOf).map(mark)));
  }
}
