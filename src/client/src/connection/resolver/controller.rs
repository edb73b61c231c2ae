//! A resolver that asks the controller: the operator or `synod dev`.

use std::collections::BTreeSet;

use futures::future::BoxFuture;
use futures::stream::{self, BoxStream};
use futures::{StreamExt as _, TryStreamExt as _};
use synod_proto::controller::v1 as wire;
use synod_types::{Application, ErrorCode, PartitionId, Reason, Slot, SlotTable, Term};

use super::{Grant, PartitionTopology, Resolver, Topology};
use crate::connection::trust::Trust;
use crate::controller::Controller;
use crate::error::{Error, Result};

/// Gets the topology from the controller and watches its changes.
#[derive(Clone, Debug)]
pub(crate) struct ControllerResolver {
    controller: Controller,
}

impl ControllerResolver {
    pub(crate) const fn new(controller: Controller) -> Self {
        Self { controller }
    }
}

impl Resolver for ControllerResolver {
    fn watch(&self, namespace: &str, name: Option<&str>) -> BoxStream<'static, Result<Topology>> {
        let controller = self.controller.clone();
        let (namespace, name) = (namespace.to_owned(), name.unwrap_or_default().to_owned());
        stream::once(async move {
            // Get the group by name first. A watch cannot report that a group does not exist.
            let group = controller.group(&namespace, &name).await?;
            let changes = controller.watch_groups(&group.namespace, &group.name).await?;
            let deleted = group.name.clone();
            let changes = changes.map(move |change| {
                let change = change?;
                if change.deleted {
                    return Err(Error::new(ErrorCode::NotFound, format!("group \"{deleted}\" was deleted")));
                }
                topology(change.group.unwrap_or_default())
            });
            Ok::<_, Error>(stream::once(async move { topology(group) }).chain(changes).chain(watch_ended()))
        })
        .try_flatten()
        .boxed()
    }

    fn grant<'a>(
        &'a self,
        namespace: &'a str,
        name: &'a str,
        applications: &'a BTreeSet<Application>,
    ) -> BoxFuture<'a, Result<Option<Grant>>> {
        let applications = applications.iter().map(|application| application.as_str().to_owned());
        Box::pin(self.controller.grant(namespace, name, applications.collect()))
    }
}

/// The controller never ends a watch normally, so the end of the stream is an error.
fn watch_ended() -> impl futures::Stream<Item = Result<Topology>> {
    stream::once(async { Err(Error::new(ErrorCode::Unavailable, "the controller ended the watch")) })
}

/// Validates the description of a group.
fn topology(group: wire::Group) -> Result<Topology> {
    // The members of a hibernated group have no addresses.
    let mut members = group.partitions.iter().flat_map(|partition| &partition.members).peekable();
    if members.peek().is_some() && members.all(|member| member.endpoint.is_empty()) {
        let message = format!("group \"{}\" has no nodes: {}", group.name, group.message);
        return Err(Reason::NoNodes.error(message).into());
    }
    let partitions = u32::try_from(group.partitions.len()).unwrap_or(u32::MAX);
    let mut moved = Vec::with_capacity(group.moved_slots.len());
    for wire::MovedSlot { slot, partition } in group.moved_slots {
        let slot = u16::try_from(slot).map_err(|_| inconsistent(&group.name))?;
        moved.push((Slot(slot), PartitionId(partition)));
    }
    let slots = SlotTable::with_moves(partitions, group.slots, moved)
        .map_err(|error| Error::from(error).context(format!("group \"{}\"", group.name)))?;
    let in_order = (0..).zip(&group.partitions).all(|(id, partition)| partition.id == id);
    if !in_order {
        return Err(inconsistent(&group.name));
    }
    let partitions = group.partitions.into_iter().map(partition).collect();
    let trust = Trust::ca_or_plain_text(&group.ca_pem)
        .map_err(|error| error.context(format!("group \"{}\"", group.name)))?;
    Ok(Topology { namespace: group.namespace, name: group.name, slots, partitions, trust })
}

fn partition(partition: wire::Partition) -> PartitionTopology {
    let is_leader = |member: &&wire::Member| member.id == partition.leader && partition.leader != 0;
    let leader = partition.members.iter().find(is_leader).map(|member| member.endpoint.clone());
    let endpoints = partition.members.into_iter().map(|member| member.endpoint);
    PartitionTopology {
        endpoints: endpoints.filter(|endpoint| !endpoint.is_empty()).collect(),
        leader: leader.filter(|leader| !leader.is_empty()),
        term: Term(partition.term),
    }
}

fn inconsistent(group: &str) -> Error {
    let message = format!("the controller returned an inconsistent description of group \"{group}\"");
    Error::new(ErrorCode::Internal, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn group() -> wire::Group {
        let member =
            |id: u64, endpoint: &str| wire::Member { id, endpoint: endpoint.into(), ..Default::default() };
        let partition = |id| wire::Partition {
            id,
            placement: None,
            leader: 2,
            term: 5,
            members: vec![member(1, "a:1"), member(2, "b:1"), member(3, "")],
        };
        wire::Group {
            namespace: "default".into(),
            name: "sample".into(),
            slots: 32_766,
            partitions: (0..3).map(partition).collect(),
            ..Default::default()
        }
    }

    #[test]
    fn topology_matches_the_description_of_the_controller() {
        let topology = topology(group()).unwrap();
        assert_eq!(topology.full_name(), "default/sample");
        assert_eq!(topology.slots, SlotTable::new(3).unwrap());
        let expected = PartitionTopology {
            endpoints: vec!["a:1".into(), "b:1".into()],
            leader: Some("b:1".into()),
            term: Term(5),
        };
        assert_eq!(topology.partitions, vec![expected; 3]);
    }

    #[test]
    fn topology_rejects_an_inconsistent_description() {
        let mut swapped = group();
        swapped.partitions.swap(0, 1);
        let far = wire::MovedSlot { slot: 70_000, partition: 0 };
        let wrong = [
            wire::Group { slots: 7, ..group() },
            wire::Group { partitions: Vec::new(), ..group() },
            wire::Group { moved_slots: vec![far], ..group() },
            wire::Group { ca_pem: "no certificate".into(), ..group() },
            swapped,
        ];
        for group in wrong {
            assert!(topology(group.clone()).is_err(), "{group:?}");
        }
    }

    #[test]
    fn topology_has_no_leader_if_the_controller_knows_none() {
        let mut group = group();
        group.partitions[0].leader = 0;
        assert_eq!(topology(group).unwrap().partitions[0].leader, None);
    }

    #[test]
    fn group_without_addresses_is_unavailable_with_its_message() {
        let mut group = wire::Group { message: "it is hibernated".into(), ..group() };
        let members = group.partitions.iter_mut().flat_map(|partition| &mut partition.members);
        members.for_each(|member| member.endpoint.clear());
        let error = topology(group).unwrap_err();
        assert_eq!(error.message(), "group \"sample\" has no nodes: it is hibernated");
        assert!(error.is_retryable());
        assert_eq!(synod_types::Error::from(error).reason(), Some(Reason::NoNodes));
    }
}
