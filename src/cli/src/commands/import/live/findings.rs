//! The problems that stop a move, and the limits that its data must fit into.

use synod_etcd_file::{Error, Snapshot};
use synod_proto::etcd::mvccpb::KeyValue;
use synod_proto::keyspace::v1::record::Item;
use synod_proto::types::v1::Limits;

use super::changes::bytes;
use crate::exit::{Exit, Failure};
use crate::output::{excerpt, quoted};
use crate::progress::notice;

/// Maximum number of keys that are named.
const LISTED_MAX: u64 = 50;

/// The holder of a shorter lease can give up while it reconnects.
const SHORT_TTL_MS: u64 = 10_000;

/// Prints problems as they are found.
#[derive(Default)]
pub(super) struct Findings {
    exits: Vec<Exit>,
}

impl Findings {
    pub(super) fn problem(&mut self, message: impl Into<String>, remedy: &str) {
        self.add(&Failure::usage(message).hint(remedy));
    }

    pub(super) fn add(&mut self, failure: &Failure) {
        let remedy = failure.hint.as_ref().map(|hint| format!("; {hint}")).unwrap_or_default();
        notice(&format!("problem: {}{remedy}", failure.message));
        self.exits.push(failure.exit);
    }

    pub(super) fn verdict(&self) -> Result<(), Failure> {
        let Some(first) = self.exits.first() else { return Ok(()) };
        let exit = [Exit::FORBIDDEN, Exit::USAGE].into_iter().find(|exit| self.exits.contains(exit));
        Err(Failure::new(exit.unwrap_or(*first), "etcd cannot be moved yet")
            .hint("solve the problems above, and repeat the command"))
    }

    pub(super) fn extend(&mut self, other: Self) {
        self.exits.extend(other.exits);
    }

    /// Checks all keys with their history.
    pub(super) fn of_data(snapshot: &Snapshot, limits: &Limits, used_bytes: u64) -> Result<Self, Error> {
        let (mut findings, mut total, mut misfits, mut short_leases) = (Self::default(), 0_u64, 0_u64, 0_u64);
        for item in snapshot.items()? {
            match item? {
                Item::Version(version) => {
                    total += bytes(&version) as u64;
                    let Err(failure) = fits(&version, limits) else { continue };
                    misfits += 1;
                    if misfits <= LISTED_MAX {
                        findings.add(&failure);
                    }
                }
                Item::Lease(lease) => short_leases += u64::from(lease.ttl_ms < SHORT_TTL_MS),
                Item::Role(_) | Item::User(_) => {}
            }
        }
        if misfits > LISTED_MAX {
            findings.add(&Failure::usage(format!(
                "{} more versions of keys exceed a limit",
                misfits - LISTED_MAX
            )));
        }
        let free = limits.state_bytes.saturating_sub(used_bytes);
        let sizes =
            format!("the keys and their history have {total} bytes, and the partition has space for {free}");
        if total > free {
            findings.problem(sizes, "raise spec.limits.stateBytes, or compact etcd");
        } else if total > free / 2 {
            note(&format!("{sizes}; with their indexes, they might exceed spec.limits.stateBytes"));
        }
        if short_leases > 0 {
            note(&format!(
                "leases with a TTL below {} seconds: {short_leases}; their holders might give up while they reconnect",
                SHORT_TTL_MS / 1_000
            ));
        }
        Ok(findings)
    }
}

pub(super) fn note(text: &str) {
    notice(&format!("note: {text}"));
}

pub(super) fn fits(version: &KeyValue, limits: &Limits) -> Result<(), Failure> {
    let sizes = [
        ("keyBytes", version.key.len(), limits.key_bytes),
        ("requestBytes", bytes(version), limits.request_bytes),
    ];
    let Some((name, size, limit)) = sizes.into_iter().find(|(_, size, limit)| *size as u64 > *limit) else {
        return Ok(());
    };
    let (key, revision) = (quoted(&excerpt(&version.key)), version.mod_revision);
    Err(Failure::usage(format!("key {key} of revision {revision} needs {size} bytes, but {name} is {limit}"))
        .hint(format!("raise spec.limits.{name}, or delete the key and compact etcd at a later revision")))
}
