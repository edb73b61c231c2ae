//! The status of a group, in the format of the controller service.

use synod_controller::decide::status::append;
use synod_controller::membership::{Observation, Replica, Step};
use synod_controller::message::summarize;
use synod_controller::service::{GroupView, PartitionView};
use synod_controller::sets;
use synod_proto::controller::v1::{Group, Member};
use synod_types::{Error, FeatureLevel, slot_count};
use time::OffsetDateTime;

use crate::address::Address;
use crate::init::now_ms;
use crate::steps::plan_existing;
use crate::survey::{Machines, Survey};

const EXPIRY_WARNING_MS: u64 = 30 * 86_400_000;

impl Machines {
    /// Asks all nodes, and describes the group as a controller would.
    ///
    /// # Errors
    /// If an address or a certificate is invalid.
    pub async fn describe(&mut self) -> Result<Group, Error> {
        let survey = self.survey().await?;
        let steps: Vec<_> = survey.partitions.iter().map(pending).collect();
        let partitions = survey.partitions.iter().zip(&steps);
        let (namespace, name) = self.group.split_once('/').unwrap_or_default();
        let view = GroupView {
            namespace,
            name,
            protocol: self.protocol.clone(),
            replicas: self.replicas,
            slots: slot_count(self.partitions)?,
            partitions: partitions.map(|(observation, step)| PartitionView { observation, step }).collect(),
        };
        let mut group = view.describe();
        for (partition, observation) in group.partitions.iter_mut().zip(&survey.partitions) {
            partition.members.iter_mut().for_each(|member| complete(member, observation, &survey));
        }
        group.message = summarize("", &view.problems(&group.partitions));
        let observed = survey.partitions.iter().zip(&survey.usages);
        for (partition, (observation, usage)) in group.partitions.iter_mut().zip(observed) {
            usage.annotate(partition, observation);
            for member in &mut partition.members {
                append(&mut member.message, survey.expiries.get(&member.node).and_then(|ms| expiry(*ms)));
                let problem = survey.tls_problems.get(&member.node);
                append(
                    &mut member.message,
                    problem.map(|it| format!("the node keeps its earlier TLS files: {it}")),
                );
                append(&mut member.message, self.revocation_warning(&survey, &member.node));
                if member.id == partition.leader {
                    append(&mut member.message, self.zones.warning(observation));
                }
            }
        }
        if let Some(layout) = &survey.layout {
            let mut status = layout.status(steps.iter(), None, now_ms());
            status.message = status.message.replace("spec.", "");
            sets::add_to_wire(&status, &mut group);
        }
        group.ca_pem = self.tls.as_ref().map(|tls| tls.ca_pem.clone()).unwrap_or_default();
        Ok(group)
    }
}

/// The warning of a certificate that expires soon.
fn expiry(expires_ms: u64) -> Option<String> {
    let time = OffsetDateTime::from_unix_timestamp((expires_ms / 1_000).cast_signed()).ok()?;
    (expires_ms < now_ms() + EXPIRY_WARNING_MS).then(|| {
        format!(
            "the certificate of the node expires on {}: run `synod group certificates`, and copy the new files to the node",
            time.date()
        )
    })
}

/// What a partition waits for. Actions are left out, because only a command executes them.
fn pending(observation: &Observation) -> Step {
    match plan_existing(observation, Some(FeatureLevel::FIRST)) {
        Step::Act { .. } | Step::Bootstrap { .. } => Step::Nothing,
        Step::Stuck { problem, next }
            if observation.leader().is_none() && observation.running().next().is_some() =>
        {
            let next = format!(
                "{next}. If that data cannot return, restore a backup, or run `synod member recover`"
            );
            Step::Stuck { problem, next }
        }
        step => step,
    }
}

/// Adds the address for administrators, and the command that the member needs.
fn complete(member: &mut Member, observation: &Observation, survey: &Survey) {
    if let Ok(address) = member.endpoint.parse::<Address>() {
        member.admin_endpoint = address.with_port(address.admin_port());
    }
    let Some(node) = observation.node(&member.node) else { return };
    let is_replaced = match &node.replica {
        Replica::Uninitialized => true,
        Replica::Waiting { member: id, .. } => id.get() != member.id,
        Replica::Running(running) => running.member.get() != member.id,
        Replica::Unreachable | Replica::Failed { .. } | Replica::Stalled { .. } => false,
    };
    if let Some(why) = survey.silent.get(&node.name) {
        member.message.clone_from(why);
    } else if node.replica.with_full_disk().is_some() && observation.leader().is_some() {
        member.message =
            format!("{}: free disk space, or run `synod member replace {}`", member.message, node.name);
    } else if is_replaced && observation.leader().is_some() {
        member.message = format!("data lost: run `synod member replace {}`", node.name);
    } else if is_replaced && survey.with_data().is_none() && survey.silent.is_empty() {
        member.message = "no data: if this is a new group, run `synod group init`".to_owned();
    } else if is_replaced {
        member.message = "no data".to_owned();
    }
}
