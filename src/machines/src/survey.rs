//! Connections to the nodes of a group, and what they report.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use futures::future::join_all;
use synod_controller::channel::{ClientCertificate, NodeTls};
use synod_controller::decide::usage::Usage;
use synod_controller::membership::{AdminChannel, Location, Member, Node, Nodes, Observation, Replica};
use synod_controller::sets::{Layout, SetNode, Sets};
use synod_proto::access::v1::{Revocation, RevocationList};
use synod_proto::admin::v1::StatusResponse;
use synod_types::{Error, ErrorCode, MemberId, PartitionId};

use crate::address::Address;
use crate::file::GroupFile;
use crate::invalid;
use crate::zones::Zones;

/// A node that takes longer to report its status counts as unreachable.
const STATUS_TIMEOUT: Duration = Duration::from_secs(3);

/// Reads `ca.crt`, `tls.crt` and `tls.key`.
///
/// # Errors
/// [`ErrorCode::Invalid`] if a file cannot be read.
pub fn read_tls_dir(dir: &Path) -> Result<NodeTls, Error> {
    let read = |name| {
        let path = dir.join(name);
        crate::files::read_text(&path).map_err(|error| {
            let next =
                "issue certificates with `synod group certificates`, or set their directory with --tls-dir";
            invalid(format!("cannot read \"{}\": {error}: {next}", path.display()))
        })
    };
    let ca_pem = read("ca.crt")?;
    let client = ClientCertificate { certificate: read("tls.crt")?, key: read("tls.key")? };
    synod_proto::crypto::private_key(client.key.as_bytes())
        .map_err(|problem| invalid(format!("invalid \"{}\": {problem}", dir.join("tls.key").display())))?;
    Ok(NodeTls { ca_pem, server_name: None, client: Some(client) })
}

/// The nodes of one group.
#[derive(Debug)]
pub struct Machines {
    /// `namespace/name`.
    pub(crate) group: String,
    pub(crate) partitions: u32,
    /// As in manifests. Empty if there is no file.
    pub(crate) protocol: String,
    /// The nodes that should have members.
    pub(crate) listed: BTreeMap<String, Address>,
    pub(crate) zones: Zones,
    pub(crate) replicas: u32,
    /// How the partitions are spread over them.
    pub(crate) spread: Spread,
    /// The ID of the continuous backup, if the file has one.
    pub(crate) backup_id: Option<String>,
    /// `None` if there is no file.
    pub(crate) revoked: Option<Vec<Revocation>>,
    pub(crate) tls: Option<NodeTls>,
    /// By name, for the steps of the planner.
    pub(crate) nodes: Nodes,
    /// By address.
    channels: BTreeMap<String, AdminChannel>,
}

/// Which nodes host which partitions.
#[derive(Debug)]
pub(crate) enum Spread {
    /// Each node hosts all of them.
    Everywhere,
    /// The file has sets with these nodes. Only one command starts moves.
    Sets { sets: Sets, nodes: Vec<Vec<String>>, starts_moves: bool },
    /// The group has sets, but there is no file: a partition belongs where its members are.
    AsObserved,
}

/// The state of all partitions at about one moment.
#[derive(Debug, Default)]
pub(crate) struct Survey {
    /// Each has the listed nodes in the order of their names, then the nodes of other members.
    pub(crate) partitions: Vec<Observation>,
    /// For each partition.
    pub(crate) usages: Vec<Usage>,
    /// Why a listed node has not responded.
    pub(crate) silent: BTreeMap<String, String>,
    /// The number of partitions that each listed node is configured for.
    pub(crate) hosted: BTreeMap<String, usize>,
    /// When the certificate of each listed node expires, in milliseconds since 1970.
    pub(crate) expiries: BTreeMap<String, u64>,
    /// Why a listed node cannot load its changed TLS files.
    pub(crate) tls_problems: BTreeMap<String, String>,
    /// The list of each listed node that responds.
    pub(crate) revocations: BTreeMap<String, RevocationList>,
    /// The entries that a listed node applies only because of the file with which it has started.
    pub(crate) revoked_by_file: BTreeMap<String, Vec<Revocation>>,
    /// The index of the state of each member on a listed node.
    pub(crate) indexes: BTreeMap<MemberId, u64>,
    /// Whether each listed node that responds runs in a set.
    pub(crate) in_set: BTreeMap<String, bool>,
    /// Set if the file has sets.
    pub(crate) layout: Option<Layout>,
}

impl Survey {
    pub(crate) fn nodes(&self) -> impl Iterator<Item = &Node> {
        self.partitions.iter().flat_map(|observation| &observation.nodes)
    }

    /// A node that has data of any partition, usable or not.
    pub(crate) fn with_data(&self) -> Option<&Node> {
        let has_data = |node: &&Node| {
            !matches!(node.replica, Replica::Unreachable | Replica::Uninitialized | Replica::Waiting { .. })
        };
        self.nodes().find(has_data)
    }
}

/// The members of a partition, as its leader knows them, or else the replica that has applied most.
pub(crate) fn members(observation: &Observation) -> &[Member] {
    observation.leader_or_newest().map_or(&[], |running| running.members.as_slice())
}

fn absent(name: &str, location: Location) -> Node {
    let (peer_address, client_address) = Default::default();
    Node {
        name: name.to_owned(),
        peer_address,
        client_address,
        desired: false,
        replica: Replica::Unreachable,
        location,
    }
}

/// Adds all `old` nodes while one of them has a member, so that the planner can compare the new nodes with them.
pub(crate) fn with_old_nodes(observation: &Observation, old: &[Node]) -> Observation {
    let is_old = |member: &Member| old.iter().any(|node| node.name == member.node);
    let is_moving = observation.leader().is_some() && members(observation).iter().any(is_old);
    let missing = old.iter().filter(|node| is_moving && observation.node(&node.name).is_none());
    Observation { nodes: observation.nodes.iter().chain(missing).cloned().collect() }
}

impl Machines {
    /// The group of a file. Does not connect yet.
    pub fn of_file(file: &GroupFile, tls: Option<NodeTls>) -> Self {
        Self {
            group: file.group(),
            partitions: file.spec.partitions,
            protocol: format!("{:?}", file.spec.protocol.protocol),
            listed: file.nodes.clone(),
            zones: file.zones.clone(),
            replicas: file.spec.replicas,
            spread: match file.sets.len() as u32 {
                0 => Spread::Everywhere,
                count => Spread::Sets {
                    sets: Sets::numbered(&file.spec, count),
                    nodes: file.sets.clone(),
                    starts_moves: false,
                },
            },
            backup_id: file.backup_id.clone(),
            revoked: Some(file.revocations()),
            ..Self::unknown(tls)
        }
    }

    fn unknown(tls: Option<NodeTls>) -> Self {
        let (group, protocol, listed, nodes, channels) = Default::default();
        Self {
            group,
            partitions: 0,
            protocol,
            listed,
            zones: Zones::default(),
            replicas: 0,
            spread: Spread::Everywhere,
            backup_id: None,
            revoked: None,
            tls,
            nodes,
            channels,
        }
    }

    /// Finds a group and its members through some of its nodes.
    ///
    /// # Errors
    /// [`ErrorCode::Unavailable`] if no node with data responds.
    pub async fn discover(addresses: &[Address], tls: Option<NodeTls>) -> Result<Self, Error> {
        let mut machines = Self::unknown(tls);
        let statuses = machines.ask(addresses.iter()).await?;
        let replicas = || statuses.iter().flatten().flat_map(|status| &status.replicas);
        let newest = replicas().filter(|it| !it.members.is_empty()).max_by_key(|it| it.applied_log_index);
        let Some(newest) = newest else {
            let problems = addresses.iter().zip(&statuses).map(|(address, status)| match status {
                Ok(_) => format!("{address} has no data"),
                Err(error) => {
                    format!("{address}, at its admin port {}: {}", address.admin_port(), error.message())
                }
            });
            let message = format!("cannot find the group: {}", problems.collect::<Vec<_>>().join("; "));
            return Err(Error::new(ErrorCode::Unavailable, message));
        };
        let of_group = replicas().filter(|replica| replica.group == newest.group);
        machines.partitions = of_group.map(|replica| replica.partition.saturating_add(1)).max().unwrap_or(1);
        machines.group.clone_from(&newest.group);
        machines.replicas = newest.members.len() as u32;
        let mut known = vec![newest];
        if statuses.iter().flatten().any(|status| status.is_in_set) {
            machines.spread = Spread::AsObserved;
            for partition in 0..machines.partitions {
                let own = replicas().filter(|it| it.partition == partition && !it.members.is_empty());
                known.push(own.max_by_key(|it| it.applied_log_index).ok_or_else(|| {
                    let next = "use the file of the group with --config, or name a node of each node set";
                    Error::new(
                        ErrorCode::Unavailable,
                        format!("none of these nodes hosts partition {partition}: {next}"),
                    )
                })?);
            }
            machines.replicas = known.iter().map(|it| it.members.len() as u32).min().unwrap_or(0);
        }
        for member in known.iter().flat_map(|it| &it.members).filter_map(|status| status.member.as_ref()) {
            machines.listed.insert(member.node.clone(), member.client_address.parse().map_err(invalid)?);
        }
        Ok(machines)
    }

    pub(crate) fn channel(&mut self, address: &Address) -> Result<AdminChannel, Error> {
        let address = address.with_port(address.admin_port());
        if let Some(channel) = self.channels.get(&address) {
            return Ok(channel.clone());
        }
        let channel = AdminChannel::with_tls(&address, self.tls.as_ref())?;
        self.channels.insert(address, channel.clone());
        Ok(channel)
    }

    pub(crate) async fn ask<'a>(
        &mut self,
        addresses: impl Iterator<Item = &'a Address>,
    ) -> Result<Vec<Result<StatusResponse, Error>>, Error> {
        let channels: Vec<_> = addresses.map(|address| self.channel(address)).collect::<Result<_, _>>()?;
        Ok(join_all(channels.iter().map(|channel| channel.status(STATUS_TIMEOUT))).await)
    }

    /// Asks the listed nodes, then the nodes of members that are not listed.
    pub(crate) async fn survey(&mut self) -> Result<Survey, Error> {
        let partitions = (0..self.partitions).map(|_| Observation::default()).collect();
        let usages = vec![Usage::default(); self.partitions as usize];
        let mut survey = Survey { partitions, usages, ..Survey::default() };
        self.observe(&mut survey, self.listed.clone(), true).await?;
        let mut others = BTreeMap::new();
        for member in survey.partitions.iter().flat_map(members) {
            if !self.listed.contains_key(&member.node) {
                others.insert(member.node.clone(), member.client_address.parse().map_err(invalid)?);
            }
        }
        self.observe(&mut survey, others, false).await?;
        self.place(&mut survey);
        Ok(survey)
    }

    /// Narrows the observation of each partition to the nodes of its sets.
    fn place(&self, survey: &mut Survey) {
        let is_in_a_set = |name: &String| match &self.spread {
            Spread::Everywhere => true,
            Spread::Sets { nodes, .. } => nodes.iter().any(|set| set.contains(name)),
            Spread::AsObserved => false,
        };
        for observation in &mut survey.partitions {
            let names: Vec<_> = members(observation).iter().map(|member| member.node.clone()).collect();
            observation
                .nodes
                .iter_mut()
                .for_each(|it| it.desired &= is_in_a_set(&it.name) || names.contains(&it.name));
        }
        let mut facts = BTreeMap::<String, SetNode>::new();
        if let Spread::Sets { sets, nodes, starts_moves } = &self.spread {
            // The nodes outside of all sets count as one more.
            let facts_of = |name: &String| {
                let set = nodes.iter().position(|set| set.contains(name)).unwrap_or(nodes.len()) as u32;
                (name.clone(), SetNode { set, is_in_set: survey.in_set.get(name).copied() })
            };
            facts = self.listed.keys().map(facts_of).collect();
            let mut partitions: Vec<_> = survey.partitions.iter_mut().zip(&survey.usages).collect();
            survey.layout = Some(sets.plan(&facts, &mut partitions, |_| None, *starts_moves));
        }
        for (id, observation) in survey.partitions.iter_mut().enumerate() {
            let mut names: Vec<_> = members(observation).iter().map(|member| member.node.clone()).collect();
            // The planner compares the new nodes of a move with all old ones.
            let placement = survey.layout.as_ref().and_then(|layout| layout.placements.get(id));
            if let Some(placement) = placement.filter(|it| it.is_moving() && observation.leader().is_some()) {
                let hosts = facts.iter().filter(|(_, node)| placement.hosts.contains(&node.set));
                names.extend(hosts.map(|(name, _)| name.clone()));
            }
            observation
                .nodes
                .retain(|it| it.desired || it.replica != Replica::Uninitialized || names.contains(&it.name));
        }
    }

    /// The named nodes that the file lacks, for [`with_old_nodes`]. A survey finds them only while they have a member.
    pub(crate) fn old_nodes(&self, survey: &Survey, named: &[String]) -> Vec<Node> {
        let old_node = |name: &String| {
            let seen = survey.nodes().find(|node| node.name == *name);
            let assumed = self.zones.location_by_name(name)?;
            Some(absent(name, seen.map_or(assumed, |node| node.location.clone())))
        };
        named.iter().filter(|name| !self.listed.contains_key(*name)).filter_map(old_node).collect()
    }

    /// The nodes that a command can take members from: those that its caller names, and with sets all that the file lists.
    pub(crate) fn leaving(&self, named: &[String]) -> Vec<String> {
        let listed = self.listed.keys().filter(|_| !matches!(self.spread, Spread::Everywhere));
        named.iter().chain(listed).cloned().collect()
    }

    async fn observe(
        &mut self,
        survey: &mut Survey,
        nodes: BTreeMap<String, Address>,
        desired: bool,
    ) -> Result<(), Error> {
        let statuses = self.ask(nodes.values()).await?;
        for ((name, address), status) in nodes.into_iter().zip(statuses) {
            let status = status.map_err(|error| error.message().to_owned()).and_then(|status| {
                if status.node == name { Ok(status) } else { Err(format!("node {} runs there", status.node)) }
            });
            match &status {
                Ok(status) if desired => {
                    let hosted = status.replicas.iter().filter(|replica| replica.group == self.group);
                    survey.hosted.insert(name.clone(), hosted.clone().count());
                    survey.in_set.insert(name.clone(), status.is_in_set);
                    let expiry = Some(status.certificate_expires_ms).filter(|ms| *ms > 0);
                    survey.expiries.extend(expiry.map(|ms| (name.clone(), ms)));
                    let problem = Some(&status.tls_problem).filter(|problem| !problem.is_empty());
                    survey.tls_problems.extend(problem.map(|problem| (name.clone(), problem.clone())));
                    survey.revocations.insert(name.clone(), status.revocations.clone().unwrap_or_default());
                    survey.revoked_by_file.insert(name.clone(), status.revoked_by_file.clone());
                    survey.indexes.extend(hosted.map(|replica| (MemberId(replica.member_id), replica.index)));
                }
                Err(why) if desired => {
                    survey
                        .silent
                        .insert(name.clone(), format!("node {name} does not respond at {address} ({why})"));
                }
                _ => {}
            }
            for ((id, observation), usage) in (0..).zip(&mut survey.partitions).zip(&mut survey.usages) {
                if let Ok(status) = &status {
                    usage.add(&name, status, &self.group, PartitionId(id));
                }
                let of_status = |status| Replica::of_status(status, &self.group, PartitionId(id));
                observation.nodes.push(Node {
                    name: name.clone(),
                    peer_address: address.with_port(address.peer_port()),
                    client_address: address.to_string(),
                    desired,
                    location: self.zones.location(&name, &address),
                    replica: status.as_ref().map_or(Replica::Unreachable, of_status),
                });
            }
            let channel = self.channel(&address)?;
            self.nodes.insert(name, channel);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use synod_api::v1alpha1::PartitionGroupSpec;
    use synod_controller::membership::{Role, Running, Step};
    use synod_types::LogIndex;

    use super::*;
    use crate::steps::plan_existing;

    /// The last step of a move from a, b and c to d, e and f: the learner on e must replace the voter on b.
    fn last_step(zones: &str, listed: &[&str]) -> (Machines, Survey) {
        let mut machines = Machines::unknown(None);
        machines.listed =
            listed.iter().map(|it| ((*it).to_owned(), format!("{it}:5678").parse().unwrap())).collect();
        machines.zones = Zones::parse(&serde_yaml::from_str(zones).unwrap(), &machines.listed).unwrap();
        let members = [(2, "b"), (4, "d"), (5, "e"), (6, "f")].map(|(id, node)| Member {
            id: MemberId(id),
            node: node.to_owned(),
            client_address: String::new(),
            votes: node != "e",
            matched: LogIndex(1),
            active: true,
        });
        let names = ["a", "b", "c", "d", "e", "f"].into_iter().filter(|it| *it == "b" || listed.contains(it));
        let nodes = names.map(|name| {
            let replica = members.iter().find(|it| it.node == name).map_or(Replica::Uninitialized, |it| {
                let role = if name == "d" { Role::Leader } else { Role::Follower };
                let leader = Some(MemberId(4));
                Replica::Running(Running {
                    member: it.id,
                    role,
                    leader,
                    members: members.to_vec(),
                    ..Running::default()
                })
            });
            let location = machines.zones.location_by_name(name).unwrap();
            Node { desired: listed.contains(&name), replica, ..absent(name, location) }
        });
        let partitions = vec![Observation { nodes: nodes.collect() }];
        (machines, Survey { partitions, usages: vec![Usage::default()], ..Survey::default() })
    }

    #[test]
    fn voter_that_leaves_needs_its_zone() {
        let (_, mut survey) = last_step("{u: [b, e], v: [d], w: [f]}", &["d", "e", "f"]);
        let step = |survey: &Survey| crate::changes::step(&survey.partitions[0], &["b".to_owned()], None);
        assert!(matches!(step(&survey), Ok(Step::Act { .. })));
        survey.partitions[0].nodes[0].location.zone = None;
        assert!(step(&survey).unwrap_err().message().starts_with("zones: node b still has a voter"));
    }

    #[test]
    fn move_to_crowded_nodes_ends_only_if_the_old_ones_were_no_better() {
        let [old, new] = [["a", "b", "c"], ["d", "e", "f"]];
        let owned = |names: [&str; 3]| names.map(str::to_owned).to_vec();
        for (zones, ends) in
            [("{u: [a, b], v: [c, f], w: [d, e]}", true), ("{u: [b], v: [c, f], w: [a, d, e]}", false)]
        {
            let (machines, survey) = last_step(zones, &new);
            let named = with_old_nodes(&survey.partitions[0], &machines.old_nodes(&survey, &owned(old)));

            let (mut machines, mut survey) = last_step(zones, &[old, new].concat());
            let spec: PartitionGroupSpec = serde_yaml::from_str("{partitions: 1, replicas: 3}").unwrap();
            machines.spread =
                Spread::Sets { sets: Sets::numbered(&spec, 1), nodes: vec![owned(new)], starts_moves: true };
            machines.place(&mut survey);

            for observation in [&named, &survey.partitions[0]] {
                let step = plan_existing(observation, None);
                assert_eq!(
                    (matches!(step, Step::Act { .. }), step.is_stuck()),
                    (ends, !ends),
                    "{zones}: {step:?}"
                );
            }
        }
    }
}
