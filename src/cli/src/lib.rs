//! The client commands of the binary `synod`, and its load generator. They depend on no server crate.

pub mod bench;
pub mod commands;
pub mod exit;
mod input;
pub mod kubectl;
mod output;
mod progress;
pub mod target;
