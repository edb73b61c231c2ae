//! Tests that start no server. Run one suite with `cargo test --workspace --test offline fuzz::`.

mod faults;
mod fuzz;
mod project;
mod proto;
