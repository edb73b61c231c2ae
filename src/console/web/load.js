// The busiest and the largest applications, primitives and clients of a group.

import { get } from "./api.js";
import { badge, card, h, note, table } from "./dom.js";
import { counted, duration, rough, size } from "./format.js";
import { addressOf, field, Region } from "./page.js";
import { short } from "./values.js";

/**
 * @typedef {object} Account
 * @property {string} application
 * @property {string} kind
 * @property {string} name
 * @property {string} program
 * @property {string} user
 * @property {string} address
 * @property {number} requests For each second, as the next two.
 * @property {number} requestBytes
 * @property {number} rejections
 * @property {number | null} waitingSeconds
 * @property {number} storedBytes
 * @property {number | null} shareOfLimit
 */

/** @typedef {{applications: Account[], primitives: Account[], clients: Account[], missingNodes: number}} Load */

const RATES = ["Requests/s|number", "Bytes/s|number wide", "Rejected/s|number", "Mean wait|number wide"];

/**
 * @param {Account} account
 * @returns {import("./dom.js").Content[]}
 */
function rates({ requests, requestBytes, rejections, waitingSeconds }) {
  return [
    h("span", { class: requests === 0 && "quiet" }, rough(requests)),
    h("span", { class: requests === 0 && "quiet" }, size(Math.round(requestBytes))),
    h("span", { class: rejections === 0 ? "quiet" : "tone warning" }, rough(rejections)),
    waitingSeconds !== null && duration(waitingSeconds),
  ];
}

/**
 * @param {Account} account
 * @returns {import("./dom.js").Content}
 */
function share({ shareOfLimit }) {
  if (shareOfLimit === null) return undefined;
  return h("span", { class: shareOfLimit >= 0.85 && "tone warning" }, `${Math.round(shareOfLimit * 100)} %`);
}

/**
 * @param {import("./page.js").Page} page
 * @param {import("./page.js").GroupName} group
 * @returns {HTMLElement[]}
 */
export function loadPage(page, group) {
  /** @type {(account: Account) => HTMLElement} */
  const owner = ({ application }) =>
    application
      ? h("a", { href: addressOf(group, "load", { application }) }, short(application))
      : h("em", { class: "quiet", title: "Requests for primitives that do not exist" }, "unknown");

  /** @type {(signal: AbortSignal) => Promise<import("./dom.js").Content>} */
  const load = async (signal) => {
    /** @type {Load} */
    const found = await get("load", { ...group, application: page.query["application"] }, signal);
    const applications = found.applications.map((it) => [owner(it), ...rates(it), size(it.storedBytes), share(it)]);
    const primitives = found.primitives.map((it) => {
      const href = addressOf(group, "primitive", { application: it.application, kind: it.kind, name: it.name });
      return [h("a", { href }, short(it.name)), badge("plain", it.kind), owner(it), ...rates(it), size(it.storedBytes)];
    });
    const clients = found.clients.map((it) => [
      it.program ? short(it.program) : h("em", { class: "quiet" }, "unnamed"),
      it.user && short(it.user),
      it.address,
      owner(it),
      ...rates(it),
    ]);
    const empty = "No requests and no data.";
    return [
      found.missingNodes > 0 &&
        h("p", { class: "problem" }, `These numbers lack ${counted(found.missingNodes, "node")} without a response.`),
      card("Applications", table(["Name|fill", ...RATES, "Stored|number", "Of limit|number"], applications, empty)),
      card(
        "Primitives",
        table(["Name|fill", "Type|wide", "Application", ...RATES, "Stored|number"], primitives, empty),
      ),
      card("Clients", table(["Name|fill", "User|wide", "Address", "Application", ...RATES], clients, "No requests.")),
      note("The 10 busiest come first, then the largest. Rates cover the last 5 to 10 seconds."),
    ];
  };
  const region = new Region(page, load, () => 2000);
  const application = field(page, "application", "Application", () => region.reload(), { placeholder: "all" });
  const search = h("div", { class: "search", role: "search" }, application);
  return [h("div", { class: "title" }, h("h1", {}, "Load"), search), region.element];
}
