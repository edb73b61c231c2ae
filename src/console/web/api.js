// Requests to the server of the console. The token stays in this tab, and is never in a URL or a cookie.

/** @typedef {Record<string, string | number | undefined>} Query */

/**
 * The start of stored bytes.
 * @typedef {{size: number, hex: string}} Bytes
 */

const TOKEN = "synod.token";

/** An error that the server has returned, or that it cannot be reached. */
export class ApiError extends Error {
  /**
   * @param {string} code
   * @param {string} message
   */
  constructor(code, message) {
    super(message);
    this.code = code;
  }
}

/** @returns {boolean} */
export function hasToken() {
  return sessionStorage.getItem(TOKEN) !== null;
}

/**
 * @param {string | null} token
 * @returns {void}
 */
export function setToken(token) {
  if (token === null) sessionStorage.removeItem(TOKEN);
  else sessionStorage.setItem(TOKEN, token);
}

/**
 * @param {Query} query
 * @returns {string} With its question mark, unless it is empty.
 */
export function queryText(query) {
  const given = Object.entries(query).filter(([, value]) => value !== undefined && value !== "");
  const text = new URLSearchParams(given.map(([name, value]) => [name, String(value)])).toString();
  return text && `?${text}`;
}

/**
 * @param {string} text
 * @returns {unknown}
 */
function parse(text) {
  /** @type {unknown} */
  const value = JSON.parse(text);
  const { error } = /** @type {{error?: {code: string, message: string}}} */ (value);
  if (error) throw new ApiError(error.code, error.message);
  return value;
}

/**
 * @param {string} route
 * @param {Query} query
 * @param {AbortSignal} signal
 * @returns {Promise<Response>}
 */
async function send(route, query, signal) {
  const token = sessionStorage.getItem(TOKEN);
  const headers = new Headers(token === null ? {} : { authorization: `Bearer ${token}` });
  const response = await fetch(`api/${route}${queryText(query)}`, { headers, signal }).catch(() => {
    throw new ApiError("UNAVAILABLE", "cannot reach the console: check that its server and your tunnel still run");
  });
  if (response.ok) return response;
  if (response.headers.get("content-type") === "application/json") parse(await response.text());
  throw new ApiError("UNAVAILABLE", `unexpected HTTP status ${response.status}`);
}

/**
 * @template T
 * @param {string} route
 * @param {Query} query
 * @param {AbortSignal} signal
 * @returns {Promise<T>}
 */
export async function get(route, query, signal) {
  const response = await send(route, query, AbortSignal.any([signal, AbortSignal.timeout(20_000)]));
  return /** @type {T} */ (parse(await response.text()));
}

/**
 * The lines of a watch.
 * @param {string} route
 * @param {Query} query
 * @param {AbortSignal} signal
 * @returns {AsyncGenerator<unknown, void>}
 */
export async function* watch(route, query, signal) {
  const { body } = await send(`watch/${route}`, query, signal);
  const reader = body?.pipeThrough(new TextDecoderStream()).getReader();
  let rest = "";
  for (let chunk = await reader?.read(); chunk?.value !== undefined; chunk = await reader?.read()) {
    const lines = (rest + chunk.value).split("\n");
    rest = lines.pop() ?? "";
    for (const line of lines) yield parse(line);
  }
}
