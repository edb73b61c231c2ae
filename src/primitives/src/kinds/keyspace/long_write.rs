//! A write that continues in timers, because it deletes too many keys for one step: a transaction, or the end of a lease.
//!
//! Its changes have the next revision, but the keyspace gets that revision only with the last step. Until then, reads see the
//! previous one, as they would see any past revision. Other writes of keys must wait. Leases can still be granted and renewed.
//!
//! A transaction is checked as a whole before its first step, so no later one can fail.

use prost::Message as _;
use synod_proto::etcd::etcdserverpb::response_op::Response;
use synod_proto::etcd::etcdserverpb::{DeleteRangeResponse, RequestOp, ResponseOp};
use synod_proto::keyspace::v1::{RevokeLeaseResponse, TransactResponse};
use synod_types::{Index, Reason, Sequence, SessionId};

use super::record::Header;
use super::write::Writer;
use super::{lease, transact};
use crate::engine::context::{Context, Failure, Outcome};
use crate::engine::deferred::Completed;
use crate::records::keys::Record;

/// The subkey of the record `Header` that describes the write, and of the timer that continues it.
pub(crate) const SUBKEY: &[u8] = b"w";

/// The tags are persisted: they and their meaning never change.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct LongWrite {
    /// The command that waits for the result. 0 if a lease has expired.
    #[prost(uint64, tag = "1")]
    index: u64,
    #[prost(uint64, tag = "2")]
    session: u64,
    #[prost(uint64, tag = "3")]
    sequence: u64,
    /// The lease that ends, unless this is a transaction.
    #[prost(int64, optional, tag = "4")]
    lease: Option<i64>,
    #[prost(message, required, tag = "5")]
    rest: Rest,
    /// The responses of the operations in `rest` are empty.
    #[prost(message, required, tag = "6")]
    response: TransactResponse,
}

/// The operations of a transaction that are not complete. The tags are persisted: they and their meaning never change.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Rest {
    /// In their order, without nesting. The first one is a deletion that has begun.
    #[prost(message, repeated, tag = "1")]
    pub(super) operations: Vec<RequestOp>,
    /// What that deletion has done so far.
    #[prost(message, required, tag = "2")]
    pub(super) deleted: DeleteRangeResponse,
}

/// Rejects a request that must wait for the end of a long write.
pub(super) fn check_idle(header: &Header) -> Outcome<()> {
    if header.unfinished_changes == 0 {
        return Ok(());
    }
    Err(Failure::because(Reason::WriteInProgress, "the keyspace is deleting many keys: try again"))
}

impl LongWrite {
    pub(super) fn of_transaction(rest: Rest, response: TransactResponse) -> Self {
        Self { rest, response, ..Self::default() }
    }

    pub(super) fn of_lease(id: i64) -> Self {
        Self { lease: Some(id), ..Self::default() }
    }

    /// Ends the first step of a command, whose result the last step reports.
    pub(super) fn begin(self, writer: Writer<'_, '_>) -> Outcome<()> {
        let environment = writer.view().environment;
        environment.meter.defer(|deferred| deferred.is_in_progress = true);
        let (index, session, sequence) =
            (environment.index.get(), environment.session.get(), environment.sequence.get());
        Self { index, session, sequence, ..self }.suspend(writer)
    }

    /// Ends a step that is not the last one.
    pub(super) fn suspend(self, writer: Writer<'_, '_>) -> Outcome<()> {
        let context = writer.suspend()?;
        context.set_timer(context.now(), SUBKEY)?;
        Ok(context.write(Record::Header, SUBKEY, &self)?)
    }
}

/// Takes the next step of the long write, if there is one. A timer that finds none does nothing.
pub(super) fn step(context: &mut Context<'_>) -> Outcome<()> {
    let Some(mut write) = context.view().read::<LongWrite>(Record::Header, SUBKEY, "write")? else {
        return Ok(());
    };
    let mut writer = Writer::new(Header::read(&context.view())?, context).resume();
    let is_done = match write.lease {
        Some(id) => lease::delete_keys(&mut writer, id)?,
        None => {
            let mut responses = transact::resume(&mut writer, &mut write.rest)?.into_iter();
            fill(&mut write.response.responses, &mut responses);
            write.rest.operations.is_empty()
        }
    };
    if !is_done {
        return write.suspend(writer);
    }
    let revision = writer.finish()?;
    let result = match write.lease {
        Some(_) => RevokeLeaseResponse { revision }.encode_to_vec().into(),
        None => TransactResponse { revision, ..write.response }.encode_to_vec().into(),
    };
    if write.index != 0 {
        let (index, session, sequence) =
            (Index(write.index), SessionId(write.session), Sequence(write.sequence));
        context
            .environment
            .meter
            .defer(|deferred| deferred.completed.push(Completed { index, session, sequence, result }));
    }
    Ok(context.delete(Record::Header, SUBKEY)?)
}

/// Replaces the first empty responses.
fn fill(responses: &mut [ResponseOp], next: &mut impl Iterator<Item = Response>) {
    for ResponseOp { response } in responses {
        match response {
            None => *response = next.next(),
            Some(Response::ResponseTxn(nested)) => fill(&mut nested.responses, next),
            Some(_) => {}
        }
    }
}
