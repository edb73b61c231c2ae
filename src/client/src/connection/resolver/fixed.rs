//! A resolver with a fixed list of addresses.

use futures::StreamExt as _;
use futures::stream::{self, BoxStream};
use synod_types::{ErrorCode, SlotTable};

use super::{PartitionTopology, Resolver, Topology};
use crate::connection::trust::Trust;
use crate::error::{Error, Result};

/// A resolver for one group that never changes. Use it without a controller, for example in tests.
///
/// The client finds the leaders by asking the replicas.
#[derive(Clone, Debug)]
pub struct FixedResolver {
    topology: Topology,
}

impl FixedResolver {
    /// A group with `partitions` partitions, in which every node has a replica of each partition and serves plain text.
    /// `endpoints` are the client addresses of the nodes, as `host:port`.
    ///
    /// # Errors
    /// [`ErrorCode::Invalid`] if the number of partitions is not 1 to 32768, or if there is no endpoint.
    pub fn new(
        namespace: impl Into<String>,
        name: impl Into<String>,
        partitions: u32,
        endpoints: impl IntoIterator<Item = impl Into<String>>,
    ) -> Result<Self> {
        let slots = SlotTable::new(partitions)?;
        let endpoints: Vec<String> = endpoints.into_iter().map(Into::into).collect();
        if endpoints.is_empty() {
            return Err(Error::new(
                ErrorCode::Invalid,
                "no endpoint: specify the address of at least one node",
            ));
        }
        let partition = PartitionTopology { endpoints, ..PartitionTopology::default() };
        let partitions = (0..partitions).map(|_| partition.clone()).collect();
        let (namespace, name) = (namespace.into(), name.into());
        Ok(Self::from_topology(Topology { namespace, name, slots, partitions, trust: Trust::plain_text() }))
    }

    /// A group with this topology.
    pub const fn from_topology(topology: Topology) -> Self {
        Self { topology }
    }
}

impl Resolver for FixedResolver {
    fn watch(&self, namespace: &str, name: Option<&str>) -> BoxStream<'static, Result<Topology>> {
        let known = &self.topology;
        if namespace != known.namespace || name.is_some_and(|name| name != known.name) {
            let requested = name.unwrap_or_default();
            let message = format!(
                "group \"{namespace}/{requested}\" not found: the only group is \"{}\"",
                known.full_name()
            );
            return stream::once(async { Err(Error::new(ErrorCode::NotFound, message)) }).boxed();
        }
        let topology = self.topology.clone();
        stream::once(async { Ok(topology) }).chain(stream::pending()).boxed()
    }
}
