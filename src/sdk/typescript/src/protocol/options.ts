// The options of operations. A call takes only `Limits`, so a method that does not list its options does not compile.

import { SynodError } from "../errors.js";
import { bounded, invalid } from "./messages.js";

/** Options of every operation. */
export interface CallOptions {
  /** Aborts the operation, which then fails with `CANCELLED`. */
  signal?: AbortSignal;
  /** Time limit with all retries, in addition to a wait time. Default: that of the client. */
  timeoutMs?: number;
}

declare const CHECKED: unique symbol;

/** What remains of checked options for the call itself. */
export type Limits = CallOptions & { readonly [CHECKED]: true };

/** The names of the options in `O` that are not in `Base`. */
export type Names<O, Base = object> = Record<Exclude<keyof O, keyof Base | symbol>, true>;

/** An argument with these names, which is required if there are any. */
export type Own<O, Base = CallOptions> = [keyof Names<O, Base>] extends [never] ? [] : [Names<O, Base>];

/** `old?.version` and the result of `tryAcquire` can be `undefined`, which must not turn into "no condition". */
const CONDITIONS = ["ifVersion", "ifFence", "ifValue", "ifSequence", "ifSubjectSequence"];

const CALL: Names<CallOptions> = { signal: true, timeoutMs: true };

/** The limits of a call that the client makes by itself. */
export function limitsOf(signal?: AbortSignal, timeoutMs?: number): Limits {
  return { signal, timeoutMs } as Limits;
}

/** Throws `INVALID` if a property is not among the names. */
export function checkNames<O>(given: O, names: Names<O>): void {
  rejectUnknown(given, names, names);
}

/** Checks the options of an operation. `own` names those that not every operation has. */
export function checked<O extends CallOptions>(options: O, ...own: Own<O>): Limits;
export function checked(options: CallOptions, own: object = CALL): Limits {
  return checkedWith(options, CALL, own);
}

/** As `checked`, for a kind of operations that share the names in `base`. */
export function checkedWith(options: CallOptions, base: Names<CallOptions>, own: object = base): Limits {
  rejectUnknown(options, own, base);
  if ("ifFence" in options) checkFence(options.ifFence);
  const { signal, timeoutMs } = options;
  if (signal !== undefined && !(signal instanceof AbortSignal)) throw invalid("signal", signal, "an AbortSignal");
  if (timeoutMs !== undefined) bounded("timeoutMs", timeoutMs, 1);
  return limitsOf(signal, timeoutMs);
}

function checkFence(given: unknown): void {
  const { lock, fence } = Object(given) as { lock?: unknown; fence?: unknown };
  if (typeof lock !== "string" || lock === "" || fence === undefined)
    throw invalid("ifFence", given, "a held lock, a leadership, or { lock, fence }");
}

/** Also rejects a name whose value is `undefined`: `clear({ prefix })` must fail in each run of a program. */
function rejectUnknown(given: unknown, own: object, base: object): void {
  if (typeof given !== "object" || given === null || Symbol.iterator in given)
    throw invalid("the last argument", given, "an object with options");
  for (const name in given) {
    if (Object.hasOwn(own, name) || Object.hasOwn(base, name)) continue;
    throw new SynodError("INVALID", `unknown option "${name}": use ${Object.keys({ ...own, ...base }).join(", ")}`);
  }
  checkDefined(given, CONDITIONS);
}

/** Throws `INVALID` if one of these properties is there, but `undefined`. Without them, an operation changes more data. */
export function checkDefined(given: object, names: readonly string[]): void {
  for (const name of names) {
    if (name in given && (given as Record<string, unknown>)[name] === undefined)
      throw invalid(
        name,
        undefined,
        `${name === "ifVersion" ? "0 for missing data" : "a value"}, or omit the property`,
      );
  }
}

/** Returns the properties that have a value, so that they can be passed on as options. */
export function defined<T extends object>(given: T): T {
  return Object.fromEntries(Object.entries(given).filter(([, value]) => value !== undefined)) as T;
}

/** Throws `INVALID` unless the argument is a function. */
export function checkFunction(name: string, value: unknown): void {
  if (typeof value !== "function") throw invalid(name, value, "a function");
}
