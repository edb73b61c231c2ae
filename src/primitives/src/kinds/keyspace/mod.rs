//! The keyspace: byte keys in order, with their history, as etcd v3 has them. Its name determines the partition that stores
//! it.
//!
//! Invariants:
//! - A command that changes keys creates one revision. The first one is 2, unless the partition was recovered, or the
//!   keyspace was imported or has started at the clock.
//! - Every revision from the compacted one on can be read, and its changes can be listed.
//! - A compaction takes effect at once. The old versions are then removed in steps, except for the newest ones of each key if
//!   the keyspace has the option `history`.
//! - With the option `max_age_ms`, a revision is compacted no earlier than this time after it was replaced.
//! - A lease lives for at least its TTL after its last renewal. A leader change can [extend](crate::features::leases) it.
//!
//! Source: the API of etcd v3. Its error messages begin those of this module, and programs compare them.
//!
//! Records: `Header`, also for an import, a move or a long write in progress; `Queue`, revisions for the compaction by age.
//! In the [contents](crate::records::contents): `Item`, the current version of each key;
//! `Change`, the keys that the revisions have changed; `Holder`, the leases; `Request`, the keys of each lease; `Deadline`, the
//! ends of the leases; `User` and `Role`, who can do what if etcd clients must authenticate.
//! The earlier versions of keys are in the table `Archive`, as are the changes from before feature level 3.

mod age;
mod budget;
mod change_log;
mod changes;
mod check;
mod compact;
mod compare;
mod export;
mod files;
mod history;
mod import;
mod interval;
mod key_history;
mod lease;
mod life_cycle;
mod long_write;
mod moves;
pub(crate) mod protection;
mod range;
mod reading;
mod record;
mod recovery;
mod sort;
mod transact;
mod undo;
mod users;
mod write;

#[cfg(test)]
mod compaction_tests;
#[cfg(test)]
mod import_tests;
#[cfg(test)]
mod lease_tests;
#[cfg(test)]
mod life_cycle_tests;
#[cfg(test)]
mod long_write_tests;
#[cfg(test)]
mod move_tests;
#[cfg(test)]
mod tests;

use std::borrow::Cow;

use bytes::Bytes;
use synod_proto::etcd::etcdserverpb::TxnRequest;
use synod_proto::etcd::etcdserverpb::request_op::Request;
use synod_proto::keyspace::v1::import_request::Step;
use synod_proto::keyspace::v1::{ChangeUsersRequest, Event, TransactRequest};
use synod_proto::primitive::v1::command::Operation as Command;
use synod_proto::primitive::v1::options::OfType as Options;
use synod_proto::primitive::v1::query::Operation as Query;
use synod_proto::primitive::v1::{Usage, event};
use synod_types::AccessLevel;

pub(crate) use self::long_write::SUBKEY as LONG_WRITE;
use self::moves::Move;
pub(crate) use self::reading::Reading;
use self::record::Header;
pub(crate) use self::recovery::skip_revisions;
use crate::engine::apply::Apply as _;
use crate::engine::context::{Context, Outcome, View};
use crate::engine::files::WithFiles;
use crate::engine::query::Execute as _;
use crate::engine::state_machine::{StateMachine, encode, not_supported};
use crate::features::usage;
use crate::records::keys::{Record, Timer};

fn emit(context: &mut Context<'_>, revision: i64) {
    context.emit("", event::Event::Keyspace(Event { revision }));
}

/// Whether an operation of a transaction, or of a nested one, satisfies a condition.
fn has(transaction: &TxnRequest, condition: fn(&Request) -> bool) -> bool {
    let mut operations = transaction.success.iter().chain(&transaction.failure);
    operations.any(|operation| match &operation.request {
        Some(Request::RequestTxn(nested)) => has(nested, condition),
        Some(request) => condition(request),
        None => false,
    })
}

fn only_reads(transaction: &TxnRequest) -> bool {
    !has(transaction, |request| !matches!(request, Request::RequestRange(_)))
}

/// Whether a command is small, and puts only keys with a lease. The locks and elections of etcd clients consist of those.
pub(crate) fn is_for_lock(command: &Command) -> bool {
    const BYTES_MAX: usize = 2 << 10;
    let Command::KeyspaceTransact(TransactRequest { transaction: Some(transaction), .. }) = command else {
        return false;
    };
    // `ignore_value` copies a value of any size.
    !has(
        transaction,
        |request| matches!(request, Request::RequestPut(put) if put.lease == 0 || put.ignore_value),
    ) && prost::Message::encoded_len(transaction) <= BYTES_MAX
}

/// Adds the keys of both branches of a transaction. A range is `KEY..END`.
fn add_keys(transaction: &TxnRequest, keys: &mut Vec<String>) {
    for operation in transaction.success.iter().chain(&transaction.failure) {
        let (key, end): (&[u8], &[u8]) = match &operation.request {
            Some(Request::RequestPut(put)) => (&put.key, b""),
            Some(Request::RequestRange(range)) => (&range.key, &range.range_end),
            Some(Request::RequestDeleteRange(range)) => (&range.key, &range.range_end),
            Some(Request::RequestTxn(nested)) => {
                add_keys(nested, keys);
                continue;
            }
            None => continue,
        };
        let (key, end) = (String::from_utf8_lossy(key), String::from_utf8_lossy(end));
        keys.push(if end.is_empty() { key.into_owned() } else { format!("{key}..{end}") });
    }
}

fn adds_users(request: &ChangeUsersRequest) -> bool {
    use synod_proto::keyspace::v1::change_users_request::Change;
    let is_removal = matches!(
        request.change,
        Some(
            Change::Disable(_)
                | Change::DeleteUser(_)
                | Change::RevokeRole(_)
                | Change::DeleteRole(_)
                | Change::RevokePermission(_)
        )
    );
    !is_removal
}

/// The state machine.
pub(crate) struct Keyspace;

impl StateMachine for Keyspace {
    fn apply(&self, context: &mut Context<'_>, command: Command) -> Outcome<Bytes> {
        match command {
            Command::KeyspaceTransact(request) => encode(request.apply(context)),
            Command::KeyspaceCompact(request) => encode(request.apply(context)),
            Command::KeyspaceGrantLease(request) => encode(request.apply(context)),
            Command::KeyspaceRenewLeases(request) => encode(request.apply(context)),
            Command::KeyspaceRevokeLease(request) => encode(request.apply(context)),
            Command::KeyspaceChangeUsers(request) => encode(request.apply(context)),
            Command::KeyspaceImport(request) => encode(request.apply(context)),
            Command::KeyspaceFreeze(request) => encode(request.apply(context)),
            _ => Err(not_supported()),
        }
    }

    fn query(&self, view: &View<'_>, query: &Query) -> Outcome<Bytes> {
        match query {
            Query::KeyspaceRange(request) => range::read(view, request),
            Query::KeyspaceChanges(request) => encode(request.execute(view)),
            Query::KeyspaceHistory(request) => encode(request.execute(view)),
            Query::KeyspaceGetLease(request) => encode(request.execute(view)),
            Query::KeyspaceListLeases(request) => encode(request.execute(view)),
            Query::KeyspaceCheckIdentity(request) => encode(request.execute(view)),
            Query::KeyspaceGetCredentials(request) => encode(request.execute(view)),
            Query::KeyspaceGetUser(request) => encode(request.execute(view)),
            Query::KeyspaceGetRole(request) => encode(request.execute(view)),
            Query::KeyspaceListUsers(request) => encode(request.execute(view)),
            Query::KeyspaceExport(request) => encode(request.execute(view)),
            Query::KeyspaceState(request) => encode(request.execute(view)),
            _ => Err(not_supported()),
        }
    }

    fn configure(&self, context: &mut Context<'_>, _: Option<&Options>, options: &Options) -> Outcome<()> {
        let Options::Keyspace(options) = options else { return Err(not_supported()) };
        compact::configure(context, *options)
    }

    /// Clients of etcd also send transactions that only read.
    fn required_level(&self, command: &Command) -> AccessLevel {
        match command {
            Command::KeyspaceChangeUsers(_) | Command::KeyspaceImport(_) | Command::KeyspaceFreeze(_) => {
                AccessLevel::Administer
            }
            Command::KeyspaceTransact(TransactRequest { transaction: Some(transaction), .. })
                if only_reads(transaction) =>
            {
                AccessLevel::Read
            }
            _ => AccessLevel::Write,
        }
    }

    fn required_level_of_query(&self, query: &Query) -> AccessLevel {
        if matches!(query, Query::KeyspaceGetCredentials(_) | Query::KeyspaceExport(_)) {
            AccessLevel::Administer
        } else {
            AccessLevel::Read
        }
    }

    /// A full partition can still be compacted, and keys can be deleted.
    fn adds_data(&self, command: &Command) -> bool {
        match command {
            Command::KeyspaceTransact(TransactRequest { transaction: Some(transaction), .. }) => {
                has(transaction, |request| matches!(request, Request::RequestPut(_)))
            }
            Command::KeyspaceGrantLease(_) => true,
            Command::KeyspaceChangeUsers(request) => adds_users(request),
            Command::KeyspaceImport(request) => {
                matches!(request.step, Some(Step::Begin(_) | Step::BeginMove(_) | Step::Add(_)))
            }
            _ => false,
        }
    }

    /// A deletion adds to the history, until that is compacted.
    fn ends_something(&self, _: &Command) -> bool {
        true
    }

    fn key_of<'a>(&self, command: &'a Command) -> Cow<'a, str> {
        let mut keys = Vec::new();
        if let Command::KeyspaceTransact(TransactRequest { transaction: Some(transaction), .. }) = command {
            add_keys(transaction, &mut keys);
        }
        keys.join(",").into()
    }

    /// The first key of a range, up to the first byte that is not UTF-8.
    fn key_of_query<'a>(&self, query: &'a Query) -> &'a str {
        let key = match query {
            Query::KeyspaceRange(request) => request.range.as_ref().map(|range| &range.key),
            Query::KeyspaceChanges(request) => Some(&request.key),
            Query::KeyspaceHistory(request) => Some(&request.key),
            _ => None,
        };
        key.and_then(|key| key.utf8_chunks().next()).map_or("", |chunk| chunk.valid())
    }

    fn files(&self) -> Option<&'static dyn WithFiles> {
        Some(&Self)
    }

    fn is_in_use(&self, view: &View<'_>) -> Outcome<bool> {
        Ok(view.get(Record::Header, b"")?.is_some()
            || view.contains(Record::Header, import::SUBKEY)
            || Move::read(view)?.is_some())
    }

    fn usage(&self, view: &View<'_>) -> Outcome<Usage> {
        let contents = Header::read(view)?.contents;
        let length = Some(usage::records(&view.within(contents), Record::Item));
        let hidden_bytes = import::bytes(view)? + moves::bytes(view)?;
        Ok(Usage { bytes: usage::bytes(view, contents) + hidden_bytes, length, ..Usage::default() })
    }

    fn delete(&self, context: &mut Context<'_>) -> Outcome<()> {
        let mut header = Header::read(&context.view())?;
        long_write::check_idle(&header)?;
        moves::delete(context)?;
        age::stop(context, &mut header)?;
        import::discard(context)?;
        context.delete(Record::Header, b"")?;
        if header.contents == 0 {
            return Ok(());
        }
        context.discard_contents(header.contents)?;
        context.discard_archived(header.contents)?;
        header.cancel_compaction(context)?;
        emit(context, 0);
        Ok(())
    }

    fn timer_fired(&self, context: &mut Context<'_>, timer: Timer, subkey: Vec<u8>) -> Outcome<()> {
        match &*subkey {
            record::COMPACTION => compact::continue_compaction(context, timer),
            import::SUBKEY => import::timer_fired(context, timer),
            moves::SUBKEY => moves::timer_fired(context, timer),
            long_write::SUBKEY => long_write::step(context),
            age::TIMER => age::timer_fired(context, timer),
            _ => lease::timer_fired(context, timer),
        }
    }
}
