// The changes of a primitive, as they happen.

import { watch } from "./api.js";
import { badge, h, note, update } from "./dom.js";
import { clock, words } from "./format.js";
import { isWanted, messageOf, pause } from "./page.js";
import { short } from "./values.js";

/** @typedef {import("./api.js").Bytes} Bytes */
/** @typedef {Record<string, unknown>} Fields */
/** @typedef {{time: number, what: string, subject?: Bytes | string | undefined, detail?: Bytes | string | undefined}} Change */
/** @typedef {{type: string, kv?: {key: Bytes, value: Bytes}}} KeyEvent */
/** @typedef {{events?: Fields[], changes?: {events: KeyEvent[]}[], isCut?: boolean}} Line */

const SHOWN_MAX = 30;

/** Milliseconds until a watch that has ended starts again. */
const RESTART = 5000;

/**
 * @param {unknown} value
 * @returns {value is Fields}
 */
function isMessage(value) {
  return typeof value === "object" && value !== null && !Array.isArray(value) && !("hex" in value);
}

/**
 * The first of some fields that a message or one within it has.
 * @param {Fields} message
 * @param {string[]} names
 * @returns {[string, Bytes | string] | undefined}
 */
function find(message, names) {
  for (const name of names) {
    /** @type {unknown} */
    const value = Array.isArray(message[name]) ? message[name][0] : message[name];
    if (isMessage(value)) return find(value, names);
    if (value !== undefined) return [name, /** @type {Bytes | string} */ (value)];
  }
  const inner = Object.values(message).find(isMessage);
  return inner && find(inner, names);
}

/**
 * @param {Fields} event An event of any primitive type: the name of its inner message says what has happened.
 * @returns {Change}
 */
function describe(event) {
  const change = Object.values(event).find(isMessage) ?? {};
  const [what = "changed", inner] = Object.entries(change).find(([, value]) => isMessage(value)) ?? [];
  const cause = ["expired", "evicted"].find((name) => isMessage(inner) && inner[name] === true);
  const subject = find(change, ["key", "element", "requestId", "consumer", "leader", "name"])?.[1];
  const [name, found] = find(change, ["reason", "value", "values", "fields", "count", "fence", "sequence"]) ?? [];
  const isLabeled = typeof found === "string" && !name?.startsWith("value");
  const detail = isLabeled ? words(name === "reason" ? found.replace("REASON_", "") : `${name ?? ""} ${found}`) : found;
  return { time: Date.now(), what: cause ?? words(what), subject, detail };
}

/**
 * @param {KeyEvent} event
 * @returns {Change}
 */
function describeKey({ type, kv }) {
  return { time: Date.now(), what: words(type), subject: kv?.key, detail: type === "PUT" ? kv?.value : undefined };
}

/**
 * @param {Change} change
 * @returns {HTMLElement}
 */
function item({ time, what, subject, detail }) {
  const head = h("span", { class: "spread quiet" }, h("span", {}, what), h("time", {}, clock(time)));
  return h("li", {}, head, subject ? short(subject) : "", detail !== undefined && h("small", {}, short(detail)));
}

export class Changes {
  element = h("aside", { class: "card", "aria-label": "Live changes" });
  /** @type {Change[]} */
  #changes = [];
  #state = { tone: "plain", label: "Connecting", remark: "" };
  #following = new AbortController();
  #isPaused = false;
  #restart = () => {};
  #page;
  #changed;

  /**
   * @param {import("./page.js").Page} page
   * @param {() => void} changed Called after changes, also if some might have been missed.
   */
  constructor(page, changed) {
    this.#page = page;
    this.#changed = changed;
  }

  /**
   * Replaces the current watch.
   * @param {string} route
   * @param {import("./api.js").Query} query
   * @returns {void}
   */
  follow(route, query) {
    this.#changes = [];
    this.#restart = () => {
      this.#following.abort();
      this.#following = new AbortController();
      this.#report("plain", this.#isPaused ? "Paused" : "Connecting");
      if (!this.#isPaused) void this.#run(route, query, AbortSignal.any([this.#page.signal, this.#following.signal]));
    };
    this.#restart();
  }

  /**
   * @param {string} route
   * @param {import("./api.js").Query} query
   * @param {AbortSignal} signal
   * @returns {Promise<void>}
   */
  async #run(route, query, signal) {
    while (await isWanted(signal)) {
      // A browser has few connections for all of its tabs, so a hidden tab gives up its own.
      const hidden = new AbortController();
      const both = AbortSignal.any([signal, hidden.signal]);
      document.addEventListener("visibilitychange", () => hidden.abort(), { signal: both });
      try {
        await this.#read(watch(route, query, both));
      } catch (error) {
        if (!both.aborted) this.#report("warning", "Interrupted", messageOf(error));
      }
      await pause(RESTART, both);
      hidden.abort();
    }
  }

  /**
   * @param {AsyncGenerator<unknown, void>} lines
   * @returns {Promise<void>}
   */
  async #read(lines) {
    let started;
    for await (const line of lines) {
      const { events = [], changes = [], isCut } = /** @type {Line} */ (line);
      const found = [...events.map(describe), ...changes.flatMap((revision) => revision.events.map(describeKey))];
      this.#changes = [...found.reverse(), ...this.#changes].slice(0, SHOWN_MAX);
      // The content can have changed before the watch started.
      if (found.length > 0 || started === undefined) this.#changed();
      started ??= Date.now();
      if (isCut) {
        this.#report("changing", "Sampled", "Too many changes to show all. A longer prefix selects fewer.");
        return;
      }
      if (this.#state.label === "Sampled" && Date.now() - started < RESTART) this.#render();
      else this.#report("ready", "Live");
    }
    this.#report("warning", "Interrupted");
  }

  /**
   * @param {string} tone
   * @param {string} label
   * @param {string} [remark]
   * @returns {void}
   */
  #report(tone, label, remark = "") {
    this.#state = { tone, label, remark };
    this.#render();
  }

  /** @returns {void} */
  #render() {
    const { tone, label, remark } = this.#state;
    const onclick = () => {
      this.#isPaused = !this.#isPaused;
      this.#restart();
    };
    const button = h("button", { type: "button", onclick }, this.#isPaused ? "Resume" : "Pause");
    update(
      this.element,
      h("div", { class: "spread" }, h("h2", {}, "Changes", badge(tone, label)), button),
      remark !== "" && note(remark),
      this.#changes.length > 0
        ? h("ol", { class: "changes" }, this.#changes.map(item))
        : h("p", { class: "empty" }, "No changes yet."),
    );
  }
}
