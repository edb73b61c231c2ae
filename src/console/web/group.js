// The overview of a group.

import { get } from "./api.js";
import { backup } from "./backup.js";
import { Charts } from "./charts.js";
import { conditionTable, remedies } from "./conditions.js";
import { badge, facts, h, update } from "./dom.js";
import { count, counted, size } from "./format.js";
import { HEALTH } from "./groups.js";
import { Region } from "./page.js";
import { Partitions } from "./partitions.js";
import { setTable } from "./sets.js";

/**
 * The status of a PartitionGroup.
 * @typedef {object} Status
 * @property {import("./conditions.js").Condition[]} [conditions]
 * @property {import("./partitions.js").Partition[]} [partitions]
 * @property {import("./backup.js").Backup} [backup]
 * @property {{time?: string}} [restoredFrom]
 * @property {string} [faultTolerance]
 * @property {string} [version]
 */

/**
 * @typedef {object} Group
 * @property {import("./groups.js").Summary} summary
 * @property {Status | null} status
 * @property {import("./sets.js").Sets | null} sets
 */

/**
 * @param {import("./page.js").Page} page
 * @param {import("./page.js").GroupName} name
 * @returns {HTMLElement[]}
 */
export function groupPage(page, name) {
  /** @type {Group | undefined} */
  let group;
  /** @type {import("./charts.js").Metrics | undefined} */
  let metrics;
  const title = h("div", { class: "title" }, h("h1", {}, name.group));
  const partitions = new Partitions(() => region.show(render()));
  const charts = new Charts(() => region.show(render()));

  /** @returns {import("./dom.js").Content} */
  const render = () => {
    if (!group) return [];
    const { summary } = group;
    const status = group.status ?? {};
    const sizes = Object.values(metrics?.sizes ?? {});
    const shape = `${counted(summary.partitions, "partition")}, ${counted(summary.replicas, "replica")} each`;
    update(
      title,
      h("h1", {}, name.group, badge(summary.health, HEALTH[summary.health])),
      h("p", { class: "quiet" }, [summary.protocol, shape, status.version].filter(Boolean).join(" · ")),
    );
    return [
      remedies(summary.problems, status.conditions ?? []),
      facts({
        "Partitions that serve": `${count(summary.readyPartitions)} / ${count(summary.partitions)}`,
        "Ready replicas": `${count(summary.readyMembers)} / ${count(summary.members)}`,
        "Requests per second": Charts.latest(metrics, "requests"),
        "Stored state": sizes.length > 0 ? size(sizes.reduce((sum, { bytes }) => sum + bytes, 0)) : "–",
      }),
      partitions.render(status.partitions ?? [], metrics?.sizes ?? {}, status.faultTolerance),
      group.sets && setTable(group.sets, summary.replicas),
      charts.render(metrics),
      h("div", { class: "columns" }, conditionTable(summary.problems, status.conditions ?? []), backup(status)),
    ];
  };

  /** @type {(signal: AbortSignal) => Promise<import("./dom.js").Content>} */
  const load = async (signal) => {
    /** @type {[Promise<Group>, Promise<import("./charts.js").Metrics>]} */
    const both = [get("group", name, signal), get("metrics", name, signal)];
    [group, metrics] = await Promise.all(both);
    return render();
  };
  const region = new Region(page, load, () => (metrics?.points.length === 0 ? 1200 : 2500));
  partitions.listen(region.element);
  charts.listen(region.element);
  return [title, region.element];
}
