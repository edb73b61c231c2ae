// Selects the page for the address, and handles the theme and the sign-in.

import { hasToken, setToken } from "./api.js";
import { card, h, note, update } from "./dom.js";
import { groupPage } from "./group.js";
import { groupsPage } from "./groups.js";
import { loadPage } from "./load.js";
import { addressOf, SIGN_IN } from "./page.js";
import { primitivePage } from "./primitive.js";
import { primitivesPage } from "./primitives.js";

const THEME = "synod.theme";
const THEMES = ["auto", "light", "dark"];

const [main, trail, theme, signOut] = ["main", "#trail", "#theme", "#sign-out"].map((selector) =>
  document.querySelector(selector),
);
if (!(main instanceof HTMLElement && trail && theme && signOut)) throw new Error("index.html lacks an element");

let visit = new AbortController();

/** @returns {AbortSignal} */
function leave() {
  visit.abort();
  visit = new AbortController();
  for (const dialog of document.querySelectorAll("dialog")) dialog.remove();
  signOut?.toggleAttribute("hidden", !hasToken());
  return visit.signal;
}

/**
 * @param {import("./page.js").GroupName} name
 * @param {string} part
 * @returns {HTMLElement}
 */
function tabs(name, part) {
  /** @type {(label: string, to: string, isCurrent: boolean) => HTMLElement} */
  const tab = (label, to, isCurrent) =>
    h("a", { href: addressOf(name, to), "aria-current": isCurrent && "page" }, label);
  const all = [
    tab("Overview", "", part === ""),
    tab("Primitives", "primitives", part.startsWith("primitive")),
    tab("Load", "load", part === "load"),
  ];
  return h("nav", { class: "tabs", "aria-label": "Group" }, all);
}

const route = () => {
  const [, path = "", search = ""] = /^#\/?([^?]*)(.*)$/s.exec(location.hash) ?? [];
  const [namespace = "", group = "", part = ""] = path.split("/");
  const page = { query: Object.fromEntries(new URLSearchParams(search)), signal: leave() };
  const name = { namespace, group };
  const show = new Map([
    ["", groupPage],
    ["primitives", primitivesPage],
    ["primitive", primitivePage],
    ["load", loadPage],
  ]).get(part);
  const place = path && `${namespace}/${group}`;
  document.title = [part === "primitive" && page.query["name"], place, "Synod"].filter(Boolean).join(" · ");
  update(trail, h("a", { href: "#/" }, "Groups"), place && h("a", { href: addressOf(name) }, place));
  if (!path) main.replaceChildren(...groupsPage(page));
  else if (show) main.replaceChildren(tabs(name, part), ...show(page, name));
  else main.replaceChildren(h("h1", {}, "Page not found"), note("Start at the list of groups."));
};

const signIn = () => {
  const wasRejected = hasToken();
  setToken(null);
  leave();
  const input = h("input", { type: "password", required: true, autocomplete: "off", pattern: "\\s*[!-~]+\\s*" });
  const form = h(
    "form",
    { class: "stack" },
    wasRejected && h("p", { class: "problem", role: "alert" }, "The token is invalid or has expired."),
    h("p", {}, "The console shows what your token can read. To create one for a ServiceAccount:"),
    h("pre", {}, "kubectl create token NAME --audience=synod.dev"),
    h("label", { class: "field" }, h("span", {}, "Token"), input),
    h("button", { class: "primary" }, "Sign in"),
    note("This tab keeps the token until you close it."),
  );
  form.onsubmit = (event) => {
    event.preventDefault();
    setToken(input.value.trim());
    route();
  };
  main.replaceChildren(h("div", { class: "narrow" }, card("Sign in", form)));
  input.focus();
};

const applyTheme = (step = 0) => {
  const index = Math.max(0, THEMES.indexOf(localStorage.getItem(THEME) ?? ""));
  const name = THEMES[(index + step) % THEMES.length] ?? "";
  localStorage.setItem(THEME, name);
  document.documentElement.dataset["theme"] = name;
  theme.textContent = `Theme: ${name}`;
};

theme.addEventListener("click", () => applyTheme(1));
signOut.addEventListener("click", () => {
  setToken(null);
  route();
});
addEventListener(SIGN_IN, signIn);
addEventListener("hashchange", () => {
  route();
  main.focus({ preventScroll: true });
  scrollTo(0, 0);
});
addEventListener("keydown", (event) => {
  const search = main.querySelector("input");
  if (event.key !== "/" || event.target instanceof HTMLInputElement || !search) return;
  event.preventDefault();
  search.focus();
});
applyTheme();
route();
