//! The end of some runs: a replica falls behind, all others are lost, and the partition is recovered from it.
//!
//! Acknowledged writes are lost then, but no number that they have returned is issued again. The recovered state machine is
//! loaded from the disk of the survivor and executes the same commands. No replica runs it, because the invariants of the
//! protocol assume one log.

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::Message;
use synod_proto::etcd::etcdserverpb::{PutRequest, request_op};
use synod_proto::log::v1::proposal::Body;
use synod_proto::log::v1::{Batch, Proposal};
use synod_proto::primitive::v1::Command;
use synod_proto::primitive::v1::command::Operation;
use synod_proto::{indexed_map, keyspace, map, stream};
use synod_protocol::{Entry, EntryKind};
use synod_replica::machine::Machine;
use synod_types::{Error, PrimitiveKind};

use super::direct::{Purpose, Target};
use super::expensive::transact;
use super::invariants::{Check, Violation};
use super::plan::Fault;
use super::world::{World, address};

/// A write that issues a number.
struct Issuer {
    kind: PrimitiveKind,
    /// The write for a key that was not used before.
    write: fn(String) -> Operation,
    /// The number in its response.
    number: fn(Bytes) -> Option<u64>,
}

/// The map stands for all numbers that come from the index: versions, fencing tokens, terms of elections and receipts.
const ISSUERS: [Issuer; 4] = [
    Issuer {
        kind: PrimitiveKind::Map,
        write: |key| Operation::MapPut(map::v1::PutRequest { key, ..Default::default() }),
        number: |response| Some(map::v1::PutResponse::decode(response).ok()?.version),
    },
    Issuer {
        kind: PrimitiveKind::IndexedMap,
        write: |key| {
            Operation::IndexedMapAppend(indexed_map::v1::AppendRequest { key, ..Default::default() })
        },
        number: |response| Some(indexed_map::v1::AppendResponse::decode(response).ok()?.index),
    },
    Issuer {
        kind: PrimitiveKind::Keyspace,
        write: |key| {
            transact(vec![request_op::Request::RequestPut(PutRequest {
                key: key.into(),
                ..Default::default()
            })])
        },
        number: |response| keyspace::v1::TransactResponse::decode(response).ok()?.revision.try_into().ok(),
    },
    Issuer {
        kind: PrimitiveKind::Stream,
        write: |subject| {
            let messages = vec![stream::v1::NewMessage { subject, ..Default::default() }];
            Operation::StreamPublish(stream::v1::PublishRequest { messages, ..Default::default() })
        },
        number: |response| {
            Some(stream::v1::PublishResponse::decode(response).ok()?.messages.first()?.sequence)
        },
    },
];

/// The greatest acknowledged number of each primitive.
type Issued = BTreeMap<u64, u64>;

/// One write of each issuer, to each of these primitives.
fn writes(purposes: &[Purpose], key: &str) -> Vec<(&'static Issuer, Command)> {
    let write = |issuer: &'static Issuer, purpose| {
        (issuer, Target { kind: issuer.kind, purpose }.first_use((issuer.write)(key.to_owned())))
    };
    ISSUERS.iter().flat_map(|issuer| purposes.iter().map(move |purpose| write(issuer, *purpose))).collect()
}

fn violation(what: impl ToString) -> Violation {
    Violation::new("recovery", what.to_string())
}

impl World {
    /// Loses all replicas but one and recovers from it, if the partition can continue without one of its followers.
    pub(super) fn lose_majority(&mut self) -> Check {
        let mut issued = Issued::new();
        if self.is_changing_members() || !self.issue(&[Purpose::Surviving], "kept", &mut issued)? {
            return Ok(());
        }
        let Some(survivor) = self.survivor() else { return Ok(()) };
        self.note(survivor, format_args!("stops, and will be the only survivor"));
        self.end(survivor);
        let purposes = [Purpose::Surviving, Purpose::Lost];
        if !self.issue(&purposes, "lost", &mut issued)? {
            return Ok(());
        }
        self.count_fault(Fault::LostMajority);
        let mut machine = self.recover_from(survivor).map_err(violation)?;
        let (new, old) = (machine.applied(), self.checker.committed_log.machine().applied());
        if new.index <= old.index || new.position <= old.position || new.term <= old.term {
            return Err(violation(format!("the partition was at {old:?}, and continues at {new:?}")));
        }
        for (issuer, command) in writes(&purposes, "new") {
            // The survivor can have a low limit of the state.
            let Ok(response) = apply(&mut machine, &command).map_err(violation)? else { continue };
            let (number, earlier) = ((issuer.number)(response), issued.get(&command.primitive).copied());
            if number <= earlier {
                return Err(violation(format!(
                    "{command:?} returned {number:?}, but a lost write had {earlier:?}"
                )));
            }
        }
        Ok(())
    }

    /// Executes writes and records their numbers. Returns whether all of them succeeded.
    fn issue(&mut self, purposes: &[Purpose], key: &str, issued: &mut Issued) -> Result<bool, Violation> {
        for (issuer, command) in writes(purposes, key) {
            let Some(Ok(response)) = self.execute(&command)? else { return Ok(false) };
            let number =
                (issuer.number)(response).ok_or_else(|| violation(format!("{command:?} has no number")))?;
            issued.insert(command.primitive, number);
        }
        Ok(true)
    }

    /// A follower with intact data that is a voter.
    fn survivor(&mut self) -> Option<usize> {
        let (leader, voters) = (self.leader()?, &self.checker.membership().voters);
        let can_survive = |node: &usize| {
            let state = &self.nodes[*node];
            *node != leader
                && !state.is_damaged
                && state.working().is_some_and(|it| voters.contains(&it.member))
        };
        let candidates: Vec<_> = (0..self.nodes.len()).filter(can_survive).collect();
        let is_stable = self.checker.is_membership_durable() && !self.checker.is_membership_changing();
        self.random.pick(&candidates).filter(|_| is_stable)
    }

    /// Makes the replica on a node the only member, and loads its state.
    fn recover_from(&mut self, node: usize) -> Result<Machine, Error> {
        self.nodes[node].disk.crash();
        self.nodes[node].reopen_replica_dir();
        let dir = self.nodes[node].replica_dir.clone();
        let missing = || Error::new(synod_types::ErrorCode::Corrupt, "the survivor has no identity");
        let identity =
            dir.become_only_member(&dir.identity()?.ok_or_else(missing)?, &address(node), &mut self.random)?;
        Ok(dir.open(&identity)?.machine)
    }
}

/// Applies an entry with one command, and returns its result.
fn apply(machine: &mut Machine, command: &Command) -> Result<Result<Bytes, Error>, Error> {
    let applied = machine.applied();
    let proposal =
        Proposal { body: Some(Body::Command(command.encode_to_vec().into())), ..Proposal::default() };
    let data = Batch { proposals: vec![proposal], ..Batch::default() }.encode_to_vec().into();
    let entry = Entry { term: applied.term, index: applied.log_index.next(), kind: EntryKind::Normal, data };
    Ok(machine.apply(&entry)?.outcomes.remove(0).result)
}
