// Stored keys and values as text. Bytes that are not text appear as hexadecimal digits.

import { h, note, update } from "./dom.js";
import { size } from "./format.js";
import { messageOf } from "./page.js";

/** @typedef {import("./api.js").Bytes} Bytes */

/** Number of characters in a table. */
const SHORT = 120;

/** Deeper levels of JSON have the same indentation. */
const INDENTS_MAX = 20;

/** Characters that would be invisible, or would reorder the text around them. */
const HIDDEN = /([\p{Cc}\p{Cf}\p{Zl}\p{Zp}])/u;

/**
 * @param {string} text
 * @returns {string} Its UTF-8 in hexadecimal digits.
 */
export function hexOf(text) {
  return Array.from(new TextEncoder().encode(text), (byte) => byte.toString(16).padStart(2, "0")).join("");
}

/**
 * @param {string} hex
 * @returns {Uint8Array}
 */
function bytesOf(hex) {
  return Uint8Array.from(hex.match(/../g) ?? [], (pair) => parseInt(pair, 16));
}

/**
 * @param {Bytes} bytes
 * @returns {string | undefined} Undefined unless the bytes are UTF-8.
 */
function decode({ size, hex }) {
  try {
    // The start of a value can end within a character.
    return new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(bytesOf(hex), {
      stream: hex.length < 2 * size,
    });
  } catch {
    return undefined;
  }
}

/**
 * @param {Bytes | string} stored
 * @returns {string | undefined} Undefined for binary data.
 */
export function textOf(stored) {
  if (typeof stored === "string") return stored;
  const text = decode(stored);
  return text === undefined || /[^\P{Cc}\t\n\r]/u.test(text) ? undefined : text;
}

/**
 * @param {string} text
 * @param {string} kept The hidden characters that stay as they are.
 * @returns {(HTMLElement | string)[]}
 */
function visible(text, kept) {
  /** @type {Record<string, string>} */
  const names = { "\n": "\\n", "\t": "\\t", "\r": "\\r" };
  return text.split(HIDDEN).map((part, at) => {
    if (at % 2 === 0 || kept.includes(part)) return part;
    return h("span", { class: "escape" }, names[part] ?? `\\u{${(part.codePointAt(0) ?? 0).toString(16)}}`);
  });
}

/**
 * The start of a key or value, on one line.
 * @param {Bytes | string} stored
 * @param {number} [length] Number of characters.
 * @returns {HTMLElement}
 */
export function short(stored, length = SHORT) {
  const text = textOf(stored);
  if (text === "") return h("em", { class: "quiet" }, "empty");
  if (text !== undefined) {
    const start = text.slice(0, length).replace(/[\ud800-\udbff]$/, "");
    return h("bdi", { class: "stored" }, visible(start, ""), start.length < text.length && "…");
  }
  const { size, hex } = /** @type {Bytes} */ (stored);
  const digits = hex.slice(0, 32).replace(/(..)(?!$)/g, "$1 ");
  return h("bdi", { class: "stored" }, h("span", { class: "escape" }, "hex"), ` ${digits}`, size > 16 && " …");
}

/**
 * @param {string} hex
 * @returns {string} Offsets, digits and ASCII.
 */
function dump(hex) {
  const lines = (hex.match(/.{1,32}/g) ?? []).map((digits, line) => {
    const ascii = String.fromCharCode(...bytesOf(digits)).replace(/[^ -~]/g, "·");
    return `${(16 * line).toString(16).padStart(4, "0")}  ${digits.replace(/../g, "$& ").padEnd(48)} ${ascii}`;
  });
  return lines.join("\n");
}

/**
 * Changes only the white space between tokens. Parsing would round numbers, and drop repeated names.
 * @param {string} text
 * @returns {string | undefined} Undefined unless the text is a JSON object or array.
 */
function indented(text) {
  if (!/^\s*[[{]/.test(text)) return undefined;
  try {
    JSON.parse(text);
  } catch {
    return undefined;
  }
  let depth = 0;
  const newLine = () => `\n${"  ".repeat(Math.min(depth, INDENTS_MAX))}`;
  return text.replace(/"(?:[^"\\]|\\.)*"|[[{]\s*[\]}]|[[\]{},:]|\s+/g, (token) => {
    if (token === "[" || token === "{") depth += 1;
    else if (token === "]" || token === "}") depth -= 1;
    else if (token === ":") return ": ";
    else if (token !== ",") return token.startsWith('"') ? token : token.replace(/\s/g, "");
    return "]}".includes(token) ? newLine() + token : token + newLine();
  });
}

/**
 * All that the server has sent of a key or value.
 * @param {Bytes | string} stored
 * @returns {import("./dom.js").Item[]}
 */
export function whole(stored) {
  const text = textOf(stored);
  const bytes = typeof stored === "string" ? undefined : stored;
  const sent = (bytes?.hex.length ?? 0) / 2;
  const json = bytes && text && indented(text);
  return [
    h(
      "pre",
      { class: text === undefined ? "dump" : "text", tabindex: 0 },
      text === undefined ? dump(bytes?.hex ?? "") : visible(json || text, "\n\t"),
    ),
    json && note("JSON, with added line breaks"),
    bytes && note(sent < bytes.size ? `The first ${size(sent)} of ${size(bytes.size)}` : size(bytes.size)),
  ];
}

/**
 * A button that shows details in a dialog.
 * @param {Bytes | string} label
 * @param {string} title
 * @param {() => Promise<import("./dom.js").Content> | import("./dom.js").Content} load
 * @returns {HTMLElement}
 */
export function opener(label, title, load) {
  const open = async () => {
    const content = h("div", { class: "stack" }, note("Loading…"));
    /** @type {HTMLElement} */
    const close = h("button", { type: "button", onclick: () => dialog.close() }, "Close");
    const dialog = h(
      "dialog",
      { "aria-label": title },
      h("div", { class: "spread" }, h("h2", {}, title), close),
      content,
    );
    dialog.onclose = () => dialog.remove();
    document.body.append(dialog);
    dialog.showModal();
    try {
      update(content, await load());
    } catch (error) {
      update(content, h("p", { class: "problem" }, messageOf(error)));
    }
  };
  return h("button", { type: "button", class: "link", onclick: () => void open() }, short(label));
}

/**
 * The start of a value, which opens the rest.
 * @param {Bytes | string} stored
 * @returns {HTMLElement}
 */
export function value(stored) {
  return opener(stored, "Value", () => whole(stored));
}
