// The error type of the client.

/** The category of an error. The page "Operations and errors" of the manual describes each code. */
export type ErrorCode =
  | "INVALID"
  | "NOT_FOUND"
  | "ALREADY_EXISTS"
  | "CONFLICT"
  | "FORBIDDEN"
  | "NOT_HELD"
  | "EXPIRED"
  | "WRONG_PARTITION"
  | "UNAVAILABLE"
  | "TIMEOUT"
  | "RESOURCE_EXHAUSTED"
  | "COMPACTED"
  | "SESSION_NOT_FOUND"
  | "STALE_SEQUENCE"
  | "UNAUTHENTICATED"
  | "NOT_SUPPORTED"
  | "CORRUPT"
  | "CANCELLED"
  | "INTERNAL"
  | "LOCKED";

const TEMPORARY: readonly ErrorCode[] = ["UNAVAILABLE", "TIMEOUT", "RESOURCE_EXHAUSTED", "WRONG_PARTITION", "LOCKED"];

/** The error of every operation. The client has already retried the operation until its timeout. */
export class SynodError extends Error {
  override readonly name = "SynodError";
  /** The category of the error. */
  readonly code: ErrorCode;
  /** The write might have been executed, or might still be: read the state before you repeat it. Never for a read. */
  readonly mayHaveHappened: boolean;
  /** Nothing has changed and the cause can pass, so it is safe and useful to repeat the operation. */
  readonly retryable: boolean;

  constructor(code: ErrorCode, message: string, details: { mayHaveHappened?: boolean; cause?: unknown } = {}) {
    super(message, details.cause === undefined ? undefined : { cause: details.cause });
    this.code = code;
    this.mayHaveHappened = details.mayHaveHappened ?? false;
    this.retryable = TEMPORARY.includes(code) && !this.mayHaveHappened;
  }
}

/** The `NOT_FOUND` of a whole primitive. */
export class UnknownPrimitive extends SynodError {}

/** Whether `error` is a {@link SynodError}, and has one of the codes if any are given. */
export function isSynodError(error: unknown, ...codes: ErrorCode[]): error is SynodError {
  return error instanceof SynodError && (codes.length === 0 || codes.includes(error.code));
}

/** Whether a later call can succeed. A write might have happened, so repeat only an idempotent one. */
export function canPass(error: unknown): boolean {
  return isSynodError(error, ...TEMPORARY, "SESSION_NOT_FOUND");
}

export function messageOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}

/** For a failure that needs no handling, because a timeout on the server has the same effect. */
export function ignore(): void {
  return undefined;
}
