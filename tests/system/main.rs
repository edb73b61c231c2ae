//! Tests with real nodes and the `synod` program. Run one suite with `cargo test --workspace --test system etcd::`.

mod access;
mod atomix_2019;
mod cli;
#[path = "../compat/mod.rs"]
mod compat;
mod dev;
mod docs;
mod etcd;
mod processes;
mod sdk;
