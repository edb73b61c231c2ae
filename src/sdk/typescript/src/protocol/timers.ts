// The real timers and clocks, which the fake ones of a test do not replace.

import { runInThisContext } from "node:vm";

/** Jest has its own global object, and can replace its timers before this module loads. */
const real = runInThisContext("globalThis") as typeof globalThis;

export const setTimeout: typeof globalThis.setTimeout = real.setTimeout;
export const clearTimeout: typeof globalThis.clearTimeout = real.clearTimeout;
export const setInterval: typeof globalThis.setInterval = real.setInterval;
export const clearInterval: typeof globalThis.clearInterval = real.clearInterval;
export const setImmediate: typeof globalThis.setImmediate = real.setImmediate;
export const nextTick: (callback: () => void) => void = real.process.nextTick.bind(real.process);
export const hrtime: NodeJS.HRTime = real.process.hrtime;
export const Date: DateConstructor = real.Date;
