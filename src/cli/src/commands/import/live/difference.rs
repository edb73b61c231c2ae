//! The differences between etcd and the group. Each has a class, and only the class decides whether the move continues.

use std::collections::BTreeSet;

use synod_proto::keyspace::v1::r#move::Stage;

use super::check::can_be_frozen;
use super::findings::{Findings, note};
use super::{Mover, settings};
use crate::progress::notice;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Class {
    /// Both sides match.
    None,
    /// It admits no further caller, and might affect no client.
    Harmless,
    /// The group would reject clients of etcd.
    RejectsClients,
    /// A member or a node cannot be asked, so there might be an unsafe difference.
    Unreachable,
    /// The check lacks a fact that the user can supply.
    Unknown,
    /// The group would admit more callers than etcd, or answer before it has the data. No option accepts that.
    Unsafe,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Moment {
    /// A command starts, and etcd is writable.
    Start,
    /// The user has read the remarks already.
    BeforeFreeze,
    /// A command starts during the pause of writes.
    Frozen,
}

impl Moment {
    /// The start of a command that continues a move.
    pub(super) const fn at(stage: Stage) -> Self {
        if can_be_frozen(stage) { Self::Frozen } else { Self::Start }
    }
}

impl Class {
    fn stops_the_move(self, moment: Moment, allows_mismatch: bool) -> bool {
        match self {
            Self::None | Self::Harmless => false,
            // In the pause, to stop would reject all clients.
            Self::RejectsClients => !allows_mismatch && moment != Moment::Frozen,
            // A removed member can no longer be asked. Each freeze follows a comparison in which this class counts.
            Self::Unreachable => moment != Moment::Frozen,
            Self::Unknown | Self::Unsafe => true,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Difference {
    pub(super) class: Class,
    pub(super) message: String,
    pub(super) remedy: String,
}

impl Difference {
    pub(super) fn new(class: Class, message: impl Into<String>, remedy: impl Into<String>) -> Self {
        Self { class, message: message.into(), remedy: remedy.into() }
    }

    /// One that needs no remedy.
    pub(super) fn remark(class: Class, message: impl Into<String>) -> Self {
        Self::new(class, message, "")
    }
}

impl Mover<'_> {
    /// Compares the members of etcd that answer with the etcd port of each node. `has_users`: etcd has its users enabled.
    pub(super) async fn compare(&self, moment: Moment, has_users: bool, findings: &mut Findings) {
        let (members, mut differences) = if moment == Moment::Frozen {
            self.protections(has_users).await
        } else {
            self.await_protections(has_users).await
        };
        let (of_ports, port) = self.compare_ports(&members).await;
        differences.extend(of_ports);
        if let Some((flags, port)) =
            members.iter().find_map(|member| member.flags.as_ref()).zip(port.as_ref())
        {
            differences.extend(settings::differences(flags, port));
        }
        self.judge(moment, differences, findings);
    }

    /// Prints each difference once, the gravest last.
    pub(super) fn judge(
        &self,
        moment: Moment,
        differences: impl IntoIterator<Item = Difference>,
        findings: &mut Findings,
    ) {
        for Difference { class, message, mut remedy } in BTreeSet::from_iter(differences) {
            if class.stops_the_move(moment, self.options.allow_port_mismatch) {
                if class == Class::RejectsClients {
                    remedy.push_str(", or accept this with --allow-port-mismatch");
                }
                findings.problem(message, &remedy);
            } else if moment == Moment::Start && class == Class::None {
                notice(&format!("ok: {message}"));
            } else if moment == Moment::Start || (moment == Moment::Frozen && class > Class::Harmless) {
                note(&message);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_option_lets_an_unsafe_or_unknown_difference_reach_the_freeze() {
        for allows_mismatch in [false, true] {
            for moment in [Moment::Start, Moment::BeforeFreeze] {
                assert!(Class::Unsafe.stops_the_move(moment, allows_mismatch));
                assert!(Class::Unknown.stops_the_move(moment, allows_mismatch));
                assert!(Class::Unreachable.stops_the_move(moment, allows_mismatch));
                assert_eq!(Class::RejectsClients.stops_the_move(moment, allows_mismatch), !allows_mismatch);
            }
            assert!(Class::Unsafe.stops_the_move(Moment::Frozen, allows_mismatch));
        }
    }
}
