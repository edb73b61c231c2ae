//! Who causes the load of a replica: the requests of each application, primitive and client, and the stored bytes.
//!
//! Only the task of the replica writes its accounts. So a request with known names needs neither a lock nor an allocation. Each
//! second, the task publishes a copy in the [`Ledger`] of the node.

mod ledger;
mod origin;
mod sizes;
pub(super) mod subject;
mod table;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use synod_proto::admin::v1::Account;
use synod_proto::primitive::v1::Create;
use synod_proto::session::v1::{Request, reply};
use synod_protocol::Role;
use synod_replica::{ClientId, Replica, Tag};
use synod_types::{ErrorCode, Monotonic, PrimitiveId, PrimitiveKind};
use xxhash_rust::xxh3::xxh3_64;

pub(crate) use self::ledger::Ledger;
use self::ledger::{Key, Report};
pub(crate) use self::origin::{Callers, Origin};
use self::sizes::Sizes;
use self::subject::Subject;
use self::table::{Row, Table};
use super::sampler::Sampler;

/// Rates cover the previous and the current period.
const PERIOD: Duration = Duration::from_secs(5);

/// How many requests can wait for their reply, and how long. Others count without their waiting time and result.
const PENDING_MAX: usize = 100_000;
const PENDING_TIME_MAX: Duration = Duration::from_secs(60);

/// The key of the application of primitives that do not exist.
const UNKNOWN: u64 = 0;

#[derive(Clone, Debug, Default)]
struct Tables {
    applications: Table,
    primitives: Table,
    /// A client has a row for each application that it uses.
    clients: Table,
    /// Each finished job counts as a request of its queue.
    jobs: Table,
}

/// A request without a reply, and the keys of its rows.
struct Pending {
    application: u64,
    primitive: PrimitiveId,
    client: u64,
    arrived: Monotonic,
    acknowledges_jobs: bool,
}

/// The accounts of one replica.
pub(crate) struct Accounts {
    tables: Tables,
    pending: HashMap<(ClientId, Tag), Pending, foldhash::fast::RandomState>,
    /// The start of the previous and of the current period.
    periods: [Monotonic; 2],
    sampler: Sampler<Sizes>,
    sizes: Arc<Sizes>,
    ledger: Arc<Ledger>,
    key: Key,
}

impl Accounts {
    pub(crate) fn new(ledger: Arc<Ledger>, key: Key, now: Monotonic) -> Self {
        Self {
            tables: Tables::default(),
            pending: HashMap::default(),
            periods: [now; 2],
            sampler: Sampler::new(Sizes::count),
            sizes: Arc::default(),
            ledger,
            key,
        }
    }

    /// Counts a request. `stored` returns the names of a primitive that exists.
    pub(crate) fn received(
        &mut self,
        (client, origin): (ClientId, &Origin),
        request: &Request,
        arrived: Monotonic,
        stored: impl FnOnce(PrimitiveId) -> Option<Create>,
    ) {
        let Some(subject) = Subject::of(request) else { return };
        let primitive = subject.primitive();
        let origin = origin.of_request(request.tag);
        // The etcd gateway polls its keyspace. The requests of its clients have their addresses.
        if origin.is_this_node() && primitive.has_kind(PrimitiveKind::Keyspace) {
            return;
        }
        let Tables { applications, primitives, clients, .. } = &mut self.tables;
        let row = match primitives.get_mut(primitive.get()) {
            Some(row) => Some(row),
            None => stored(primitive).or_else(|| subject.names()).map(
                |Create { application, kind, name, .. }| {
                    let key = xxh3_64(application.as_bytes());
                    primitives.row(primitive.get(), key, || Account {
                        application,
                        kind,
                        name,
                        ..Account::default()
                    })
                },
            ),
        };
        let application = row.as_ref().map_or(UNKNOWN, |row| row.application);
        let name = || row.as_ref().map(|row| row.name.application.clone()).unwrap_or_default();
        let count = |row: &mut Row| {
            row.total.requests += 1;
            row.total.bytes += subject.bytes() as u64;
        };
        let of_client = origin.key ^ application;
        count(
            applications
                .row(application, application, || Account { application: name(), ..Account::default() }),
        );
        count(clients.row(of_client, application, || origin.name(name())));
        row.into_iter().for_each(count);
        if self.pending.len() < PENDING_MAX {
            let acknowledges_jobs = subject.acknowledges_jobs(primitive);
            let pending = Pending { application, primitive, client: of_client, arrived, acknowledges_jobs };
            self.pending.insert((client, request.tag), pending);
        }
    }

    /// Counts the reply to a request. A scan that has started has no body.
    pub(crate) fn answered(&mut self, request: (ClientId, Tag), body: Option<&reply::Body>, now: Monotonic) {
        let Some(pending) = self.pending.remove(&request) else { return };
        let waited_us = now.as_nanos().saturating_sub(pending.arrived.as_nanos()) / 1_000;
        let is_rejected = matches!(body, Some(reply::Body::Error(error)) if error.code == ErrorCode::ResourceExhausted.number());
        let Tables { applications, primitives, clients, jobs } = &mut self.tables;
        let primitive = pending.primitive.get();
        let count = |row: Option<&mut Row>| {
            if let Some(row) = row {
                row.total.waited_us += waited_us;
                row.total.rejections += u64::from(is_rejected);
            }
        };
        count(applications.get_mut(pending.application));
        count(primitives.get_mut(primitive));
        count(clients.get_mut(pending.client));
        if pending.acknowledges_jobs
            && let Some(reply::Body::Result(response)) = body
            && let Some(queue) = primitives.get(primitive)
        {
            let row = jobs.row(primitive, queue.application, || Account::clone(&queue.name));
            row.total.requests += subject::finished_jobs(response);
        }
    }

    /// The application and the name of a primitive with recent requests.
    pub(crate) fn names_of(&self, primitive: PrimitiveId) -> Option<&Account> {
        self.tables.primitives.get(primitive.get()).map(|row| &*row.name)
    }

    /// Publishes the accounts, and on the leader the stored bytes.
    pub(crate) fn observe(&mut self, replica: &Replica, now: Monotonic) {
        let is_leader = replica.leadership().role == Role::Leader;
        let sample = self.sampler.poll(replica, is_leader);
        if let Some(sizes) = if is_leader { sample } else { Some(Sizes::default()) } {
            self.sizes = Arc::new(sizes);
        }
        self.publish(now);
    }

    fn publish(&mut self, now: Monotonic) {
        if now.since(self.periods[1]) >= PERIOD {
            self.periods = [self.periods[1], now];
            let Tables { applications, primitives, clients, jobs } = &mut self.tables;
            [applications, primitives, clients, jobs].into_iter().for_each(Table::start_period);
            self.pending.retain(|_, pending| now.since(pending.arrived) < PENDING_TIME_MAX);
            self.pending.shrink_to(table::ROWS_MAX);
        }
        let span = now.since(self.periods[0]).max(Duration::from_secs(1));
        let report = Arc::new(Report { tables: self.tables.clone(), span, sizes: self.sizes.clone() });
        let previous = self.ledger.0.lock().insert(self.key.clone(), report);
        drop(previous);
    }
}

impl Drop for Accounts {
    fn drop(&mut self) {
        self.ledger.0.lock().remove(&self.key);
    }
}

/// The names of a primitive that exists.
pub(crate) fn stored_names(replica: &Replica, id: PrimitiveId) -> Option<Create> {
    let stored = synod_primitives::description_of(replica.machine().store(), id).ok()??;
    Some(Create { application: stored.application, kind: stored.kind, name: stored.name, options: None })
}

#[cfg(test)]
mod tests;
