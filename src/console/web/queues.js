// The view of a queue: its messages in each state. Reading them delivers nothing.

import { causeOf, deliveriesOf, errorOf, explained, span, workerOf } from "./deliveries.js";
import { card, facts, h, note, table } from "./dom.js";
import { count, size } from "./format.js";
import { jobContent } from "./job.js";
import { outcomesOf } from "./outcomes.js";
import { withTtls } from "./ttls.js";
import { short, value } from "./values.js";

/** @typedef {import("./dom.js").Content} Content */
/** @typedef {import("./job.js").Job} Job */
/** @typedef {import("./primitive.js").Reader} Reader */
/** @typedef {{oldestReadyAgeMs?: string, outcomes?: import("./outcomes.js").Outcomes, paused: boolean}} Activity */
/** @typedef {Record<"ready" | "delayed" | "received" | "retrying" | "dead" | "waiting" | "suspects", string> & Activity} Lengths */

/**
 * @typedef {object} State
 * @property {string} title
 * @property {(lengths: Lengths) => number} length
 * @property {import("./api.js").Query} query
 * @property {Record<string, (job: Job) => Content>} columns In addition to those of all states.
 * @property {boolean} [hasFailed]
 * @property {(lengths: Lengths) => string | false} [remark]
 */

/** @type {State[]} */
const STATES = [
  {
    title: "Ready",
    length: (it) => Number(it.ready),
    query: {},
    columns: { "Size|number wide": (it) => size(it.value.size), "Priority|number": (it) => it.priority },
    remark: (it) =>
      it.suspects === "0"
        ? !it.paused && it.received === "0" && it.waiting === "0" && "No worker takes messages at the moment."
        : `${count(it.suspects)} of these have timed out together with others, and are delivered separately.`,
  },
  {
    title: "Delayed",
    length: (it) => Number(it.delayed) - Number(it.retrying),
    query: { state: "delayed" },
    columns: { "Ready in|number": (it) => span(it.dueInMs) },
  },
  {
    title: "Running",
    length: (it) => Number(it.received),
    query: { state: "running" },
    columns: { "Times out in|number": (it) => span(it.dueInMs), Worker: workerOf },
  },
  {
    title: "Retrying",
    length: (it) => Number(it.retrying),
    query: { state: "retrying" },
    columns: { "Ready in|number": (it) => span(it.dueInMs), "Last worker|clipped wide": workerOf },
    hasFailed: true,
  },
  {
    title: "Dead letters",
    length: (it) => Number(it.dead),
    query: { dead: 1 },
    columns: { "Redrive ID|number": (it) => it.deadLetterId, "Failure|nowrap": (it) => causeOf(it.failure) },
    hasFailed: true,
  },
];

/**
 * @param {Reader} reader
 * @param {Job} job
 * @returns {Content}
 */
function nameOf({ link }, job) {
  const id = job.record?.id;
  return id ? [short(job.value), h("a", { href: link({ search: id }) }, short(id))] : value(job.value);
}

/**
 * @param {Reader} reader
 * @param {State} state
 * @returns {Promise<Content>}
 */
async function listing(reader, state) {
  const pager = reader.pager(state.title);
  /** @type {{messages: Job[], next: import("./api.js").Bytes}} */
  const { messages, next } = await reader.read("queue-messages", { ...state.query, after: pager.start, limit: 10 });
  const hasErrors = messages.some((it) => it.record?.lastError);
  /** @type {State["columns"]} */
  const columns = {
    [`Message and ID|fill${hasErrors ? " half" : ""}`]: (it) => nameOf(reader, it),
    "Age|number": (it) => span(it.ageMs),
    "Deliveries|number": (it) => deliveriesOf(it.deliveries, it.record?.excused),
    ...state.columns,
  };
  if (hasErrors) columns["Last error|fill half"] = (it) => errorOf(it.record?.lastError);
  const rows = messages.map((it) => Object.values(columns).map((cell) => cell(it)));
  const left = messages.map((it) => it.ttlLeftMs && span(it.ttlLeftMs));
  return [
    table(...withTtls(Object.keys(columns), rows, left), "No messages on this page."),
    pager.buttons(next.hex || undefined),
  ];
}

/**
 * @param {Reader} reader
 * @param {State} state
 * @param {Lengths} lengths
 * @returns {Promise<HTMLElement>}
 */
async function section(reader, state, lengths) {
  if (state.length(lengths) === 0) {
    reader.pager(state.title).reset();
    // Keeps the place, so that a refresh does not move the focus to another state.
    return h("section", { hidden: true });
  }
  const remark = state.remark?.(lengths);
  return card(state.title, await listing(reader, state).catch(explained), remark && note(remark));
}

/**
 * @param {Lengths} lengths
 * @returns {HTMLElement}
 */
function figures(lengths) {
  /** @type {[string, Content][]} */
  const counts = STATES.map(({ title, length, hasFailed }) => [
    title,
    h("span", { class: hasFailed && length(lengths) > 0 && "tone warning" }, count(length(lengths))),
  ]);
  // Without a pause or a rate, workers wait only while no message is ready.
  const last =
    lengths.ready === "0"
      ? { "Waiting workers": count(lengths.waiting) }
      : { "Oldest ready": span(lengths.oldestReadyAgeMs) };
  return facts({ ...Object.fromEntries(counts), ...last });
}

/** @type {import("./primitive.js").View} */
export const QUEUE = {
  hasTimers: true,
  search: "Message ID",
  async load(reader) {
    if (reader.search) {
      const back = h("p", {}, h("a", { href: reader.link({ search: "" }) }, "All messages"));
      return [back, await jobContent(reader).catch(explained)];
    }
    /** @type {Lengths} */
    const lengths = await reader.read("queue");
    // Dead letters come first, because only a person can resolve them.
    const order = [...STATES.slice(-1), ...STATES.slice(0, -1)];
    const sections = await Promise.all(order.map((state) => section(reader, state, lengths)));
    const outcomes = outcomesOf(reader.link({}), lengths.outcomes);
    return [
      lengths.paused && h("p", { class: "problem" }, "This queue is paused. It accepts messages, but delivers none."),
      figures(lengths),
      lengths.outcomes && facts(Object.fromEntries(outcomes.map((it) => [it.title, it.content]))),
      sections,
      sections.every((it) => it.hidden) && h("p", { class: "empty" }, "No messages."),
    ];
  },
};
