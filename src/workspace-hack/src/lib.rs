//! Internal: enables the features that only the dependencies of tests would enable, so that `cargo test` reuses all that
//! `cargo run` has compiled. `tests/offline/project/builds.rs` names those that are missing.
//!
//! No crate depends on this one. So it has no effect on `cargo install`, or on a build with `--package synod`.

#[cfg(feature = "rand_core")]
use rand_core as _;
#[cfg(feature = "semver")]
use semver as _;
#[cfg(feature = "synod-client")]
use synod_client as _;
