// The conditions of a group, and what to do about each problem.

import { badge, card, h, table } from "./dom.js";
import { ago } from "./format.js";

/** @typedef {{type: string, status: string, reason: string, message: string, lastTransitionTime: string}} Condition */
/** @typedef {import("./groups.js").Problem} Problem */

const WAIT =
  "This usually ends by itself. If it lasts for minutes, check the logs of the replicas that the message names.";
const SPACE = "Delete data, or give the replicas enough memory and raise spec.limits.stateBytes.";
const STORAGE = "Delete data, or raise spec.storage.size or the limit that the message names.";

/**
 * By reason, or by condition and reason. docs/troubleshooting.md has the details.
 * @type {Record<string, string>}
 */
const REMEDIES = {
  Above70Percent: SPACE,
  Above85Percent: SPACE,
  BackupFound:
    "To bring the data back, set spec.backup.restoreIfExists. To start without it, set spec.backup.skipRestore to the ID in the message.",
  BackupUnreadable:
    "Check the destination in spec.backup, its credentials and its key. The group then starts by itself.",
  CannotWrite: "Fix the cause in the message, such as a missing permission or a quota. The operator retries by itself.",
  CertificateRejected: "Correct the Secret in spec.security.tls.secretName as the message says.",
  Full: `Writes that add data are rejected. ${SPACE}`,
  InvalidSpec: "Correct the fields that the message lists. Until then, the group runs with its last valid spec.",
  MajorityLost:
    "Bring the original data back if you can. Otherwise, recover from the survivor in the message, which can lose acknowledged writes. Delete no volume before that.",
  EarlierBackup: "If the group should have the earlier data, stop its clients, and restore the backup in the message.",
  Forked:
    "Stop the other group, and discard its branch with synod backup discard. Until then, a restore must name one.",
  LaterWrites: "If the group should have these writes, stop its clients, and restore the backup in the message.",
  Behind: "Check the store and the network to it, or write less. The latest writes are not in the backup yet.",
  MembersFailed:
    "Fix the cause in the message, such as a full disk. Replace a volume only while a majority of its partition is ready.",
  NoQuorum:
    "Find out why the replicas in the message do not run, and start them again. The partitions then recover by themselves. Do not delete their data.",
  NotApplied: "Fix the cause in the message, or revert the change of the spec.",
  PodsBlocked: "Fix the cause that Kubernetes reports, such as a quota, a missing image or a failed Kubernetes node.",
  RestoreFailed: "Check the store in spec.bootstrap.fromBackup or spec.backup, its credentials and its key.",
  SharedNode: "When another Kubernetes node has capacity, delete the pod that the message names.",
  SnapshotsFailed: "Increase spec.storage.size, or free disk space on the volume.",
  Starting: "The backup continues by itself when each partition has a leader and has uploaded its first base.",
  StatesDiffer:
    "Find out which of the two members has the right data. Save a copy of the other one's volume, and replace it.",
  TooFewSets: "Set spec.sets to the number in the message. Until then, the partitions stay where they are.",
  UploadFailed:
    "Check the destination in spec.backup, its credentials and its key. New writes are not in the backup yet.",
  VerificationFailed: "Do not rely on this backup. Fix the cause in the message, create a new backup, and verify it.",
  VersionTooOld: "Upgrade the group to 0.1.3 first, or restart all its pods at once. The message has the steps.",
  VolumesKept:
    "To bring the data back, create the group again with the values in the message. To start empty, use another name.",
  VolumesDeleted: "Keep the pod until the data is safe, and follow the message.",
  VolumesNotMoved: "Replace the members one at a time, as the message says.",
  VolumesNotExpanded: "Set spec.storage.size back to the current size, or fix the cause in the message.",
  MembersMissing:
    "If the message names a disk, a volume or the network, follow it. After a restart, this ends by itself.",
  NoLeader: "Calls to these partitions fail. If that lasts, check the network between the replicas, and their disks.",
  "StoragePressure/Above70Percent": STORAGE,
  "StoragePressure/Above85Percent": STORAGE,
  "StoragePressure/Full": `Writes that add data can be rejected. ${STORAGE}`,
};

/**
 * @param {Problem} problem
 * @returns {string} Its key in `REMEDIES`.
 */
function keyOf({ condition, reason }) {
  return `${condition}/${reason}` in REMEDIES ? `${condition}/${reason}` : reason;
}

/**
 * One notice for each cause.
 * @param {Problem[]} problems
 * @param {Condition[]} conditions
 * @returns {HTMLElement}
 */
export function remedies(problems, conditions) {
  const distinct = problems.filter((problem, at) => problems.findIndex((it) => keyOf(it) === keyOf(problem)) === at);
  const notices = distinct.map((problem) => {
    const { health, condition, reason } = problem;
    const { message = "" } = conditions.find(({ type }) => type === condition) ?? {};
    const remedy =
      REMEDIES[keyOf(problem)] ?? (health === "changing" ? WAIT : "Follow the instructions in the message.");
    return h(
      "section",
      { class: `notice ${health}`, "aria-label": reason },
      h("h2", {}, condition === "BackedUp" && "Backup: ", reason),
      h("p", {}, h("strong", {}, "What to do: "), remedy),
      h("p", { class: "message" }, message),
    );
  });
  return h("div", { class: "stack", hidden: notices.length === 0 }, notices);
}

/**
 * @param {Problem[]} problems
 * @param {Condition[]} conditions
 * @returns {HTMLElement}
 */
export function conditionTable(problems, conditions) {
  const rows = conditions.map(({ type, status, reason, message, lastTransitionTime }) => {
    const problem = problems.find(({ condition }) => condition === type);
    const isExplained = problem !== undefined || reason === "Reconciled";
    return [
      [type, !isExplained && h("small", {}, message)],
      badge(problem?.health ?? "plain", status),
      reason,
      Date.parse(lastTransitionTime) > 0 && ago(lastTransitionTime),
    ];
  });
  const columns = ["Condition", "Status", "Reason", "Changed|wide nowrap"];
  const shown = rows.some((row) => row.at(-1)) ? columns.length : columns.length - 1;
  const cells = rows.map((row) => row.slice(0, shown));
  return card("Conditions", table(columns.slice(0, shown), cells, "The operator has not seen this group yet."));
}
