// Runs all tests in one process, so that they share one group.

import "./types.js";
import "./local-copy.js";
import "./messaging.js";
import "./ownership.js";
import "./loops.js";
import "./scopes.js";
import "./calls.js";
import "./jobs.js";
import "./setup.js";
import "./cancellation.js";
import "./observing.js";
import "./faults.js";
import "./input.js";
import "./pod.js";
import "./machines.js";
import "./credentials.js";
import "./programs.js";
import "./methods.js";
