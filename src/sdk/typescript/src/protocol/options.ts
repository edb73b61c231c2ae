// The options of operations. A call takes only `Limits`, so a method that does not list its options does not compile.

import { SynodError } from "../errors.js";
import { bounded, invalid } from "./messages.js";
import { isMisspelling } from "./spelling.js";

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

const CALL: Names<CallOptions> = { signal: true, timeoutMs: true };

/** The warnings so far. The process emits each one once. */
const reported = new Set<string>();
const WARNINGS_MAX = 1000;

/** The limits of a call that the client makes by itself. */
export function limitsOf(signal?: AbortSignal, timeoutMs?: number): Limits {
  return { signal, timeoutMs } as Limits;
}

/**
 * Warns of a property that is not among the names. Throws `INVALID` if it is a likely misspelling of one.
 *
 * Without each of the `guards`, an operation changes more data. If one is missing, any unknown name counts as its misspelling.
 */
export function checkNames<O>(given: O, names: Names<O>, ...guards: string[]): void {
  reportUnknown(given, names, names, guards);
}

/** Checks the options of an operation. `own` names those that not every operation has. */
export function checked<O extends CallOptions>(options: O, ...own: Own<O>): Limits;
export function checked(options: CallOptions, own: object = CALL): Limits {
  return checkedWith(options, CALL, own);
}

/** As `checked`, for a kind of operations that share the names in `base`. */
export function checkedWith(options: CallOptions, base: Names<CallOptions>, own: object = base): Limits {
  reportUnknown(options, own, base);
  const { signal, timeoutMs } = options;
  if (signal !== undefined && !(signal instanceof AbortSignal)) throw invalid("signal", signal, "an AbortSignal");
  if (timeoutMs !== undefined) bounded("timeoutMs", timeoutMs, 1);
  return limitsOf(signal, timeoutMs);
}

function reportUnknown(given: unknown, own: object, base: object, guards?: string[]): void {
  if (typeof given !== "object" || given === null) throw invalid("the last argument", given, "an object with options");
  const values = given as Record<string, unknown>;
  for (const name in values) {
    if (Object.hasOwn(own, name) || Object.hasOwn(base, name) || values[name] === undefined) continue;
    const known = Object.keys({ ...own, ...base });
    const problem = `unknown option "${name}": use ${known.join(", ")}`;
    if (
      known.some(
        (meant) => values[meant] === undefined && (guards?.includes(meant) === true || isMisspelling(name, meant)),
      )
    )
      throw new SynodError("INVALID", problem);
    if (reported.has(problem) || reported.size >= WARNINGS_MAX) continue;
    reported.add(problem);
    process.emitWarning(`synod: ${problem}`, { code: "SYNOD_UNKNOWN_OPTION" });
  }
}

/** Throws `INVALID` unless the argument is a function. */
export function checkFunction(name: string, value: unknown): void {
  if (typeof value !== "function") throw invalid(name, value, "a function");
}
