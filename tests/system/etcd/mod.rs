//! The gateway for etcd clients. Its responses are compared with those of a real etcd, and with recorded ones.
//!
//! Tests that run etcd are ignored by default. `ETCD=path cargo test --test system -- --ignored real_etcd` runs the short ones.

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
