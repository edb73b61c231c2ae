//! Internal: support for the tests of Synod. Its functions panic if they fail, unless they return a `Result`.
//!
//! ```text
//! let group = Group::of_partitions(3, 1).await;
//! let group = Group::default().with_tls("synod://default/sample/0").started(1).await.bootstrapped(1).await;
//! let group = Group::default().at_oldest_level().started(1).await.bootstrapped(1).await;
//! eventually("the node is ready", async || check(http::get(address, "/readyz").await?, |it| it.status == 200)).await;
//! ```
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, clippy::indexing_slicing)]

mod bootstrap;
mod certificates;
mod group;
pub mod http;
mod nodes;
pub mod ports;
mod processes;
mod waiting;

pub use bootstrap::{Bootstrap, Contact, GROUP, endpoint};
pub use certificates::{Certificates, Pair};
pub use group::{Group, GroupOf};
pub use nodes::{Addresses, Killable, Place, TestNode};
pub use processes::{NodeCommand, NodeProcess, Process, ProcessGroup};
pub use waiting::{
    Attempt, DEADLINE, check, eventually, eventually_blocking, eventually_blocking_within, soon,
};
