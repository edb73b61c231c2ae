//! Serves a range, or a transaction that only reads, from a snapshot: in small steps, and with a response of any size.
//!
//! A message of protobuf starts with its length. So a first pass [plans](plan) the response, and a second one encodes its keys
//! as the client takes the chunks. A small response is complete after the first pass.

mod output;
mod plan;
mod selection;
mod walk;
mod window;

#[cfg(test)]
mod tests;

use std::collections::VecDeque;

use bytes::Bytes;
use prost::Message as _;
use synod_proto::keyspace::v1::{RangeRequest, ReadChunk, TransactRequest};
use synod_proto::primitive::v1::scan::Operation;
use synod_storage::state::StateRead;
use synod_types::{Error, ErrorCode, FeatureLevel, Index, Limits, LogTime, Position, PrimitiveId};

use self::output::{CHUNK_BYTES, Output};
use self::plan::{Piece, Plan};
use self::walk::Work;
use super::budget::Budget;
use super::record::Header;
use super::sort::Sorting;
use super::users::Access;
use super::{check, only_reads};
use crate::Meter;
use crate::engine::context::{Environment, Failure, Outcome, Placement, View};
use crate::engine::state_machine::not_supported;

/// A read in progress.
pub(crate) struct Reading {
    header: Header,
    surroundings: Surroundings,
    /// `None` after the first pass.
    plan: Option<Plan>,
    /// What follows the output.
    pieces: VecDeque<Piece>,
    output: Output,
}

/// What a [`View`] borrows. The versions of keys depend on none of it.
struct Surroundings {
    level: FeatureLevel,
    meter: Meter,
    limits: Limits,
    placement: Placement,
}

impl Surroundings {
    fn view<'a>(&'a self, store: &'a dyn StateRead, contents: u64) -> View<'a> {
        let environment = Environment {
            level: self.level,
            meter: &self.meter,
            limits: &self.limits,
            placement: &self.placement,
            index: Index(0),
            position: Position(0),
            now: LogTime(0),
            leader_since: LogTime(0),
            wall_offset_ms: None,
            session: Default::default(),
            sequence: Default::default(),
            acknowledged: Default::default(),
            user: 0,
        };
        View::new(store, environment, PrimitiveId(contents))
    }
}

impl Reading {
    /// Checks a request and the permissions of its sender.
    pub(crate) fn start(view: &View<'_>, operation: &Operation) -> Outcome<Self> {
        let header = Header::readable(view)?;
        let plan = match operation {
            Operation::KeyspaceRange(RangeRequest { range, identity, .. }) => {
                let range = range.clone().unwrap_or_default();
                check::key(&range.key)?;
                Sorting::new(&range)?;
                Access::of(view, &header, identity.as_ref())?.read(&range.key, &range.range_end)?;
                Plan::of_range(range)
            }
            Operation::KeyspaceTransact(TransactRequest { transaction, identity, .. }) => {
                let transaction = transaction.clone().unwrap_or_default();
                if !only_reads(&transaction) {
                    return Err(Failure::rejected(ErrorCode::Invalid, "a scan cannot write: send a command"));
                }
                check::transaction(&transaction, view.limits().transaction_operations)?;
                let access = Access::of(view, &header, identity.as_ref())?;
                access.transaction(&view.within(header.contents), &transaction, &mut Budget::default())?;
                Plan::of_transaction(transaction)
            }
            Operation::MapList(_) | Operation::SetList(_) => return Err(not_supported()),
        };
        let surroundings = Surroundings {
            level: view.environment.level,
            meter: Meter::default(),
            limits: view.limits().clone(),
            placement: view.environment.placement.clone(),
        };
        Ok(Self {
            header,
            surroundings,
            plan: Some(plan),
            pieces: VecDeque::new(),
            output: Output::default(),
        })
    }

    /// Takes a step in the snapshot from the start. Returns an encoded [`ReadChunk`].
    pub(crate) fn next_chunk(&mut self, snapshot: &dyn StateRead) -> Bytes {
        let mut chunk = ReadChunk::default();
        match self.step(snapshot, &mut chunk) {
            Ok(()) => self.output.take_chunk(&chunk),
            Err(failure) => {
                self.plan = None;
                self.pieces.clear();
                self.output = Output::default();
                ReadChunk { error: Some(error_of(failure).into()), ..ReadChunk::default() }
                    .encode_to_vec()
                    .into()
            }
        }
    }

    pub(crate) fn is_done(&self) -> bool {
        self.plan.is_none() && self.pieces.is_empty() && self.output.len() == 0
    }

    fn step(&mut self, snapshot: &dyn StateRead, chunk: &mut ReadChunk) -> Outcome<()> {
        let view = self.surroundings.view(snapshot, self.header.contents);
        let mut work = Work::default();
        if let Some(plan) = &mut self.plan {
            let Some(response) = plan.step(&view, &self.header, &mut work)? else { return Ok(()) };
            chunk.revision = self.header.revision;
            chunk.length = response.length as u64;
            self.pieces = response.pieces;
            self.plan = None;
        }
        while self.output.len() < CHUNK_BYTES
            && let Some(piece) = self.pieces.front_mut()
        {
            match piece {
                Piece::Encoded(bytes) => self.output.add_encoded(std::mem::take(bytes)),
                Piece::Keys(selection) => {
                    if !selection.step(&view, &mut self.output, &mut work)? {
                        break;
                    }
                }
            }
            self.pieces.pop_front();
        }
        Ok(())
    }
}

fn error_of(failure: Failure) -> Error {
    match failure {
        Failure::Rejected(error) => error,
        // The replica repairs the file, and others have a copy.
        Failure::Fault(fault) if fault.is_of_file() => Error::new(ErrorCode::Unavailable, fault.to_string()),
        Failure::Fault(fault) => fault.into(),
    }
}
