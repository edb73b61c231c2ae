// The parts of grpc-js that the client uses. The build bundles them into this module, with the timers of timers.ts.

export {
  type ChannelCredentials,
  Client,
  type ClientDuplexStream,
  credentials,
  Metadata,
  status,
  type StatusObject,
} from "@grpc/grpc-js";
