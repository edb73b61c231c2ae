// What a function of the program has thrown, which can be any value.

const CAUSES_MAX = 16;
const STACK_BYTES = 16 << 10;
const STORED_BYTES = 1024;

function property(error: unknown, name: string): unknown {
  try {
    return Reflect.get(Object(error) as object, name);
  } catch {
    return undefined;
  }
}

function textOf(error: unknown): string {
  try {
    return String(error);
  } catch {
    return "a value without a text";
  }
}

/** Returns the start of a text as a well-formed string of at most this size in UTF-8. */
export function cut(text: string, bytes: number): string {
  const buffer = Buffer.alloc(bytes);
  return buffer.toString("utf8", 0, buffer.write(text));
}

/** Returns the error, its cause, and so on. */
export function chainOf(error: unknown): unknown[] {
  const chain = [error];
  while (chain.length < CAUSES_MAX) {
    const cause = property(chain.at(-1), "cause");
    if (cause === undefined || chain.includes(cause)) break;
    chain.push(cause);
  }
  return chain;
}

/** The types and messages of an error and its causes, as the server stores them. */
export function summaryOf(error: unknown): string {
  return cut(chainOf(error).map(textOf).join(": "), STORED_BYTES);
}

/** The message of an error, a `note`, and then the stacks. Other properties can have secrets, such as those of a request. */
export function reportOf(error: unknown, note = ""): string {
  const headline = cut(textOf(property(error, "message") ?? error), STACK_BYTES) + note;
  if (typeof error !== "object") return headline;
  const stacks = chainOf(error).map((each) => textOf(property(each, "stack") ?? each));
  return `${headline}\n${cut(stacks.join("\ncaused by: "), STACK_BYTES)}`;
}
