//! The limit on the stored bytes of each application.
//!
//! The stored bytes are the [sizes](crate::engine::registry::sizes) of its primitives. As for the [limit of the state](super::quota), a
//! command that adds data runs, and is undone if it has grown the application beyond the limit.
//!
//! An application with few primitives is counted before each command, and has no record. For a larger one, a record has the last
//! count and the effects of the commands since then. Timers change the size, too, so its commands repeat the count in steps. Even
//! rejected commands do, or an application would stay full after its data has expired.

use prost::Message;
use synod_proto::primitive::v1::command::Operation;
use synod_proto::primitive::v1::{Command, Create};
use synod_storage::state::{Fault, KeyRange, StateRead, StateStore, Table};
use synod_types::{PrimitiveId, Reason};

use crate::engine::context::{Environment, Failure, Outcome, decode, encode};
use crate::engine::metered::Metered;
use crate::engine::registry;
use crate::engine::registry::sizes::sizes;
use crate::records::keys;

// All replicas must use the same numbers.

/// The work of one step of a count, which covers about 300 primitives.
const STEP_WORK: u64 = 1_000_000;

/// A count with more work is stored.
const REPEATED_WORK_MAX: u64 = 30_000;

/// The work of a count for each millisecond of the pause after it. So counts take about 2 % of the time.
const WORK_PER_MS: u64 = 50_000;

/// The limit of each application, or 0.
///
/// # Errors
/// [`Fault`] if the store cannot be read.
pub fn application_limit(store: &dyn StateRead) -> Result<u64, Fault> {
    let stored = store.get(Table::Registry, keys::REGISTRY_APPLICATION_LIMIT)?;
    Ok(stored.and_then(|stored| stored.last_chunk().copied()).map_or(0, u64::from_be_bytes))
}

/// Sets the limit of each application. 0 removes it, and the accounts.
///
/// # Errors
/// [`Fault`] if the store fails.
pub fn set_application_limit(store: &mut dyn StateStore, bytes: u64) -> Result<(), Fault> {
    if bytes == 0 {
        store.delete_pairs(Table::Registry, KeyRange::prefix(keys::registry_account("")), &mut |_, _| {})?;
    }
    let stored = keys::tagged(1, bytes);
    store.replace(Table::Registry, keys::REGISTRY_APPLICATION_LIMIT, (bytes > 0).then_some(&stored)).map(drop)
}

#[derive(Clone, PartialEq, Message)]
struct Record {
    #[prost(uint64, tag = "1")]
    bytes: u64,
    #[prost(uint64, tag = "2")]
    next_count_ms: u64,
    /// While a count is in progress: the first key of a name that it lacks, and its sums so far.
    #[prost(bytes = "vec", optional, tag = "3")]
    next_key: Option<Vec<u8>>,
    #[prost(uint64, tag = "4")]
    counted_bytes: u64,
    #[prost(uint64, tag = "5")]
    counted_work: u64,
}

/// The account of the application of a running command.
pub(crate) struct Account {
    application: String,
    name: String,
    record: Record,
    is_stored: bool,
    /// The size of the partition before the command.
    before: u64,
}

impl Account {
    /// Continues the count of the application of a command. `None` if there is no limit or no application.
    pub(crate) fn open(
        store: &mut dyn StateStore,
        environment: Environment<'_>,
        command: &Command,
    ) -> Outcome<Option<Self>> {
        if environment.meter.application_limit() == 0 {
            return Ok(None);
        }
        environment.meter.begin(true, false);
        let store = &mut Metered::new(store, environment.meter);
        let Some((application, name)) = names(store, command)? else { return Ok(None) };
        let stored = store.get(Table::Registry, &keys::registry_account(&application))?;
        let is_stored = stored.is_some();
        let record = stored.map(|stored| decode(stored, "account")).transpose()?.unwrap_or_default();
        let mut account = Self { application, name, record, is_stored, before: 0 };
        if environment.now.get() >= account.record.next_count_ms {
            account.count(store, environment)?;
        }
        Ok(Some(Self { before: total(store), ..account }))
    }

    fn count(&mut self, store: &mut dyn StateStore, environment: Environment<'_>) -> Outcome<()> {
        let record = &mut self.record;
        let start = environment.meter.total();
        let range = names_of(&self.application).starting_at(record.next_key.take().unwrap_or_default());
        for primitive in sizes(&*store, environment, range) {
            let (description, bytes) = primitive?;
            record.counted_bytes += bytes;
            if environment.meter.since(start) > STEP_WORK {
                record.next_key =
                    Some([&keys::registry_name(&self.application, &description.name), &[0][..]].concat());
                break;
            }
        }
        record.counted_work += environment.meter.since(start);
        let is_worth_storing = record.counted_work > REPEATED_WORK_MAX;
        if record.next_key.is_some() {
            record.bytes = record.bytes.max(record.counted_bytes);
        } else {
            let next_count_ms = environment.now.get() + 1 + record.counted_work / WORK_PER_MS;
            *record = Record { bytes: record.counted_bytes, next_count_ms, ..Record::default() };
        }
        let key = keys::registry_account(&self.application);
        if is_worth_storing {
            store.put(Table::Registry, &key, &encode(record))?;
        } else if self.is_stored {
            store.delete(Table::Registry, &key)?;
        }
        self.is_stored = is_worth_storing;
        Ok(())
    }

    /// Rejects a command that has grown the application beyond a ceiling.
    pub(crate) fn check(&self, store: &dyn StateRead, limit: u64, ceiling: u64) -> Outcome<()> {
        let added = total(store).saturating_sub(self.before);
        let bytes = self.record.bytes;
        if added == 0 || bytes + added <= ceiling {
            return Ok(());
        }
        Err(full(&self.application, bytes, added, limit))
    }

    /// Records the effect of a command that has succeeded.
    pub(crate) fn close(self, store: &mut dyn StateStore, environment: Environment<'_>) -> Result<(), Fault> {
        let Self { application, name, mut record, is_stored, before } = self;
        let after = total(store);
        if !is_stored || after == before {
            return Ok(());
        }
        environment.meter.waive_budget();
        let store = &mut Metered::new(store, environment.meter);
        let change = |bytes: &mut u64| *bytes = (*bytes + after).saturating_sub(before);
        change(&mut record.bytes);
        if record.next_key.as_ref().is_some_and(|next| *keys::registry_name(&application, &name) < **next) {
            change(&mut record.counted_bytes);
        }
        store.put(Table::Registry, &keys::registry_account(&application), &encode(&record))?;
        forget_if_empty(store, &environment, &application)
    }
}

/// Rejects a new size of a primitive that would exceed the limit of its application, together with `other_bytes` that the application
/// will get. Returns by how much the primitive grows, or 0 if there is no limit.
pub(crate) fn check_growth(
    store: &dyn StateRead,
    environment: Environment<'_>,
    Create { application, name, .. }: &Create,
    (new_bytes, other_bytes): (u64, u64),
) -> Outcome<u64> {
    let limit = environment.meter.application_limit();
    if limit == 0 {
        return Ok(0);
    }
    let all = || names_of(application);
    let bytes = match store.get(Table::Registry, &keys::registry_account(application))? {
        Some(stored) => decode::<Record>(stored, "account")?.bytes,
        None => sizes(store, environment, all()).map(|it| Ok(it?.1)).sum::<Outcome<u64>>()?,
    };
    let from_name = all().starting_at(keys::registry_name(application, name));
    let own = sizes(store, environment, from_name).next().transpose()?.filter(|(it, _)| it.name == *name);
    let added = new_bytes.saturating_sub(own.map_or(0, |(_, bytes)| bytes));
    let all_added = added.saturating_add(other_bytes);
    if added > 0 && bytes.saturating_add(all_added) > limit {
        return Err(full(application, bytes, all_added, limit));
    }
    Ok(added)
}

fn full(application: &str, bytes: u64, added: u64, limit: u64) -> Failure {
    let message = format!(
        "the application is full: \"{application}\" has {bytes} bytes on this partition, and {added} more exceed the limit of \
         {limit}: delete its data, or raise spec.limits.applicationBytes"
    );
    Reason::ApplicationFull.error(message).into()
}

/// Removes the record of an application without primitives.
pub(crate) fn forget_if_empty(
    store: &mut dyn StateStore,
    environment: &Environment<'_>,
    application: &str,
) -> Result<(), Fault> {
    if environment.meter.application_limit() > 0
        && store.keys(Table::Registry, names_of(application)).next().is_none()
    {
        store.delete(Table::Registry, &keys::registry_account(application))?;
    }
    Ok(())
}

/// The application and the name of the primitive that a command changes or creates.
fn names(store: &dyn StateRead, command: &Command) -> Outcome<Option<(String, String)>> {
    let stored = registry::description_of(store, PrimitiveId(command.primitive))?;
    let new = match &command.operation {
        Some(Operation::Create(create)) => Some(create),
        _ => command.first_use.as_ref(),
    };
    Ok(stored
        .map(|it| (it.application, it.name))
        .or_else(|| new.map(|it| (it.application.clone(), it.name.clone()))))
}

fn names_of(application: &str) -> KeyRange {
    KeyRange::prefix(keys::registry_name(application, ""))
}

/// The size of a partition, in memory and on disk.
fn total(store: &dyn StateRead) -> u64 {
    store.bytes() + store.disk_bytes() + store.payload_bytes()
}

#[cfg(test)]
mod tests;
