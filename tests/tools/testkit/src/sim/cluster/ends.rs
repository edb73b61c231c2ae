//! A long lease lasts as long as its holder can assume, and new leaders add only outages and a grace. When all has expired, the state is
//! as before.

use std::time::Duration;

use synod_primitives::description_of;
use synod_proto::lock::v1::{AcquireRequest, Mode};
use synod_proto::primitive::v1::command::Operation;
use synod_proto::primitive::v1::{Command, ExpireRequest};
use synod_proto::value::v1::SetRequest;
use synod_replica::{Admin, Input};
use synod_types::{PrimitiveId, PrimitiveKind};

use super::{Cluster, NODES};
use crate::sim::direct::{Purpose, Target, pulse};
use crate::sim::invariants::Check;
use crate::sim::operations::creation;
use crate::sim::workload::APPLICATION;

const INVARIANT: &str = "leases end in time";

const LOCK: Target = Target { kind: PrimitiveKind::Lock, purpose: Purpose::Work };

/// How long a lease lasts at least after a leader change.
const GRACE: Duration = Duration::from_secs(5);

/// How long each leader stays.
const TERM: Duration = Duration::from_secs(4);

/// More than the time from the last entry to a fault, which a new leader might not count, and than a timer needs.
const SLACK: Duration = Duration::from_secs(1);

fn acquire(lease_ms: Option<u64>) -> Operation {
    let (request_id, mode) = ("holder".to_owned(), Mode::Write.into());
    Operation::LockAcquire(AcquireRequest { request_id, mode, lease_ms, ..Default::default() })
}

impl Cluster {
    pub(super) fn check_ends(&mut self) -> Check {
        self.start_pulses();
        self.wait_until_running()?;
        self.execute(INVARIANT, 0, &pulse())?;
        let (baseline, length_ms) = (self.records(), self.random.between(15_000, 30_000));
        // Log time has whole milliseconds.
        let earliest = self.now + Duration::from_millis(length_ms - 2);
        self.execute(INVARIANT, 0, &LOCK.first_use(acquire(Some(length_ms))))?;
        let mut latest = self.now + Duration::from_millis(length_ms);
        let early = move |it: &Self| {
            (it.now < earliest && !it.is_held()).then(|| format!("a lease until {earliest:?} has ended"))
        };
        for round in 0..3 {
            self.hold(INVARIANT, TERM, early)?;
            self.use_new_names(round)?;
            let began = self.now;
            self.change_leader()?;
            self.execute(INVARIANT, 0, &pulse())?;
            latest = latest + self.now.since(began) + SLACK;
        }
        let latest = latest.max(self.now + GRACE) + SLACK;
        self.hold(INVARIANT, earliest.since(self.now), early)?;
        self.wait(INVARIANT, latest.since(self.now), |it| {
            it.is_held().then(|| format!("a lease until {earliest:?} still lasts"))
        })?;
        self.wait("leftovers", GRACE + SLACK, |it| {
            (it.records() != baseline).then(|| format!("{} records stay instead of {baseline}", it.records()))
        })
    }

    /// The lock exists only while it has a holder.
    fn is_held(&self) -> bool {
        let store = self.worlds[0].checker.committed_log.machine().store();
        description_of(store, PrimitiveId(LOCK.id())).is_ok_and(|found| found.is_some())
    }

    /// Creates primitives that expire during or after the next leader change.
    fn use_new_names(&mut self, round: u32) -> Check {
        let ttl_ms = Some(self.random.between(100, 3_000));
        for (kind, operation) in [
            (PrimitiveKind::Lock, acquire(ttl_ms)),
            (PrimitiveKind::Counter, Operation::CounterExpire(ExpireRequest { primitive: None, ttl_ms })),
            (PrimitiveKind::Value, Operation::ValueSet(SetRequest { ttl_ms, ..Default::default() })),
        ] {
            let name = format!("new-{}-{round}", kind.as_str());
            let primitive = PrimitiveId::of(APPLICATION, kind, &name).get();
            let (first_use, operation) = (Some(creation(kind, name)), Some(operation));
            self.execute("leftovers", 0, &Command { primitive, first_use, operation, ..Command::default() })?;
        }
        Ok(())
    }

    fn change_leader(&mut self) -> Check {
        let leader = self.leader(0)?;
        match self.random.below(3) {
            0 => self.administer(0, |request| Input::Admin(request, Admin::Transfer(None)))?,
            1 => self.cut_power([leader]),
            _ => self.cut_power(0..NODES),
        }
        Ok(())
    }
}
