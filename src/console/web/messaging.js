// Views of queues and streams: backlogs, consumers and dead letters. Reading them delivers nothing.

import { card, facts, h, note, table } from "./dom.js";
import { PAGE } from "./folders.js";
import { count, duration, moment, size, words } from "./format.js";
import { withTtls } from "./ttls.js";
import { opener, short, value } from "./values.js";

/** @typedef {import("./api.js").Bytes} Bytes */
/** @typedef {import("./primitive.js").Reader} Reader */
/** @typedef {{timeMs: string, cause: string}} Failure */
/** @typedef {{value: Bytes, deliveries: number, priority: number, deadLetterId: string, failure?: Failure, ttlLeftMs?: string}} Queued */
/** @typedef {{subject: string, payload: Bytes, sequence: string, timeMs: string}} Message */
/** @typedef {{name: string, options?: {filters: string[]}, nextSequence: string, pending: string, waiting: string}} Consumer */
/** @typedef {{messages: {message: Message, deliveries: number, failure?: Failure}[], messagesOmitted?: number, nextSequence: string}} Failed */

/** Each consumer on a page needs reads of its own. */
const CONSUMERS = 5;

/**
 * @param {Failure | undefined} failure Unknown before feature level 3.
 * @returns {import("./dom.js").Content}
 */
function causeOf(failure) {
  return failure ? [words(failure.cause.replace("CAUSE_", "")), h("small", {}, moment(Number(failure.timeMs)))] : "–";
}

/**
 * @param {Reader} reader
 * @param {boolean} isDead
 * @returns {Promise<HTMLElement>}
 */
async function queued(reader, isDead) {
  const title = isDead ? "Dead letters" : "Next messages";
  const pager = reader.pager(title);
  /** @type {{messages: Queued[], next: Bytes}} */
  const { messages, next } = await reader.read("queue-messages", {
    dead: Number(isDead),
    after: pager.start,
    limit: 10,
  });
  const rows = messages.map((it) => [
    value(it.value),
    size(it.value.size),
    it.deliveries,
    ...(isDead ? [causeOf(it.failure), it.deadLetterId] : [it.priority]),
  ]);
  const last = isDead ? ["Failure|nowrap", "ID|number"] : ["Priority|number"];
  const columns = ["Message|fill", "Size|number wide", "Deliveries|number", ...last];
  const left = messages.map(({ ttlLeftMs }) => ttlLeftMs && duration(Number(ttlLeftMs) / 1000));
  return card(
    title,
    table(...withTtls(columns, rows, left), isDead ? "No dead letters." : "No message is ready."),
    pager.buttons(next.hex || undefined),
  );
}

/**
 * @param {Reader} reader
 * @param {Consumer} consumer
 * @param {string} last The last sequence number of the stream.
 * @returns {Promise<import("./dom.js").Content[]>}
 */
async function consumerRow({ read }, { name, options, nextSequence, pending, waiting }, last) {
  /** @type {[Promise<{messages: string, nextSequence: string}>, Promise<Failed>]} */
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
    const rows = failed.messages.map(({ message, deliveries, failure }) => [
      message.sequence,
      short(message.subject),
      value(message.payload),
      deliveries,
      causeOf(failure),
    ]);
    const columns = ["Sequence|number", "Subject", "Payload|fill", "Deliveries|number", "Failure|nowrap"];
    return [
      table(columns, rows, "No dead letters."),
      deadText !== count(rows.length) && note(`The first ${rows.length}`),
    ];
  };
  return [
    [short(name), h("small", {}, short(options?.filters.join(", ") || "all subjects"))],
    `${uncounted > 0n ? "≤ " : ""}${count(most)}`,
    count(pending),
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
    "In progress|number",
    "Waiting|number wide",
    "Next|number wide",
    "Dead letters|number",
  ];
  const next = found.more || found.consumers.length > CONSUMERS ? shown.at(-1)?.name : undefined;
  return card("Consumers", table(columns, rows, "No consumers."), pager.buttons(next));
}

/**
 * @param {Reader} reader
 * @returns {Promise<HTMLElement>}
 */
async function messages(reader) {
  const pager = reader.pager();
  /** @type {{messages: Message[], nextSequence: string}} */
  const found = await reader.read("stream-messages", { sequence: pager.start, filter: reader.search, limit: PAGE });
  const rows = found.messages.map((it) => [
    it.sequence,
    short(it.subject),
    value(it.payload),
    moment(Number(it.timeMs)),
  ]);
  const next = found.nextSequence === "0" ? undefined : found.nextSequence;
  const columns = ["Sequence|number", "Subject", "Payload|fill", "Time|wide nowrap quiet"];
  return card(
    "Messages",
    table(columns, rows, next ? "No message on this page matches." : "No messages."),
    pager.buttons(next),
  );
}

/** @type {Record<string, import("./primitive.js").View>} */
export const MESSAGING = {
  queue: {
    hasTimers: true,
    async load(reader) {
      /** @type {Promise<Record<"ready" | "delayed" | "received" | "dead" | "waiting", string>>} */
      const lengths = reader.read("queue");
      const [{ ready, delayed, received, dead, waiting }, ...lists] = await Promise.all([
        lengths,
        queued(reader, false),
        queued(reader, true),
      ]);
      const figures = facts({
        Backlog: count(ready),
        Delayed: count(delayed),
        "In progress": count(received),
        "Waiting consumers": count(waiting),
        "Dead letters": h("span", { class: dead !== "0" && "tone warning" }, count(dead)),
      });
      return [figures, lists];
    },
  },
  stream: {
    hasTimers: true,
    search: "Subjects, such as orders.*",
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
        await Promise.all([consumers(reader, info.lastSequence), messages(reader)]),
      ];
    },
  },
};
