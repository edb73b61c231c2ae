//! End-to-end tests of `synod dev`: the binary with its node processes and signals.

mod audit;
mod console;
mod controller;
mod input;
mod lifecycle;
mod limits;
mod malformed_connections;
mod manifests;
mod parent;
mod protocols;
mod quorums;
mod sets;
mod startup_errors;
