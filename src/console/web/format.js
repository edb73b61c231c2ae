// Numbers, sizes and times as text.

const WHOLE = new Intl.NumberFormat("en-US");
const ROUGH = new Intl.NumberFormat("en-US", { maximumSignificantDigits: 3 });

/**
 * @param {string | number | bigint} number A string has decimal digits.
 * @returns {string}
 */
export function count(number) {
  return WHOLE.format(typeof number === "string" ? BigInt(number) : number);
}

/**
 * @param {string | number} number
 * @param {string} noun
 * @returns {string}
 */
export function counted(number, noun) {
  return `${count(number)} ${noun}${Number(number) === 1 ? "" : "s"}`;
}

/**
 * @param {number} number
 * @returns {string}
 */
export function rough(number) {
  return ROUGH.format(number);
}

/**
 * @param {string | number} bytes
 * @returns {string}
 */
export function size(bytes) {
  const power = Math.min(4, Math.floor(Math.log2(Math.max(1, Number(bytes))) / 10));
  const number = Number(bytes) / 1024 ** power;
  return `${number < 1000 ? rough(number) : count(Math.round(number))} ${["B", "KiB", "MiB", "GiB", "TiB"][power] ?? ""}`;
}

/**
 * @param {number} seconds
 * @returns {string}
 */
export function duration(seconds) {
  if (seconds < 1) return `${rough(seconds * 1000)} ms`;
  if (seconds < 120) return `${rough(seconds < 10 ? seconds : Math.round(seconds))} s`;
  if (seconds < 7200) return `${Math.round(seconds / 60)} min`;
  return seconds < 172_800 ? `${Math.round(seconds / 3600)} h` : `${count(Math.round(seconds / 86_400))} days`;
}

/**
 * @param {string | number} time RFC 3339, or milliseconds since 1970.
 * @returns {string}
 */
export function ago(time) {
  return `${duration(Math.max(1, Math.round((Date.now() - new Date(time).getTime()) / 1000)))} ago`;
}

/**
 * @param {string | number} time RFC 3339, or milliseconds since 1970.
 * @returns {string} The date and time in UTC, as manifests and logs have it.
 */
export function moment(time) {
  const date = new Date(time);
  return Number.isNaN(date.getTime()) ? String(time) : `${date.toISOString().slice(0, 19).replace("T", " ")} UTC`;
}

/**
 * @param {number} milliseconds Since 1970.
 * @returns {string} The local time of day.
 */
export function clock(milliseconds) {
  return new Date(milliseconds).toLocaleTimeString("en-GB");
}

/**
 * @param {string} name Such as "deadLettered", "NoQuorum" or "LEASE_EXPIRED".
 * @returns {string} Lowercase words.
 */
export function words(name) {
  return name
    .replace(/([a-z])([A-Z\d])|(\d)([A-Z])/g, "$1$3 $2$4")
    .replaceAll("_", " ")
    .toLowerCase();
}
