// The list of groups.

import { get } from "./api.js";
import { badge, facts, h, table } from "./dom.js";
import { count } from "./format.js";
import { addressOf, field, Pager, Region } from "./page.js";

/** @typedef {"unavailable" | "warning" | "changing" | "ready"} Health */
/** @typedef {{health: Health, condition: string, reason: string}} Problem */

/**
 * @typedef {object} Summary
 * @property {string} namespace
 * @property {string} name
 * @property {string} protocol
 * @property {number} partitions
 * @property {number} replicas
 * @property {Health} health
 * @property {Problem[]} problems The most severe one is first.
 * @property {number} readyPartitions
 * @property {number} members
 * @property {number} readyMembers
 */

/** @typedef {{groups: Summary[], total: number, pageSize: number, counts: Partial<Record<Health, number>>}} Groups */

export const HEALTH = { unavailable: "Unavailable", warning: "Needs attention", changing: "Changing", ready: "Ready" };

/**
 * @param {Summary} group
 * @returns {import("./dom.js").Content[]}
 */
function row(group) {
  const href = addressOf({ namespace: group.namespace, group: group.name });
  return [
    h("a", { href }, h("span", { class: "quiet" }, `${group.namespace}/`), h("strong", {}, group.name)),
    badge(group.health, HEALTH[group.health]),
    group.problems[0]?.reason,
    `${count(group.readyPartitions)} / ${count(group.partitions)}`,
    `${count(group.readyMembers)} / ${count(group.members)}`,
    group.protocol,
  ];
}

/**
 * @param {import("./page.js").Page} page
 * @returns {HTMLElement[]}
 */
export function groupsPage(page) {
  const pager = new Pager(() => region.reload());
  // A viewer can have the permission for one group, but not for the list.
  const direct = h("a", { hidden: true });
  /** @type {(signal: AbortSignal) => Promise<import("./dom.js").Content>} */
  const load = async (signal) => {
    const { namespace = "", filter = "" } = page.query;
    direct.hidden = !namespace || !filter;
    direct.href = addressOf({ namespace, group: filter });
    direct.textContent = `Open ${namespace}/${filter}`;
    const offset = Number(pager.start ?? 0);
    /** @type {Groups} */
    const { groups, total, pageSize, counts } = await get("groups", { namespace, filter, offset }, signal);
    const healths = /** @type {Health[]} */ (Object.keys(HEALTH)).reverse();
    /** @type {(health: Health) => [string, HTMLElement]} */
    const figure = (it) => [
      HEALTH[it],
      h("span", { class: counts[it] ? `tone ${it}` : "quiet" }, count(counts[it] ?? 0)),
    ];
    const columns = ["Group", "State", "Reason|wide", "Partitions|number wide", "Replicas|number", "Protocol|wide"];
    const whenEmpty =
      namespace || filter ? "No group matches." : "No groups yet. Create a PartitionGroup to see it here.";
    return [
      facts(Object.fromEntries(healths.map(figure))),
      h(
        "div",
        { class: "card" },
        table(columns, groups.map(row), whenEmpty),
        pager.buttons(offset + pageSize < total ? String(offset + pageSize) : undefined),
      ),
    ];
  };
  const region = new Region(page, load, () => 3000);
  const changed = () => {
    pager.reset();
    region.reload();
  };
  const search = h(
    "div",
    { class: "search", role: "search" },
    field(page, "filter", "Name", changed),
    field(page, "namespace", "Namespace", changed, { placeholder: "all" }),
    direct,
  );
  return [h("div", { class: "title" }, h("h1", {}, "Groups"), search), region.element];
}
