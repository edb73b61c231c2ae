//! Tests with real nodes and the `synod` program. They are not a part of `cargo test`.
//!
//! Run all with `cargo test --test system`, and one suite with `cargo test --test system etcd::`.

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
