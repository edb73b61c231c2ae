// Log messages. They never contain values or tokens.

import { debuglog } from "node:util";
import { invalid } from "./messages.js";

/** Receives the log messages of a client. `console` is one, and so are the loggers of pino and winston. */
export interface Logger {
  /** A single retry. */
  debug(message: string): void;
  /** The end of a problem. */
  info(message: string): void;
  /** A lost connection, lock, leadership or message, a stale watch, a failed job or a failed cleanup. */
  warn(message: string): void;
}

const LEVELS = ["debug", "info", "warn"] as const;
const debug = debuglog("synod");

const STANDARD: Logger = {
  debug: (message) => debug("%s", message),
  info: (message) => debug("%s", message),
  warn: (message) => console.warn(message),
};

/** Returns a logger that adds a prefix, and never throws. */
export function safeLogger(logger: Logger = STANDARD): Logger {
  if (LEVELS.some((level) => typeof (Object(logger) as Partial<Logger>)[level] !== "function"))
    throw invalid("logger", logger, "an object with the methods debug, info and warn, such as console");
  const at = (level: keyof Logger) => (message: string) => {
    try {
      logger[level](`synod: ${message}`);
    } catch {
      // A broken logger must not interrupt a cleanup.
    }
  };
  return { debug: at("debug"), info: at("info"), warn: at("warn") };
}
