// One message of a queue, found by its ID.

import { badgeOf, causeOf, deliveriesOf, span, stateOf } from "./deliveries.js";
import { card, facts, h, note, table } from "./dom.js";
import { moment } from "./format.js";
import { short, value, whole } from "./values.js";

/** @typedef {import("./deliveries.js").Failure} Failure */

/**
 * @typedef {object} JobRecord
 * @property {string} id
 * @property {{name: string, value: string}[]} headers
 * @property {string} pushedMs
 * @property {number} excused
 * @property {string} lastError
 * @property {Failure} [lastFailure]
 */

/**
 * @typedef {object} Job
 * @property {import("./api.js").Bytes} value
 * @property {number} deliveries
 * @property {number} priority
 * @property {string} deadLetterId
 * @property {string} state
 * @property {string} worker
 * @property {JobRecord} [record]
 * @property {Failure} [failure]
 * @property {string} [ttlLeftMs]
 * @property {string} [ageMs]
 * @property {string} [dueInMs]
 */

/** @type {Record<string, string>} */
const MEANINGS = {
  ready: "The message waits for a worker.",
  delayed: "Its producer or a worker has postponed the message.",
  running: "A worker has received the message, and has not acknowledged it yet.",
  retrying: "The last delivery has failed. The message waits for the next one.",
  dead: "No worker gets the message again until you retry it.",
};

/**
 * @param {Job} job
 * @param {string} id
 * @returns {HTMLElement}
 */
function details(job, id) {
  const pushed = Number(job.record?.pushedMs ?? 0);
  const failure = job.failure ?? job.record?.lastFailure;
  const lines = Object.entries({
    ID: short(id, Infinity),
    State: [badgeOf(job), " ", MEANINGS[stateOf(job)]],
    Pushed: pushed > 0 && moment(pushed),
    [stateOf(job) === "running" ? "Worker" : "Last worker"]: job.worker && short(job.worker, Infinity),
    "Last failure": failure && causeOf(failure),
  });
  const known = lines.filter(([, it]) => it).map(([label, it]) => [h("dt", {}, label), h("dd", {}, it)]);
  return card("Message", h("dl", { class: "lines" }, known));
}

/**
 * @param {import("./primitive.js").Reader} reader Its search is the ID.
 * @returns {Promise<import("./dom.js").Item[]>}
 */
export async function jobContent({ read, search }) {
  /** @type {{message?: Job}} */
  const { message: job } = await read("queue-message", { id: search, value_bytes: 65_536 });
  if (!job) {
    const reason =
      "Enter the whole ID. A queue does not keep messages that were acknowledged, canceled or have expired.";
    return [card("No message has this ID", note(reason))];
  }
  const headers = (job.record?.headers ?? []).map((it) => [short(it.name), value(it.value)]);
  return [
    details(job, search),
    facts({
      "In this state for": span(job.ageMs),
      [stateOf(job) === "running" ? "Times out in" : "Ready in"]: job.dueInMs && span(job.dueInMs),
      Deliveries: deliveriesOf(job.deliveries, job.record?.excused),
      Priority: job.priority,
      "Expires in": job.ttlLeftMs && span(job.ttlLeftMs),
    }),
    job.record?.lastError ? card("Last error", whole(job.record.lastError)) : undefined,
    card("Value", whole(job.value)),
    headers.length > 0 && card("Headers", table(["Name", "Value|fill"], headers, "")),
  ];
}
