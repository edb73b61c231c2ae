//! Tests of the client against real nodes.

mod cluster;
mod collections;
mod details;
mod elections;
mod events;
mod exactly_once;
mod fences;
mod grants;
mod keyspace;
mod lock_all;
mod lock_recovery;
mod locks;
mod loops;
mod objects;
mod partitions;
mod programs;
mod proxy;
mod ranges;
pub(crate) mod resolver;
mod runtimes;
mod sketches;
mod streams;
mod tls;
mod tour;
mod transactions;
mod without_watches;
mod workers;
