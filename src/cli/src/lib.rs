//! The client commands of the binary `synod`, and its load generator. They do not depend on the node.

pub mod bench;
pub mod commands;
pub mod exit;
mod field_names;
mod files;
mod input;
pub mod kubectl;
mod manifests;
mod output;
mod progress;
pub mod signals;
mod stop;
mod syntax;
pub mod target;

pub use input::size;
pub use syntax::{parse, with_shared_rules};

/// The version for `--version`. An unoptimized build says so, because it is many times slower.
pub const VERSION: &str = if cfg!(unoptimized) {
    concat!(env!("CARGO_PKG_VERSION"), " (unoptimized build)")
} else {
    env!("CARGO_PKG_VERSION")
};
