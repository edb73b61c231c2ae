// Logs, the connection state and traces.

import { trace } from "@opentelemetry/api";
import { connect } from "synod-client";

await using client = await connect({ logger: console, tracer: trace.getTracer("synod") });
client.on("disconnected", (cause) => console.log(cause.code));
console.log(client.connected); // true
