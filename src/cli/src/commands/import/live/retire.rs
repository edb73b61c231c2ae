//! Retires etcd through its own log: all members but one are removed, and a voter is added that never starts.
//!
//! Only the last member has that change, so no other can be elected, and it has one of two votes. No restart and no change of an
//! alarm undoes this. So the commit need not wait for the stop command, and the membership itself records the progress.

use std::time::Duration;

use futures::StreamExt as _;
use futures::future::join_all;
use futures::stream::FuturesUnordered;
use synod_proto::etcd::etcdserverpb::StatusResponse;
use synod_proto::keyspace::v1::r#move::Stage;
use tokio::time::{Instant, sleep, timeout};

use super::check::Statuses;
use super::dialog::{Phase, confirms};
use super::findings::note;
use super::hook::stop_members;
use super::link::Link;
use super::source::{ATTEMPT, Etcd, GLANCE, Member, failure};
use super::switch::{LIFTED, MEMBER_ADDED};
use super::{Halt, Mover, RETRY_PAUSE};
use crate::exit::{Exit, Failure};

/// The address of the voter that never starts. It is a socket file, so etcd sends nothing over the network.
const ABSENT_VOTER: &str = "unix://retired-by-synod:0";

/// Another member can lack writes.
pub(super) const REVIVAL: &str =
    "start its last member, whose log names retired-by-synod, once with --force-new-cluster";

/// A port that is open and silent for this long belongs to a member: without a quorum, a restarted one answers nothing.
const SILENCE: Duration = Duration::from_millis(1_500);

/// Time in which a process that was killed releases its port.
const EXIT_WAIT: Duration = Duration::from_secs(2);

const UNSTOPPED: &str = "the move is complete, but clients of the last member fail: stop all members of etcd, or repeat the command";

/// How an attempt to take the quorum away has ended.
enum Attempt {
    Retired(Member),
    Changed(&'static str),
    Failed(Failure),
}

impl Mover<'_> {
    /// Retires a frozen etcd that has a quorum, and commits.
    pub(super) async fn retire(&mut self) -> Result<(), Halt> {
        let start = Instant::now();
        loop {
            let failure = match self.remove_quorum(GLANCE + start.elapsed() / 2).await? {
                Attempt::Retired(last) => return self.commit_after(last).await,
                Attempt::Changed(change) => return self.retreat(change).await,
                Attempt::Failed(failure) => failure,
            };
            // A request without a response might have been executed.
            if let Some(last) = last_member(&self.etcd).await {
                return self.commit_after(last).await;
            }
            if start.elapsed() >= self.etcd.patience {
                if self.look().await != Ok(false) {
                    self.give_up_freeze().await?;
                }
                let message = format!("cannot retire etcd: {}", failure.message);
                return Err(Failure { message, ..failure }.into());
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    fn leader<'s>(&self, statuses: &'s Statuses) -> Option<(&Member, &'s StatusResponse)> {
        let running = self
            .etcd
            .members
            .iter()
            .zip(statuses)
            .filter_map(|(member, status)| Some((member, status.as_ref().ok()?)));
        running
            .filter(|(_, status)| member_id(status) == status.leader)
            .max_by_key(|(_, status)| status.raft_term)
    }

    /// Fails unless the command reaches the leader, which becomes the last member.
    pub(super) async fn check_leader(&self) -> Result<(), Failure> {
        let start = Instant::now();
        while self.leader(&self.etcd.statuses(ATTEMPT).await).is_none() {
            if start.elapsed() >= self.timeout {
                return Err(no_leader());
            }
            sleep(RETRY_PAUSE).await;
        }
        Ok(())
    }

    /// `limit` is the time in which a member must report its status.
    async fn remove_quorum(&mut self, limit: Duration) -> Result<Attempt, Halt> {
        let statuses = self.etcd.statuses(limit.min(ATTEMPT)).await;
        let Some((last, status)) = self.leader(&statuses) else { return Ok(Attempt::Failed(no_leader())) };
        let last = last.clone();
        let failed = |status| Ok(Attempt::Failed(failure(&last.url, &status)));
        let mut others = match self.etcd.attempt(&last, ATTEMPT, Link::members).await {
            Ok(members) if self.has_new_member(&members) => return Ok(Attempt::Changed(MEMBER_ADDED)),
            Ok(members) => {
                Vec::from_iter(members.into_iter().map(|member| member.id).filter(|it| *it != status.leader))
            }
            Err(status) => return failed(status),
        };
        // Each removal needs a quorum of the members that are left.
        others.sort_by_key(|other| {
            statuses.iter().flatten().any(|it| member_id(it) == *other && it.leader == status.leader)
        });
        note(&format!("the member at {} is the last one of etcd", last.url));
        let mut rejection = None;
        for other in others {
            // Fails if another command has ended the move.
            self.group.advance(Stage::Sealed).await?;
            let removed =
                self.etcd.attempt(&last, ATTEMPT, move |link: Link| link.remove_member(other)).await;
            rejection = removed.err().or(rejection);
        }
        if let Some(status) = rejection {
            return failed(status);
        }
        self.dialog.enter(Phase::Retire).await;
        self.group.advance(Stage::Sealed).await?;
        match self.look().await {
            Ok(true) => {}
            Ok(false) => {
                return Ok(Attempt::Failed(Failure::new(
                    Exit::UNAVAILABLE,
                    "its last member does not answer",
                )));
            }
            Err(change) => return Ok(Attempt::Changed(change)),
        }
        match self.etcd.attempt(&last, ATTEMPT, |link: Link| link.add_second_member(ABSENT_VOTER)).await {
            Ok(()) => {
                // etcd 3.6 stores that a change is committed only with its next entry. This one never commits.
                let _ = self.etcd.attempt(&last, GLANCE, Link::rejects_writes).await;
                Ok(Attempt::Retired(last))
            }
            Err(status) => failed(status),
        }
    }

    /// Commits when the last member has stepped down, and so renews no lease, if it still has the data of the copy.
    pub(super) async fn commit_after(&mut self, last: Member) -> Result<(), Halt> {
        self.dialog.enter(Phase::Retire).await;
        self.feed = None;
        let start = Instant::now();
        let status = loop {
            match self.etcd.attempt(&last, ATTEMPT, Link::own_status).await {
                Ok(status) if status.leader == 0 && status.raft_applied_index >= status.raft_index => {
                    break status;
                }
                answer if start.elapsed() >= self.etcd.patience => {
                    let why = answer.map_or_else(
                        |status| failure(&last.url, &status).message,
                        |_| "it still leads".to_owned(),
                    );
                    let message = format!(
                        "etcd is retired, but its last member at {} cannot be checked: {why}",
                        last.url
                    );
                    return Err(Failure::new(Exit::UNAVAILABLE, message)
                        .hint(format!("repeat the command; if it has stopped, {REVIVAL}"))
                        .into());
                }
                _ => sleep(RETRY_PAUSE).await,
            }
        };
        // Without the alarm, leases can have changed at the same revision.
        let alarm = format!("memberID:{}", self.group.progress.freeze_id);
        let is_frozen = status.errors.iter().any(|error| error.split_whitespace().any(|word| word == alarm));
        if !is_frozen || status.header.unwrap_or_default().revision != self.group.progress.revision {
            self.give_up_freeze().await?;
            self.etcd.patience = ATTEMPT;
            let message = format!("etcd is retired, but {LIFTED}");
            return Err(Failure::new(Exit::CONDITION, message)
                .hint(format!("{REVIVAL}, and repeat the command"))
                .into());
        }
        self.commit().await
    }

    /// Whether a repeated command must run the stop command for the etcd that was moved.
    pub(super) async fn must_stop(&self, cluster_id: u64) -> Result<bool, Failure> {
        let mut etcd = self.etcd.clone();
        etcd.cluster_id = cluster_id;
        let Some(url) = running_member(&etcd).await else {
            note(
                "no member of etcd runs, so --stop-command is not run: if it does more than stop them, run it yourself",
            );
            return Ok(false);
        };
        if self.options.yes
            || confirms(&format!("The move is complete, but etcd still runs at {url}. Stop it?")).await
        {
            return Ok(true);
        }
        Err(still_runs(&url))
    }

    /// Has the last member stopped after the commit, because a node needs its port.
    pub(super) async fn free_ports(&self) -> Result<(), Failure> {
        self.dialog.enter(Phase::Stop).await;
        stop_members(self.options).await.map_err(|failure| failure.hint(UNSTOPPED))?;
        let start = Instant::now();
        while let Some(url) = running_member(&self.etcd).await {
            if start.elapsed() >= EXIT_WAIT {
                return Err(still_runs(&url));
            }
            sleep(RETRY_PAUSE).await;
        }
        Ok(())
    }

    /// An abort cannot undo the removal of members.
    pub(super) async fn note_removed_members(&self) {
        let Ok(Ok(members)) = timeout(ATTEMPT, self.etcd.call(Link::members)).await else {
            return;
        };
        if members.len() < self.options.from.len() {
            note(&format!(
                "etcd has {} of the {} members in --from: add the removed ones, one at a time, with `etcdctl member add` and an empty data directory",
                members.len(),
                self.options.from.len()
            ));
        }
    }
}

/// The last member, if etcd is retired and that member answers.
pub(super) async fn last_member(etcd: &Etcd) -> Option<Member> {
    let asking = etcd.members.iter().map(async |member| {
        let (own_id, members) = etcd.attempt(member, ATTEMPT, Link::local_members).await.ok()?;
        let mut others = members.iter().filter(|other| other.id != own_id);
        let is_last =
            members.len() == 2 && others.all(|other| other.peer_ur_ls == [ABSENT_VOTER] && !other.is_learner);
        is_last.then(|| member.clone())
    });
    let mut answers: FuturesUnordered<_> = asking.collect();
    loop {
        if let Some(last) = answers.next().await? {
            return Some(last);
        }
    }
}

/// The URL of a member that runs after the commit, when a node can answer in its place.
async fn running_member(etcd: &Etcd) -> Option<String> {
    let asking = etcd.members.iter().map(async |member| {
        let runs = member.is_open().await
            && !matches!(timeout(SILENCE, etcd.attempt(member, ATTEMPT, Link::own_status)).await, Ok(Err(_)));
        runs.then(|| member.url.clone())
    });
    join_all(asking).await.into_iter().flatten().next()
}

fn member_id(status: &StatusResponse) -> u64 {
    status.header.unwrap_or_default().member_id
}

fn no_leader() -> Failure {
    Failure::new(Exit::UNAVAILABLE, "no URL of --from reaches the leader of etcd")
        .hint("start the members that have stopped, correct the URL of the leader, or move the leadership to another member")
}

fn still_runs(url: &str) -> Failure {
    Failure::new(Exit::CONDITION, format!("etcd still answers at {url}")).hint(UNSTOPPED)
}
