// The worker thread that renews claims and extends messages. It has its own connection, so the program's event loop can block.
// The build bundles this file into the string of renewal-source.js.

import { type MessagePort, parentPort, workerData } from "node:worker_threads";
import { ignore, messageOf } from "../errors.js";
import { type Mandate, serve } from "../primitives/deputy-thread.js";
import { Core } from "./core.js";
import { Failure } from "./failure.js";
import { limitsOf } from "./options.js";
import { type Claim, Deadline, hasEnded, renew, SAFE } from "./renewal.js";
import type { Settings } from "./settings.js";
import { clearTimeout, setTimeout } from "./timers.js";
import { Linked, pause } from "./waiting.js";

export interface Job {
  claims: Claim[];
  leaseMs: number;
  deadline: SharedArrayBuffer;
}

/** Starts a job, or stops it if there is none. */
export interface Order {
  id: number;
  job?: Job;
}

/** Connects a worker of a queue or consumer. */
export interface Attachment {
  port: MessagePort;
  mandate: Mandate;
}

export type Report = "ready" | { id: number; lost: string };

const RETRY_MS = 100;

const core = new Core(workerData as Settings, { logger: { debug: ignore, info: ignore, warn: ignore } });
const jobs = new Map<number, AbortController>();

function report(message: Report): void {
  parentPort?.postMessage(message);
}

async function keep(id: number, { claims, leaseMs, deadline: memory }: Job, signal: AbortSignal): Promise<void> {
  const deadline = new Deadline(memory);
  const untilDue = (): number => deadline.left() - (SAFE - 1 / 3) * leaseMs;
  let problem = "the process was paused, or the server was too slow";
  await pause(untilDue(), signal);
  for (let left; (left = deadline.left()) > 0 && !signal.aborted;) {
    try {
      // A call outlasts its time limit after a pause of the process. The report of the loss must not wait for that.
      const late = new Linked(signal);
      const timer = setTimeout(() => late.abort(new Failure("CANCELLED", problem)), left);
      const renewed = renew(core, claims, leaseMs, limitsOf(late.signal, Math.ceil(left))).finally(() => {
        clearTimeout(timer);
        late.unlink();
      });
      deadline.left(await renewed);
      await pause(untilDue(), signal);
    } catch (error) {
      problem = messageOf(error);
      if (hasEnded(error)) deadline.end();
      await pause(Math.min(RETRY_MS, deadline.left()), signal);
    }
  }
  jobs.delete(id);
  if (!signal.aborted) report({ id, lost: `it was not renewed: ${problem}` });
}

parentPort?.on("message", (order: Order | Attachment) => {
  if ("port" in order) {
    serve(core, order.port, order.mandate);
    return;
  }
  const { id, job } = order;
  if (!job) {
    jobs.get(id)?.abort();
    return;
  }
  const stop = new AbortController();
  jobs.set(id, stop);
  void keep(id, job, stop.signal);
});

// A failure is not final: each renewal connects again.
void core
  .connect(limitsOf())
  .catch(ignore)
  .then(() => report("ready"));
