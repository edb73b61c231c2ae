//! How a client finds the replicas of a group.
//!
//! A [`Resolver`] provides the [`Topology`] of a group and its changes. By default, the client asks the controller,
//! and with [`credentials_dir`](crate::ClientBuilder::credentials_dir) or [`addresses`](crate::ClientBuilder::addresses) the nodes.
//! [`FixedResolver`] works without a controller, from a fixed list of addresses.
//!
//! The leaders in a topology are only hints. The replicas themselves report the current leader.

mod addresses;
mod controller;
mod fixed;
mod trust_override;

pub(crate) use addresses::{AddressResolver, Source, parse_listed, with_port};
pub(crate) use controller::ControllerResolver;
pub use fixed::FixedResolver;
pub(crate) use trust_override::TrustOverride;

use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

use bytes::Bytes;
use futures::future::{self, BoxFuture};
use futures::stream::BoxStream;
use synod_types::{Application, PartitionId, SlotTable, Term};

use crate::connection::trust::Trust;
use crate::error::Result;

/// Finds groups and reports changes of their topology.
pub trait Resolver: fmt::Debug + Send + Sync + 'static {
    /// Streams the current topology of a group, then its topology after each change. Without `name`, the only group of
    /// the namespace.
    ///
    /// The stream ends after an error. If the error is retryable, the client calls `watch` again.
    fn watch(&self, namespace: &str, name: Option<&str>) -> BoxStream<'static, Result<Topology>>;

    /// Returns the permissions of this client for a group, with those for `applications`. `None` if the replicas need
    /// none, which is the default.
    fn grant<'a>(
        &'a self,
        _namespace: &'a str,
        _name: &'a str,
        _applications: &'a BTreeSet<Application>,
    ) -> BoxFuture<'a, Result<Option<Grant>>> {
        Box::pin(future::ready(Ok(None)))
    }
}

/// Proves the permissions of a client to replicas.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Grant {
    /// The grant as signed by the controller.
    pub signed: Bytes,
    /// Time until it expires. The client renews it after about half of this time.
    pub lifetime: Duration,
}

/// The partitions and replicas of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Topology {
    /// The namespace of the group.
    pub namespace: String,
    /// The name of the group.
    pub name: String,
    /// Maps keys to partitions.
    pub slots: SlotTable,
    /// The partitions in the order of their IDs. Their number must match the slot table.
    pub partitions: Vec<PartitionTopology>,
    /// How to verify the replicas.
    pub trust: Trust,
}

/// The replicas of a partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PartitionTopology {
    /// The client address, `host:port`, of each replica.
    pub endpoints: Vec<String>,
    /// The client address of the leader, if known.
    pub leader: Option<String>,
    /// The term of that leader.
    pub term: Term,
}

impl Topology {
    /// The full name, `namespace/name`.
    pub fn full_name(&self) -> String {
        format!("{}/{}", self.namespace, self.name)
    }

    /// The replicas of a partition.
    pub(crate) fn partition(&self, id: PartitionId) -> PartitionTopology {
        let index = usize::try_from(id.get()).unwrap_or(usize::MAX);
        self.partitions.get(index).cloned().unwrap_or_default()
    }
}
