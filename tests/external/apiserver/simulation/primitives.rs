//! The primitives of simulated partitions, without their data.

use std::collections::{BTreeMap, HashMap};

use prost::Message as _;
use prost::bytes::Bytes;
use synod_proto::keyspace::v1::CheckIdentityResponse;
use synod_proto::primitive::v1::{
    Command, CreateResponse, DeleteResponse, DescribeResponse, Description, Query, command, query,
};

use super::membership::Partition;

#[derive(Default)]
pub(super) struct Primitives {
    /// By primitive ID.
    existing: HashMap<Partition, BTreeMap<u64, Description>>,
    /// The number of create requests for each primitive ("namespace/group name").
    pub(super) create_requests: BTreeMap<String, u64>,
    /// Whether etcd's Auth protects all keyspaces.
    pub(super) has_etcd_auth: bool,
}

impl Primitives {
    /// Whether a partition has primitives.
    pub(super) fn exist(&self, partition: &Partition) -> bool {
        self.existing.get(partition).is_some_and(|existing| !existing.is_empty())
    }

    /// Handles a write. Returns `None` for operations that the operator does not use.
    pub(super) fn write(&mut self, partition: &Partition, command: Command) -> Option<Bytes> {
        let existing = self.existing.entry(partition.clone()).or_default();
        let answer = match command.operation? {
            command::Operation::Create(create) => {
                *self.create_requests.entry(format!("{} {}", partition.0, create.name)).or_default() += 1;
                let description = Description {
                    application: create.application,
                    kind: create.kind,
                    name: create.name,
                    primitive: command.primitive,
                    ..Description::default()
                };
                let created = existing.insert(command.primitive, description).is_none();
                CreateResponse { created }.encode_to_vec()
            }
            command::Operation::Delete(_) => {
                DeleteResponse { deleted: existing.remove(&command.primitive).is_some() }.encode_to_vec()
            }
            _ => return None,
        };
        Some(answer.into())
    }

    /// Handles a read. Returns `None` for operations that the operator does not use.
    pub(super) fn read(&self, partition: &Partition, query: &Query) -> Option<Bytes> {
        if let Some(query::Operation::KeyspaceCheckIdentity(_)) = &query.operation {
            let response = CheckIdentityResponse { enabled: self.has_etcd_auth, ..Default::default() };
            return Some(response.encode_to_vec().into());
        }
        let Some(query::Operation::Describe(describe)) = &query.operation else { return None };
        let is_of =
            |it: &&Description| describe.application.is_empty() || describe.application == it.application;
        let existing = self.existing.get(partition).into_iter().flat_map(BTreeMap::values);
        let primitives = existing.filter(is_of).cloned().collect();
        Some(DescribeResponse { primitives, next_page: 0 }.encode_to_vec().into())
    }
}
