//! The register with the configuration of a partition that has a primary and backups.
//!
//! It is outside the partition and always consistent. But accesses to it are slow, some of them very slow, and some fail.

use std::collections::BTreeSet;
use std::time::Duration;

use synod_protocol::Configuration;
use synod_replica::Input;
use synod_types::MemberId;

use super::node::Mail;
use super::world::{Event, World};

/// The register, and the proposals on their way to it.
#[derive(Debug)]
pub(super) struct Register {
    pub(super) configuration: Configuration,
    in_flight: Vec<Configuration>,
}

impl Register {
    /// The register of a new partition.
    pub(super) fn new(members: impl IntoIterator<Item = MemberId>) -> Self {
        Self { configuration: Configuration::initial(members), in_flight: Vec::new() }
    }
}

impl World {
    /// Reads the proposals of the replicas, and reports the configuration to them.
    pub(super) fn access_register(&mut self) {
        if self.register.is_none() {
            return;
        }
        self.schedule.at(self.now + self.random.ms(10, 150), Event::AccessRegister);
        for node in 0..self.nodes.len() {
            let fails = !self.faults_ended && self.random.one_in(8);
            let Some(process) = self.nodes[node].working().filter(|_| !fails) else { continue };
            if let Some(proposal) = process.replica.proposed_configuration().cloned() {
                self.propose(proposal);
            }
            self.report_configuration(node);
        }
    }

    fn propose(&mut self, proposal: Configuration) {
        let delay = self.access_delay();
        let Some(register) = &mut self.register else { return };
        if proposal.can_replace(&register.configuration) && !register.in_flight.contains(&proposal) {
            register.in_flight.push(proposal.clone());
            self.schedule.at(self.now + delay, Event::Configure(proposal));
        }
    }

    fn access_delay(&mut self) -> Duration {
        let is_late = !self.faults_ended && self.random.one_in(16);
        if is_late { self.random.ms(0, 4_000) } else { self.random.ms(1, 20) }
    }

    /// Replaces the configuration by compare-and-swap.
    pub(super) fn configure(&mut self, proposal: &Configuration) {
        let Some(register) = &mut self.register else { return };
        if let Some(place) = register.in_flight.iter().position(|other| other == proposal) {
            register.in_flight.swap_remove(place);
        }
        if proposal.can_replace(&register.configuration) {
            register.configuration = proposal.clone();
            self.trace.line(self.now, "register", format_args!("{proposal:?}"));
        }
    }

    fn report_configuration(&mut self, node: usize) {
        let delay = self.access_delay();
        let Some(register) = &self.register else { return };
        let mail = Mail::Input(Input::Configured(register.configuration.clone()));
        let incarnation = Some(self.nodes[node].incarnation);
        self.schedule.at(self.now + delay, Event::Arrival { node, incarnation, mail });
    }

    /// Whether every configuration that can take effect has a member with data among these.
    pub(super) fn configurations_keep_data(&self, with_data: &BTreeSet<MemberId>) -> bool {
        let Some(register) = &self.register else { return true };
        let replicas = self.nodes.iter().filter_map(|node| node.process());
        let proposed = replicas.filter_map(|process| process.replica.proposed_configuration());
        let mut possible = proposed.chain(&register.in_flight).chain([&register.configuration]);
        possible.all(|configuration| configuration.members.iter().any(|member| with_data.contains(member)))
    }
}
