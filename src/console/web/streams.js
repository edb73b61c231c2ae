// The view of a stream: its messages, and its consumers with theirs. Reading them delivers nothing.

import { badgeOf, causeOf, deliveriesOf, errorOf, explained, span, workerOf } from "./deliveries.js";
import { card, facts, h, note, table } from "./dom.js";
import { PAGE } from "./folders.js";
import { count, moment, size } from "./format.js";
import { outcomesOf } from "./outcomes.js";
import { sinceOf } from "./since.js";
import { opener, short, value } from "./values.js";

/** @typedef {import("./api.js").Bytes} Bytes */
/** @typedef {import("./primitive.js").Reader} Reader */
/** @typedef {import("./deliveries.js").Failure} Failure */
/** @typedef {import("./outcomes.js").Outcomes} Outcomes */
/** @typedef {{deliveries: number, excused: number, lastError: string}} History */
/** @typedef {History & {sequence: string, subject: string, state: string, worker: string, ageMs?: string, dueInMs?: string}} Pending */
/** @typedef {{subject: string, payload: Bytes, sequence: string, timeMs: string}} Message */
/** @typedef {{name: string, options?: {filters: string[], maxPending: number}, nextSequence: string, pending: string, waiting: string, outcomes?: Outcomes}} Consumer */
/** @typedef {{messages: (History & {message: Message, failure?: Failure})[], messagesOmitted?: number, nextSequence: string}} Failed */

/** Each consumer on a page needs reads of its own. */
const CONSUMERS = 5;

/** The limit of a consumer whose `max_pending` is 0. */
const PENDING_DEFAULT = 1000;

/**
 * @param {Reader} reader
 * @param {Consumer} consumer
 * @param {string} last The last sequence number of the stream.
 * @returns {Promise<import("./dom.js").Content[]>}
 */
async function consumerRow({ read, link }, { name, options, nextSequence, pending, waiting }, last) {
  /** @type {[Promise<{messages: string, nextSequence: string, oldestAgeMs?: string}>, Promise<Failed>]} */
  const both = [
    read("stream-backlog", { consumer: name }),
    read("stream-failed", { consumer: name, value_bytes: 256 }),
  ];
  const [backlog, failed] = await Promise.all(both);
  // An exact count of a long backlog would read the whole stream.
  const uncounted = backlog.nextSequence === "0" ? 0n : BigInt(last) + 1n - BigInt(backlog.nextSequence);
  const most = BigInt(backlog.messages) + (uncounted > 0n ? uncounted : 0n);
  const dead = failed.messages.length + (failed.messagesOmitted ?? 0);
  const deadText = `${failed.nextSequence === "0" ? "" : "≥ "}${count(dead)}`;
  const letters = () => {
    const rows = failed.messages.map(({ message, deliveries, excused, failure, lastError }) => [
      message.sequence,
      short(message.subject),
      value(message.payload),
      deliveriesOf(deliveries, excused),
      causeOf(failure),
      errorOf(lastError),
    ]);
    const columns = [
      "Sequence|number",
      "Subject|clipped",
      "Payload|fill half",
      "Deliveries|number",
      "Failure|nowrap",
      "Last error|fill half",
    ];
    return [
      table(columns, rows, "No dead letters."),
      deadText !== count(rows.length) && note(`The first ${rows.length}`),
    ];
  };
  const isFull = Number(pending) >= (options?.maxPending || PENDING_DEFAULT);
  return [
    [short(name), h("small", {}, short(options?.filters.join(", ") || "all subjects"))],
    `${uncounted > 0n ? "≤ " : ""}${count(most)}`,
    span(backlog.oldestAgeMs),
    [
      pending === "0" ? "0" : h("a", { href: link({ consumer: name }) }, count(pending)),
      isFull && h("small", { class: "tone warning" }, "limit reached"),
    ],
    count(waiting),
    nextSequence,
    dead > 0 ? opener(deadText, "Dead letters", letters) : deadText,
  ];
}

/**
 * @param {Reader} reader
 * @param {string} last
 * @returns {Promise<HTMLElement>}
 */
async function consumers(reader, last) {
  const pager = reader.pager("consumers");
  /** @type {{consumers: Consumer[], more: boolean}} */
  const found = await reader.read("stream-consumers", { after: pager.start });
  const shown = found.consumers.slice(0, CONSUMERS);
  const rows = await Promise.all(shown.map((consumer) => consumerRow(reader, consumer, last)));
  const columns = [
    "Consumer|fill",
    "Backlog|number",
    "Oldest|number",
    "Pending|number",
    "Waiting|number wide",
    "Next|number wide",
    "Dead letters|number",
  ];
  const next = found.more || found.consumers.length > CONSUMERS ? shown.at(-1)?.name : undefined;
  return card("Consumers", table(columns, rows, "No consumers."), outcomesTable(reader, shown), pager.buttons(next));
}

/**
 * @param {Reader} reader
 * @param {Consumer[]} shown
 * @returns {import("./dom.js").Content} Nothing until a delivery has ended.
 */
function outcomesTable({ link }, shown) {
  const all = shown.map(({ name, outcomes }) => ({ name, cells: outcomesOf(link({ consumer: name }), outcomes) }));
  const rows = all.map(({ name, cells }) => [short(name), ...cells.map((it) => it.content)]);
  const titles = all[0]?.cells.map((it) => `${it.title}|number`) ?? [];
  return shown.some((it) => it.outcomes) && table(["Deliveries of|fill", ...titles], rows, "");
}

/**
 * @param {Reader} reader
 * @param {string} consumer
 * @returns {Promise<import("./dom.js").Content>}
 */
async function pendingTable(reader, consumer) {
  const pager = reader.pager("pending");
  /** @type {{messages: Pending[], next: Bytes}} */
  const { messages, next } = await reader.read("stream-pending", { consumer, after: pager.start, limit: 10 });
  const rows = messages.map((it) => [
    it.sequence,
    short(it.subject),
    badgeOf(it),
    span(it.ageMs),
    deliveriesOf(it.deliveries, it.excused),
    span(it.dueInMs),
    workerOf(it),
    errorOf(it.lastError),
  ]);
  const columns = [
    "Sequence|number",
    "Subject|clipped",
    "State",
    "Age|number",
    "Deliveries|number",
    "Due in|number",
    "Worker|clipped",
    "Last error|fill",
  ];
  return [table(columns, rows, "No messages on this page."), pager.buttons(next.hex || undefined)];
}

/**
 * @param {Reader} reader
 * @returns {Promise<HTMLElement | undefined>} Nothing unless a consumer is selected.
 */
async function pendingMessages(reader) {
  const { consumer } = reader.query;
  if (!consumer) return undefined;
  const close = h("a", { href: reader.link({ consumer: "" }) }, "Close");
  return card(
    "Pending messages",
    h("div", { class: "spread" }, note("Delivered by ", short(consumer), ", and not acknowledged"), close),
    await pendingTable(reader, consumer).catch(explained),
  );
}

/**
 * @param {Reader} reader
 * @param {boolean} isNewestFirst
 * @returns {Promise<import("./dom.js").Content>}
 */
async function messageTable(reader, isNewestFirst) {
  const pager = reader.pager();
  /** @type {{messages: Message[], nextSequence: string}} */
  const found = await reader.read("stream-messages", {
    sequence: pager.start,
    filter: reader.search,
    limit: PAGE,
    newest_first: Number(isNewestFirst),
    since_ms: sinceOf(reader.query["since"] ?? ""),
  });
  const rows = found.messages.map((it) => [
    it.sequence,
    short(it.subject),
    value(it.payload),
    moment(Number(it.timeMs)),
  ]);
  const next = found.nextSequence === "0" ? undefined : found.nextSequence;
  const columns = ["Sequence|number", "Subject", "Payload|fill", "Time|wide nowrap quiet"];
  return [table(columns, rows, next ? "No message on this page matches." : "No messages."), pager.buttons(next)];
}

/**
 * @param {Reader} reader
 * @returns {Promise<HTMLElement>}
 */
async function messages(reader) {
  const isNewestFirst = reader.query["order"] === "newest";
  const other = isNewestFirst ? "oldest" : "newest";
  return card(
    "Messages",
    h("p", {}, h("a", { href: reader.link({ order: other }) }, `Show the ${other} first`)),
    await messageTable(reader, isNewestFirst).catch(explained),
  );
}

/** @type {import("./primitive.js").View} */
export const STREAM = {
  hasTimers: true,
  search: "Subjects, such as orders.*",
  since: "Since, in UTC",
  async load(reader) {
    /** @type {Record<"messages" | "bytes" | "lastSequence" | "subjects" | "consumers", string>} */
    const info = await reader.read("stream");
    return [
      facts({
        Messages: count(info.messages),
        Size: size(info.bytes),
        Subjects: count(info.subjects),
        Consumers: count(info.consumers),
      }),
      await Promise.all([consumers(reader, info.lastSequence), pendingMessages(reader), messages(reader)]),
    ];
  },
};
