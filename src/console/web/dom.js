// Builds and updates elements. Strings always become text nodes or attribute values, never markup.

/** @typedef {Node | string | number | false | null | undefined} Item */
/** @typedef {Item | Item[] | (Item | Item[])[]} Content */
/** @typedef {Record<string, string | number | boolean | undefined | (() => void)>} Attributes */

/**
 * @param {Content[]} content
 * @returns {(Node | string)[]}
 */
function nodesOf(content) {
  const items = content.flat(2).filter((item) => item !== false && item !== null && item !== undefined);
  return items.map((item) => (typeof item === "number" ? String(item) : item));
}

/**
 * @template {HTMLElement | SVGElement} E
 * @param {E} element
 * @param {Attributes} attributes A function is the handler of clicks.
 * @param {Content[]} content
 * @returns {E}
 */
function fill(element, attributes, content) {
  for (const [name, value] of Object.entries(attributes)) {
    if (typeof value === "function") element.onclick = value;
    else if (value !== false && value !== undefined) element.setAttribute(name, value === true ? "" : String(value));
  }
  element.append(...nodesOf(content));
  return element;
}

/**
 * @template {keyof HTMLElementTagNameMap} T
 * @param {T} tag
 * @param {Attributes} [attributes]
 * @param {Content[]} content
 * @returns {HTMLElementTagNameMap[T]}
 */
export function h(tag, attributes = {}, ...content) {
  return fill(document.createElement(tag), attributes, content);
}

/**
 * @param {keyof SVGElementTagNameMap} tag
 * @param {Attributes} attributes
 * @param {Content[]} content
 * @returns {SVGElement}
 */
export function svg(tag, attributes, ...content) {
  return fill(document.createElementNS("http://www.w3.org/2000/svg", tag), attributes, content);
}

/**
 * Gives an element new content, but changes only what differs. So a refresh keeps the focus and the selection.
 * @param {Element} parent
 * @param {Content[]} content
 * @returns {void}
 */
export function update(parent, ...content) {
  const wanted = nodesOf(content).map((node) => (typeof node === "string" ? new Text(node) : node));
  const present = [...parent.childNodes];
  for (const extra of present.slice(wanted.length)) extra.remove();
  wanted.forEach((node, index) => {
    const old = present[index];
    if (!old) parent.append(node);
    else if (old.nodeName !== node.nodeName) old.replaceWith(node);
    else if (old instanceof Element && node instanceof Element) adopt(old, node);
    else if (old.nodeValue !== node.nodeValue) old.nodeValue = node.nodeValue;
  });
}

/**
 * @param {Element} old
 * @param {Element} wanted
 * @returns {void}
 */
function adopt(old, wanted) {
  for (const name of old.getAttributeNames()) if (!wanted.hasAttribute(name)) old.removeAttribute(name);
  for (const { name, value } of wanted.attributes) if (old.getAttribute(name) !== value) old.setAttribute(name, value);
  if (old instanceof HTMLElement && wanted instanceof HTMLElement) old.onclick = wanted.onclick;
  update(old, [...wanted.childNodes]);
}

/**
 * @param {string} title
 * @param {Content[]} content
 * @returns {HTMLElement}
 */
export function card(title, ...content) {
  return h("section", { class: "card", "aria-label": title }, h("h2", {}, title), ...content);
}

/**
 * @param {Content[]} content
 * @returns {HTMLElement}
 */
export function note(...content) {
  return h("p", { class: "note" }, ...content);
}

/**
 * @param {string[]} columns A heading can be followed by "|" and the classes of its cells.
 * @param {Content[][]} rows
 * @param {string} whenEmpty
 * @returns {HTMLElement}
 */
export function table(columns, rows, whenEmpty) {
  if (rows.length === 0) return h("p", { class: "empty" }, whenEmpty);
  const parts = columns.map((column) => column.split("|"));
  const head = parts.map(([title, classes]) => h("th", { scope: "col", class: classes }, title));
  const body = rows.map((row) => h("tr", {}, ...row.map((cell, at) => h("td", { class: parts[at]?.[1] }, cell))));
  return h("div", { class: "scroll" }, h("table", {}, h("thead", {}, h("tr", {}, head)), h("tbody", {}, body)));
}

/**
 * Large figures with their labels.
 * @param {Record<string, Content>} figures
 * @returns {HTMLElement}
 */
export function facts(figures) {
  const each = Object.entries(figures).filter(([, value]) => value !== undefined);
  const items = each.map(([label, value]) => h("div", {}, h("dt", {}, label), h("dd", {}, value)));
  return h("dl", { class: "facts" }, items);
}

/**
 * @param {string} tone The class: unavailable, warning, changing, ready or plain.
 * @param {string} text
 * @returns {HTMLElement}
 */
export function badge(tone, text) {
  return h("span", { class: `badge ${tone}` }, text);
}
