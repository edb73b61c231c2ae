// What all pages share: their address, periodic refreshes, errors, search fields and paging.

import { ApiError, queryText } from "./api.js";
import { h, update } from "./dom.js";

/**
 * @typedef {object} Page
 * @property {Record<string, string>} query The parameters in the address.
 * @property {AbortSignal} signal Aborted when the viewer leaves the page.
 */

/** @typedef {{namespace: string, group: string}} GroupName */

/** Sent on the window if the server requires a token, or another one. */
export const SIGN_IN = "synod-sign-in";

/**
 * @param {GroupName} name
 * @param {string} [part]
 * @param {import("./api.js").Query} [query]
 * @returns {string}
 */
export function addressOf({ namespace, group }, part = "", query = {}) {
  return `#/${encodeURIComponent(namespace)}/${encodeURIComponent(group)}${part && `/${part}`}${queryText(query)}`;
}

/**
 * @param {number} milliseconds
 * @param {AbortSignal} signal Ends the wait.
 * @returns {Promise<void>}
 */
export function pause(milliseconds, signal) {
  return new Promise((resolve) => {
    const end = () => {
      clearTimeout(timer);
      signal.removeEventListener("abort", end);
      resolve();
    };
    const timer = setTimeout(end, signal.aborted ? 0 : milliseconds);
    signal.addEventListener("abort", end);
  });
}

/**
 * Waits until the tab is visible. A hidden one sends no requests.
 * @param {AbortSignal} signal
 * @returns {Promise<boolean>} False if the signal is aborted.
 */
export async function isWanted(signal) {
  while (document.hidden && !signal.aborted) await pause(500, signal);
  return !signal.aborted;
}

/**
 * @param {unknown} error
 * @returns {string}
 */
export function messageOf(error) {
  if (error instanceof ApiError && error.code === "UNAUTHENTICATED") dispatchEvent(new Event(SIGN_IN));
  return error instanceof Error ? error.message : String(error);
}

/** A part of a page that loads its content again and again. After a network error, it keeps the last content. */
export class Region {
  #problem = h("div", { role: "alert" });
  #content = h("div", { class: "stack" }, h("p", { class: "empty" }, "Loading…"));
  element = h("div", { class: "region" }, this.#problem, this.#content);
  #hasContent = false;
  #round = new AbortController();
  #page;
  #load;

  /**
   * @param {Page} page
   * @param {(signal: AbortSignal) => Promise<import("./dom.js").Content>} load
   * @param {() => number} interval Milliseconds until the next refresh.
   */
  constructor(page, load, interval) {
    this.#page = page;
    this.#load = load;
    queueMicrotask(() => void this.#run(interval));
  }

  /**
   * Abandons a request in progress, and loads again.
   * @returns {void}
   */
  reload() {
    this.#round.abort();
  }

  /**
   * Replaces the content until the next refresh.
   * @param {import("./dom.js").Content} content
   * @returns {void}
   */
  show(content) {
    update(this.#content, content);
  }

  /**
   * @param {() => number} interval
   * @returns {Promise<void>}
   */
  async #run(interval) {
    while (await isWanted(this.#page.signal)) {
      this.#round = new AbortController();
      const signal = AbortSignal.any([this.#page.signal, this.#round.signal]);
      const succeeded = await this.#refresh(signal);
      const start = Date.now();
      // The interval can become shorter during the wait.
      while (!signal.aborted && Date.now() - start < (succeeded ? interval() : 5000)) await pause(200, signal);
    }
  }

  /**
   * @param {AbortSignal} signal
   * @returns {Promise<boolean>}
   */
  async #refresh(signal) {
    try {
      const content = await this.#load(signal);
      if (signal.aborted) return true;
      this.show(content);
      update(this.#problem);
      this.#hasContent = true;
      this.#content.classList.remove("stale");
      return true;
    } catch (error) {
      if (signal.aborted) return true;
      this.#hasContent &&= error instanceof ApiError && ["UNAVAILABLE", "TIMEOUT"].includes(error.code);
      if (!this.#hasContent) this.show([]);
      this.#content.classList.add("stale");
      const lead = this.#hasContent ? "This is out of date: " : "Cannot show this: ";
      update(this.#problem, h("p", { class: "problem" }, h("strong", {}, lead), messageOf(error)));
      return false;
    }
  }
}

/**
 * A search field for a parameter of the page. The address follows it, so that a link shows the same.
 * @param {Page} page
 * @param {string} name
 * @param {string} label
 * @param {() => void} changed
 * @param {import("./dom.js").Attributes} [attributes]
 * @returns {HTMLElement}
 */
export function field(page, name, label, changed, attributes = {}) {
  const fixed = { type: "search", autocomplete: "off", autocapitalize: "off", spellcheck: "false", maxlength: 4096 };
  const input = h("input", { ...fixed, name, value: page.query[name], ...attributes });
  let timer = 0;
  input.oninput = () => {
    clearTimeout(timer);
    timer = setTimeout(() => {
      if (page.signal.aborted) return;
      page.query[name] = input.value;
      history.replaceState(null, "", `${location.hash.split("?")[0] || "#/"}${queryText(page.query)}`);
      changed();
    }, 250);
  };
  return h("label", { class: "field" }, h("span", {}, label), input);
}

/** The position in a listing whose pages each name the start of the next. */
export class Pager {
  /** @type {string[]} */
  #starts = [];
  #moved;

  /** @param {() => void} moved */
  constructor(moved) {
    this.#moved = moved;
  }

  /** @returns {string | undefined} Undefined on the first page. */
  get start() {
    return this.#starts.at(-1);
  }

  /** @returns {void} */
  reset() {
    this.#starts = [];
  }

  /**
   * @param {string | undefined} next The start of the next page, if there is one.
   * @returns {HTMLElement | false}
   */
  buttons(next) {
    const starts = this.#starts;
    /** @type {(label: string, to: string[] | false) => HTMLElement} */
    const button = (label, to) => {
      const onclick = () => {
        if (!to) return;
        this.#starts = to;
        this.#moved();
      };
      // A disabled button would lose the focus.
      return h("button", { type: "button", "aria-disabled": !to && "true", onclick }, label);
    };
    return (
      (starts.length > 0 || next !== undefined) &&
      h(
        "div",
        { class: "pager" },
        button("Previous", starts.length > 0 && starts.slice(0, -1)),
        h("span", { class: "quiet" }, `Page ${starts.length + 1}`),
        button("Next", next !== undefined && [...starts, next]),
      )
    );
  }
}
