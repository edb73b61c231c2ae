// The time at which a listing starts, as a viewer enters it.

import { ApiError } from "./api.js";

/** @type {Record<string, number>} */
const UNITS = { s: 1000, m: 60_000, h: 3_600_000, d: 86_400_000 };

const TIME = /^(\d{4}-\d\d-\d\d)(?:[T ](\d\d:\d\d(?::\d\d(?:\.\d+)?)?))? ?(?:Z|UTC|([+-]\d\d:\d\d))?$/;

/**
 * @param {string} text A duration before now, or a time. The default zone is UTC, as in the tables.
 * @returns {number | undefined} Milliseconds since 1970. Undefined for an empty text.
 */
export function sinceOf(text) {
  if (text.trim() === "") return undefined;
  const [, number, unit = ""] = /^(\d+)([smhd])$/.exec(text.trim()) ?? [];
  if (number) return Math.max(0, Date.now() - Number(number) * (UNITS[unit] ?? 0));
  const [, day = "", time = "00:00", zone = "Z"] = TIME.exec(text.trim()) ?? [];
  const parsed = Date.parse(`${day}T${time}${zone}`);
  // Browsers take February 30 for a day in March.
  if (Number.isNaN(parsed) || new Date(day).getUTCDate() !== Number(day.slice(8)))
    throw new ApiError(
      "INVALID",
      'invalid parameter "since": use a duration such as 15m, or a time such as 2026-05-17 03:00',
    );
  return Math.max(0, parsed);
}
