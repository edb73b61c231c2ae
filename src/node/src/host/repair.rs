//! Runs the rounds in which a replica [repairs](synod_replica::Damage) damaged values from the other members, and discards those
//! that are lost.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use synod_proto::admin::v1::DiscardLostResponse;
use synod_proto::types::v1::Member;
use synod_protocol::Role;
use synod_replica::{Copies, Input, RepairHost, RepairReport, Replica};
use synod_storage::Piece;
use synod_types::{Error, ErrorCode, LogIndex, MemberId};

use super::Host;
use crate::disk::pieces::PieceReader;
use crate::disk::snapshots::blocking;
use crate::host::driver::Mail;
use crate::host::handle::{ReplicaHandle, ReplicaStatus, Running};
use crate::service::ask;

/// Interval for looking for replicas that need a round.
const INTERVAL: Duration = Duration::from_millis(250);

/// After a round that has left damage, the pause is this much, plus this many times the length of the round.
const PAUSE: Duration = Duration::from_secs(1);
const PAUSE_FACTOR: u32 = 10;
const PAUSE_MAX: Duration = Duration::from_secs(30);

/// Maximum number of names in the response of a discard.
const NAMES_MAX: usize = 1_000;

/// The earliest time of the next round of repair. A round holds the lock while it runs.
pub(super) type Rounds = tokio::sync::Mutex<Option<Instant>>;

/// The connections of one round.
struct Round<'a> {
    host: &'a Arc<Host>,
    handle: &'a ReplicaHandle,
    running: &'a Arc<Running>,
    readers: BTreeMap<u64, PieceReader>,
}

impl Round<'_> {
    fn inspect<T: Send + 'static>(&self, read: impl FnOnce(&Replica) -> T + Send + 'static) -> Option<T> {
        let running = self.running.clone();
        self.host.wait_for(async move { running.inspect(read).await })?.ok()
    }

    /// Passes an input to the replica, and waits until it is processed. So a round has only one batch in memory.
    fn report(&self, input: Input) -> Option<()> {
        self.running.send(Mail::Input(input));
        self.inspect(|_| ())
    }
}

impl RepairHost for Round<'_> {
    fn ask(&mut self, member: &Member, pieces: &[Piece], blocked: LogIndex) -> Option<Copies> {
        let new = || {
            PieceReader::new(
                self.host,
                self.handle,
                (self.running.member, MemberId(member.id)),
                &member.peer_address,
            )
        };
        // A second snapshot would only be rejected.
        let blocked = if self.handle.receiving.try_lock().is_ok() { blocked } else { LogIndex(0) };
        let copies = self.readers.entry(member.id).or_insert_with(new).read(pieces, false, blocked);
        copies
            .inspect_err(
                |error| tracing::debug!(node = member.node, %error, "cannot read values for a repair"),
            )
            .ok()
    }

    fn rewrite(&mut self, pieces: Vec<Piece>) -> bool {
        self.report(Input::Rewrite(pieces)).is_some()
    }
}

impl Host {
    /// Repairs the damage that the replicas find. Never returns.
    pub(crate) async fn repair(self: Arc<Self>) {
        loop {
            tokio::time::sleep(INTERVAL).await;
            for handle in self.handles() {
                if let ReplicaStatus::Running(running) = handle.status()
                    && running.summary().borrow().needs_repair
                    && handle
                        .rounds
                        .try_lock()
                        .is_ok_and(|next| next.is_none_or(|next| next <= Instant::now()))
                {
                    let host = self.clone();
                    tokio::spawn(async move { host.run_round(handle, running).await.map(drop) });
                }
            }
            let host = self.clone();
            if blocking(move || host.handles().iter().for_each(|handle| host.tidy(handle))).await.is_err() {
                tracing::error!("failed to repair a replica");
            }
        }
    }

    /// Runs a round. Returns the nodes that might have the pieces that are still damaged.
    async fn run_round(
        self: Arc<Self>,
        handle: Arc<ReplicaHandle>,
        running: Arc<Running>,
    ) -> Result<Vec<String>, Error> {
        let mut next = handle.rounds.lock().await;
        let (begin, repaired) = (Instant::now(), handle.clone());
        let report = blocking(move || self.round(&repaired, &running)).await?;
        let is_complete =
            report.as_ref().is_some_and(|report| report.unrepaired.is_empty() || report.ahead.is_some());
        *next =
            (!is_complete).then(|| Instant::now() + (PAUSE + begin.elapsed() * PAUSE_FACTOR).min(PAUSE_MAX));
        report.map(|report| report.undecided).ok_or_else(|| {
            Error::new(ErrorCode::Unavailable, "the replica is rebuilding its files: try again")
        })
    }

    fn round(self: &Arc<Self>, handle: &Arc<ReplicaHandle>, running: &Arc<Running>) -> Option<RepairReport> {
        let mut round = Round { host: self, handle, running, readers: BTreeMap::new() };
        let (damage, known) = round.inspect(|replica| (replica.damage(), replica.damaged_pieces()))?;
        let report = damage.repair(&mut round);
        if report.repaired > 0 {
            tracing::warn!(
                replica = handle.name(),
                values = report.repaired,
                "damaged values repaired from other replicas"
            );
        }
        if report.ahead.is_none() && self.rebuild(handle, &report.unrepaired) {
            return None;
        }
        if let Some(first) = report.unrepaired.first().filter(|_| report.unrepaired.len() > known) {
            let (values, error) = (report.unrepaired.len(), first.damage());
            tracing::error!(replica = handle.name(), values, %error, "no other replica has sent a copy of damaged values");
        }
        round.report(Input::Repaired(report.clone())).map(|()| report)
    }

    /// Discards the data that the leader on this node has found damaged, and of which no member has a copy.
    pub(crate) async fn discard_lost(
        self: &Arc<Self>,
        group: &str,
        partition: u32,
        is_dry_run: bool,
    ) -> Result<DiscardLostResponse, Error> {
        let running = self.running(group, partition)?;
        let handle = self.handle(&self.resolve(group)?, partition)?;
        if running.summary().borrow().leadership.role != Role::Leader {
            return Err(Error::new(
                ErrorCode::NotLeader,
                "only the leader of the partition discards lost data",
            ));
        }
        let undecided = self.clone().run_round(handle, running.clone()).await?;
        if !undecided.is_empty() {
            let nodes = undecided.join(", ");
            let message = format!(
                "{nodes} might have a copy of the damaged data: let it run and catch up, or remove its member"
            );
            return Err(Error::new(ErrorCode::Unavailable, message));
        }
        let lost = |replica: &Replica| DiscardLostResponse {
            lost: replica.lost_pieces().take(NAMES_MAX).map(|(_, name)| name.clone()).collect(),
            count: replica.lost_pieces().count() as u64,
        };
        let found = running.inspect(lost).await?;
        // Each command discards at least one.
        for _ in 0..if is_dry_run { 0 } else { found.count } {
            ask(&running, Mail::DiscardLost).await?;
            if running.inspect(|replica| replica.lost_pieces().next().is_none()).await? {
                break;
            }
        }
        Ok(found)
    }
}
