// How the deliveries of a queue or consumer end: the totals, and the rates while the page is open.

import { h } from "./dom.js";
import { count, rough } from "./format.js";

/** @typedef {Record<keyof typeof TITLES, string>} Outcomes */

const TITLES = { succeeded: "Succeeded", failed: "Failed", timedOut: "Timed out", expired: "Expired", dead: "Died" };

/** A rate is the average over at most this time. */
const WINDOW_MS = 60_000;

/** @type {Map<string, {at: number, outcomes: Outcomes | undefined}[]>} */
const samples = new Map();

/**
 * Remembers a sample, and describes each outcome by its total and its rate.
 * @param {string} key Identifies the queue or consumer.
 * @param {Outcomes | undefined} outcomes
 * @returns {{title: string, content: import("./dom.js").Content}[]}
 */
export function outcomesOf(key, outcomes) {
  const at = performance.now();
  for (const [other, list] of samples) if (list.every((it) => at - it.at > WINDOW_MS)) samples.delete(other);
  const recent = (samples.get(key) ?? []).filter((it) => at - it.at <= WINDOW_MS);
  samples.set(key, [...recent, { at, outcomes }]);
  const first = recent.find((it) => at - it.at >= 1000);
  return /** @type {(keyof Outcomes)[]} */ (Object.keys(TITLES)).map((name) => {
    const total = Number(outcomes?.[name] ?? 0);
    // A total falls if the queue was deleted.
    const rate = first ? Math.max(total - Number(first.outcomes?.[name] ?? 0), 0) / ((at - first.at) / 1000) : 0;
    const tone = name !== "succeeded" && "tone warning";
    const content = [count(total), rate > 0 && h("small", { class: tone }, ` ${rough(rate)}/s`)];
    return { title: TITLES[name], content };
  });
}
