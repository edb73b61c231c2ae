//! The gateway for etcd clients. Its responses are compared with those of a real etcd: live if the variable `ETCD` is the path
//! of the program, and otherwise with recorded ones. `.ci/run` builds etcd and sets the variable.

mod authority;
mod differential;
mod election;
mod epochs;
mod exact;
mod failing;
mod histories;
mod http;
mod kills;
mod large;
mod maintenance;
mod members;
mod metrics;
mod moves;
mod requests;
mod server;
mod snapshots;
mod statuses;
mod threads;
mod tls;
mod watches;
mod websocket;
