//! The code that the suites with real processes share.

pub mod interface;
pub mod manual;
pub mod running;
pub mod workload;

// Only the target `hosts` uses it, but a dev-dependency cannot be optional.
#[cfg(all(feature = "cluster", target_os = "linux"))]
use tokio_tun as _;
