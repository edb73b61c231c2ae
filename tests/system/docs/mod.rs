//! Checks the README and the pages in `docs/`. The language of a code block selects the check:
//!
//! - `console`: lines that start with `$ ` run against `synod dev`. The other lines are their output.
//!   Those of the tutorial run on a cluster, in `tests/e2e`.
//! - `sh`: commands that need a cluster or other programs. Only their options of `synod` and targets of `make` are checked.
//! - `bash`: the README's commands for Kubernetes. `tests/e2e/run` runs them.
//! - `yaml`: manifests, which must be valid.
//! - `rust`: a part of an example of the client or the Paxos library, which `cargo test` compiles.

mod commands;
mod copies;
mod links;
mod manifests;
mod output;
mod recipes;
mod releases;
mod shells;
