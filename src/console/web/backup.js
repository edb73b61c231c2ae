// The backup window: the times to which a group can be restored.

import { badge, card, h, note, svg } from "./dom.js";
import { ago, duration, moment } from "./format.js";

/**
 * All times are in RFC 3339.
 * @typedef {object} Backup
 * @property {string} [restorableFrom]
 * @property {string} [restorableUntil]
 * @property {string} [lastBase]
 * @property {{from: string, until: string}[]} [gaps]
 * @property {{time: string, succeeded: boolean, message?: string}} [lastVerification]
 */

/**
 * A bar from the start of the window until now.
 * @param {string} from
 * @param {string} until
 * @param {{from: string, until: string}[]} gaps
 * @returns {SVGElement}
 */
function bar(from, until, gaps) {
  const start = Date.parse(from);
  const length = Math.max(Date.now(), Date.parse(until), start + 1) - start;
  /** @type {(name: string, from: string, until: string) => SVGElement} */
  const part = (name, from, until) => {
    const [x, end] = [(100 * (Date.parse(from) - start)) / length, (100 * (Date.parse(until) - start)) / length];
    return svg("rect", { class: name, x: x.toFixed(1), width: Math.max(0.5, end - x).toFixed(1), height: 1 });
  };
  const attributes = { class: "window", viewBox: "0 0 100 1", preserveAspectRatio: "none", "aria-hidden": "true" };
  return svg("svg", attributes, part("covered", from, until), ...gaps.map((gap) => part("gap", gap.from, gap.until)));
}

/**
 * @param {string} label
 * @param {import("./dom.js").Content[]} content
 * @returns {HTMLElement[]}
 */
function line(label, ...content) {
  return [h("dt", {}, label), h("dd", {}, ...content)];
}

/**
 * @param {import("./group.js").Status} status
 * @returns {HTMLElement}
 */
export function backup({ backup, restoredFrom }) {
  const origin = restoredFrom?.time && note(`This group was restored from the state of ${moment(restoredFrom.time)}.`);
  const {
    restorableFrom: from,
    restorableUntil: until,
    lastBase,
    gaps = [],
    lastVerification: verified,
  } = backup ?? {};
  if (!from || !until) {
    const text = backup
      ? "No time can be restored yet."
      : "No backup. Set spec.backup to restore this group to any second.";
    return card("Backup", h("p", { class: "empty" }, text), origin);
  }
  const span = duration(Math.max(1, (Date.parse(until) - Date.parse(from)) / 1000));
  return card(
    "Backup",
    bar(from, until, gaps),
    h("p", { class: "spread quiet" }, h("span", {}, `window of ${span}`), h("span", {}, "now")),
    h(
      "dl",
      { class: "lines" },
      line("Restorable from", moment(from)),
      line("Restorable until", moment(until), h("small", {}, ago(until))),
      gaps.map((gap) => line("Gap", moment(gap.from), h("small", {}, `until ${moment(gap.until)}`))),
      lastBase && line("Last base", ago(lastBase)),
      line(
        "Verification",
        verified
          ? badge(verified.succeeded ? "ready" : "warning", verified.succeeded ? "Succeeded" : "Failed")
          : "never",
        verified && h("small", {}, [ago(verified.time), verified.message].filter(Boolean).join(": ")),
      ),
    ),
    origin,
  );
}
