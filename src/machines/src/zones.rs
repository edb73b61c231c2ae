//! The zones of the nodes in the file of a group.

use std::collections::{BTreeMap, BTreeSet};

use serde_yaml::Value;
use synod_api::Problem;
use synod_controller::membership::{Location, Observation};
use synod_controller::message::join_names;
use synod_types::check_label;

use crate::address::Address;
use crate::survey::members;

/// The zone of each node. Empty if the file has no zones.
#[derive(Clone, Debug, Default)]
pub(crate) struct Zones(BTreeMap<String, String>);

impl Zones {
    /// Each of `nodes` needs a zone. Other names are those of nodes that leave.
    pub(crate) fn parse(field: &Value, nodes: &BTreeMap<String, Address>) -> Result<Self, Problem> {
        let wrong = |message: &str| Problem::new("zones", message);
        let listed: BTreeMap<String, Vec<String>> = serde_yaml::from_value(field.clone()).map_err(|_| {
            wrong("list the nodes of each zone, for example {east: [a], west: [b], north: [c]}")
        })?;
        let mut zones = BTreeMap::new();
        for (zone, names) in listed {
            check_label("zone", &zone).map_err(|error| wrong(error.message()))?;
            for name in names {
                check_label("node", &name).map_err(|error| wrong(error.message()))?;
                if zones.insert(name.clone(), zone.clone()).is_some() {
                    return Err(wrong(&format!("node {name} is listed twice: put it into one zone")));
                }
            }
        }
        match nodes.keys().find(|name| !zones.contains_key(*name)) {
            Some(name) => {
                Err(wrong(&format!("node {name} has no zone: add it to one, or remove this field")))
            }
            None => Ok(Self(zones)),
        }
    }

    /// Without zones, the hosts do not count either, so the planner accepts all nodes that the file lists.
    pub(crate) fn location(&self, node: &str, address: &Address) -> Location {
        let zone = self.0.get(node).cloned();
        Location { host: zone.is_some().then(|| address.host().to_owned()), zone }
    }

    /// The location of a node whose address is unknown. It counts as alone on its host.
    pub(crate) fn location_by_name(&self, node: &str) -> Option<Location> {
        Some(Location { host: Some(node.to_owned()), zone: Some(self.0.get(node)?.clone()) })
    }

    /// The warning of a partition that has a majority of its voters in one zone, although the nodes are in three.
    pub(crate) fn warning(&self, observation: &Observation) -> Option<String> {
        let voters: Vec<_> = members(observation).iter().filter(|it| it.votes).map(|it| &it.node).collect();
        let zones: BTreeSet<_> = self.0.values().collect();
        if zones.len() < 3 || voters.len() < 3 {
            return None;
        }
        zones.into_iter().find_map(|zone| {
            let inside: Vec<_> = voters.iter().filter(|node| self.0.get(**node) == Some(zone)).collect();
            (inside.len() > voters.len() / 2).then(|| {
                format!(
                    "a majority of the voters ({}) is in zone \"{zone}\", so its loss stops the partition: use nodes in other zones",
                    join_names(&inside)
                )
            })
        })
    }
}

#[cfg(test)]
mod tests {
    use synod_controller::membership::{Member, Node, Replica, Running};

    use super::*;

    #[test]
    fn majority_in_one_zone_is_a_warning_if_there_are_three() {
        let members = ["a", "b", "c"].map(|node| {
            let (id, client_address, matched) = Default::default();
            Member { id, node: node.to_owned(), client_address, votes: true, matched, active: true }
        });
        let replica = Replica::Running(Running { members: members.into(), ..Running::default() });
        let (name, peer_address, client_address, location) = Default::default();
        let seen = Observation {
            nodes: vec![Node { name, peer_address, client_address, desired: true, replica, location }],
        };
        let warning = |text| {
            Zones::parse(&serde_yaml::from_str(text).unwrap(), &BTreeMap::new()).unwrap().warning(&seen)
        };
        assert_eq!(warning("{u: [a], v: [b], w: [c]}"), None);
        assert_eq!(warning("{u: [a, c], v: [b]}"), None);
        assert!(warning("{u: [a, c], v: [b], w: [d]}").unwrap().contains("(a, c) is in zone \"u\""));
    }
}
