//! The check before a move. It changes neither side.

use std::collections::BTreeSet;

use synod_etcd_file::Snapshot;
use synod_proto::etcd::etcdserverpb::{self as pb, AlarmType, StatusResponse};
use synod_proto::keyspace::v1::r#move::Stage;
use synod_proto::keyspace::v1::state_response::State;
use synod_proto::keyspace::v1::{Move, StateResponse};
use tokio::time::{Instant, sleep, timeout};

use super::difference::Moment;
use super::findings::{Findings, note};
use super::hook::check_syntax;
use super::link::Link;
use super::source::{ATTEMPT, GLANCE};
use super::spool::unusable;
use super::{Mover, OUTAGE_MAX, RETRY_PAUSE, snapshot, unconfirmed};
use crate::exit::{Exit, Failure};
use crate::output::quoted;

/// The freeze relies on behavior that etcd does not document.
const SUPPORTED: [&str; 4] = ["3.4", "3.5", "3.6", "3.7"];

const NOTES: [&str; 3] = [
    "not checked: the etcd port of the group needs the advertised URLs that the etcd clients expect, in etcd.advertiseUrls",
    "/health of etcd fails during the freeze: remove probes that restart members, and jobs that disarm alarms",
    "tokens of etcd become invalid: restart clients that do not authenticate again by themselves",
];

pub(super) type Statuses = [Result<StatusResponse, Failure>];

impl Mover<'_> {
    /// Lists all problems of a new move.
    pub(super) async fn check(&mut self, state: StateResponse) -> Result<(), Failure> {
        let mut findings = Findings::default();
        self.check_unused(&state, &mut findings);
        check_syntax(self.options, &mut findings).await;
        match self.check_etcd(&mut findings).await {
            Ok(has_users) => self.compare(Moment::Start, has_users, &mut findings).await,
            Err(failure) => {
                findings.add(&failure);
                // The ports of the group can show what is wrong with the options.
                let (differences, _) = self.compare_ports(&[]).await;
                self.judge(Moment::Start, differences, &mut findings);
            }
        }
        NOTES.into_iter().for_each(note);
        findings.verdict()
    }

    /// The check of a move in progress. The copy itself checks the data.
    pub(super) async fn check_during(&mut self, progress: &Move) -> Result<(), Failure> {
        let mut findings = Findings::default();
        self.compare(Moment::at(progress.stage()), progress.users_enabled, &mut findings).await;
        if can_be_frozen(progress.stage()) {
            return Err(unconfirmed());
        }
        self.etcd.patience = self.timeout;
        self.recheck(None).await?;
        note("during a move, --check skips the data of etcd");
        findings.verdict()
    }

    /// Finds what can appear after the check: a member that would keep running, real corruption, or the freeze of another move.
    /// Of two moves that freeze the same etcd, at least one sees the other here. Returns whether etcd has the alarm of this freeze.
    pub(super) async fn recheck(&self, freeze_id: Option<u64>) -> Result<bool, Failure> {
        let (members, alarms) =
            tokio::try_join!(self.etcd.call(Link::members), self.etcd.call(Link::alarms))?;
        let (mut findings, mut is_armed) = (Findings::default(), false);
        for member in members.iter().filter(|member| !self.has_url_of(member)) {
            findings.add(&missing_member(member));
        }
        for alarm in alarms.iter().filter(|alarm| alarm.alarm() == AlarmType::Corrupt) {
            if Some(alarm.member_id) == freeze_id {
                is_armed = true;
            } else {
                findings.add(&foreign_alarm(alarm));
            }
        }
        findings.verdict().map(|()| is_armed)
    }

    pub(super) fn has_url_of(&self, member: &pb::Member) -> bool {
        self.etcd.has_reached(member.id) || member.client_ur_ls.iter().any(|url| self.urls.contains(url))
    }

    /// Checks that a move in progress has this source. Members can be stopped already.
    pub(super) async fn recognize(&mut self, progress: &Move) -> Result<(), Failure> {
        let expected = progress.source.as_ref().map_or(0, |source| source.cluster_id);
        let statuses = self.etcd.statuses(ATTEMPT).await;
        if let Some(other) = statuses.iter().flatten().map(cluster_id).find(|id| *id != expected) {
            let urls = progress.source.as_ref().map(|source| source.endpoints.join(",")).unwrap_or_default();
            return Err(Failure::new(
                Exit::CONDITION,
                format!("the keyspace follows another etcd: cluster {expected:x}, not {other:x}"),
            )
            .hint(format!("continue or abort that move with --from {urls}")));
        }
        self.etcd.cluster_id = expected;
        let mut findings = Findings::default();
        if !self.options.abort {
            self.check_versions(&statuses, &mut findings);
            check_syntax(self.options, &mut findings).await;
        } else if !can_be_frozen(progress.stage()) {
            return Ok(());
        }
        // Without access, the command could neither see that a sealed copy is out of date, nor thaw etcd.
        if let Some(denied) = denial(&statuses) {
            findings.add(denied);
        } else if statuses.iter().any(Result::is_ok) {
            let asking = async {
                self.etcd.call(Link::has_accounts).await?;
                self.etcd.call(Link::revision).await
            };
            match timeout(ATTEMPT, asking).await {
                Ok(Err(failure)) => findings.add(&failure),
                Ok(Ok(revision)) if progress.stage() == Stage::Sealed => {
                    if let Err(failure) = self.check_no_loss(revision, progress) {
                        findings.add(&failure);
                    }
                }
                _ => {}
            }
        } else if progress.stage() == Stage::Sealed {
            for member in &self.etcd.members {
                if member.breaks_connections().await {
                    let message =
                        format!("etcd might still run: {} accepts connections, but no calls", member.url);
                    let remedy = "check --from, --from-ca and --from-cert, or stop the proxy at this address";
                    findings.add(&Failure::new(Exit::UNAVAILABLE, message).hint(remedy));
                }
            }
        }
        findings.verdict().map_err(|mut failure| {
            if self.options.abort {
                failure.message = "the move cannot be aborted yet".into();
            }
            failure
        })
    }

    /// After the commit, only the group itself can answer at the addresses of etcd.
    pub(super) async fn check_moved(&self, before: &StateResponse) -> Result<(), Failure> {
        for (member, status) in self.etcd.members.iter().zip(self.etcd.statuses(ATTEMPT).await) {
            let (Ok(status), url) = (status, &member.url) else { continue };
            if cluster_id(&status) == before.moved_from {
                return Err(Failure::new(
                    Exit::CONDITION,
                    format!("the move is complete, but etcd still answers at {url}"),
                )
                .hint("stop it now, and do not disarm its alarm: its clients read old data"));
            }
            if let Ok(revision) = self.etcd.attempt(member, ATTEMPT, Link::revision).await
                && !(before.revision..=self.group.state().await?.revision).contains(&revision)
            {
                return Err(Failure::new(
                    Exit::CONDITION,
                    format!("the keyspace was moved from another etcd than {url}"),
                )
                .hint("use a new group"));
            }
        }
        Ok(())
    }

    /// Takes a snapshot, and checks its data.
    pub(super) async fn inspect(&self) -> Result<(Snapshot, Findings), Failure> {
        let mut before = self.group.state().await?.used_bytes;
        let taken = snapshot::take(&self.etcd, &self.options.temp_dir()).await?;
        let (limits, start) = (self.group.limits, Instant::now());
        // The group frees a discarded copy in the background.
        let used_bytes = loop {
            let used = self.group.state().await?.used_bytes;
            if used >= std::mem::replace(&mut before, used) || start.elapsed() >= OUTAGE_MAX {
                break used;
            }
            sleep(GLANCE).await;
        };
        snapshot::read(move || Findings::of_data(&taken, &limits, used_bytes).map(|found| (taken, found)))
            .await
    }

    fn check_unused(&self, state: &StateResponse, findings: &mut Findings) {
        let name = quoted(self.name);
        if state.state() != State::Unused {
            let remedy =
                format!("use a new group, or delete all its data: synod primitive delete keyspace {name}");
            findings.problem(format!("the keyspace {name} was already written"), &remedy);
        }
    }

    /// Returns whether etcd has its users enabled.
    async fn check_etcd(&mut self, findings: &mut Findings) -> Result<bool, Failure> {
        let statuses = self.survey().await?;
        let is_tested = self.check_versions(&statuses, findings);
        let clusters: BTreeSet<u64> = statuses.iter().flatten().map(cluster_id).collect();
        if clusters.len() > 1 {
            findings.problem(
                "the URLs belong to different clusters",
                "name only the members of one cluster in --from",
            );
        }
        self.etcd.cluster_id = statuses.iter().flatten().next().map_or(0, cluster_id);
        let has_space = self.check_space(&statuses, findings);
        // etcd 3.4 does not report whether they are enabled. The snapshot does, for the comparison before the freeze.
        let mut has_users = self.etcd.call(Link::has_accounts).await?;
        if self.etcd.has_auth_status {
            (has_users, _) = self.etcd.call(Link::auth_status).await?;
        } else if has_users {
            note(
                "etcd 3.4 shows changes of users only in a snapshot: writes also pause while one is downloaded",
            );
            note(
                "a frozen etcd 3.4 does not check who administers its users: admit only trusted clients during the move",
            );
        }
        self.check_members(&statuses, findings).await?;
        if let Err(failure) = self.check_leader().await {
            findings.add(&failure);
        }
        let quota_bytes = statuses.iter().flatten().map(|status| status.db_size_quota.unsigned_abs()).max();
        self.compare_limits(quota_bytes.unwrap_or(0), findings).await;
        for alarm in self.etcd.call(Link::alarms).await? {
            findings.add(&foreign_alarm(&alarm));
        }
        let state = self.group.state().await?;
        let keeps_revision = state.state() == State::Unused && !state.is_provisional;
        if keeps_revision && state.revision > self.etcd.call(Link::revision).await? {
            let message = format!("the keyspace starts at revision {}, above that of etcd", state.revision);
            findings.problem(message, "use a new group without etcd.revisionsByClock");
        }
        // Otherwise, the copy checks its own snapshot.
        if is_tested && has_space && (self.options.check || findings.verdict().is_err()) {
            findings.extend(self.inspect().await?.1);
        }
        Ok(has_users)
    }

    /// Waits until a member answers. The others get a second chance: a learner needs the token of another member.
    async fn survey(&self) -> Result<Vec<Result<StatusResponse, Failure>>, Failure> {
        let (start, mut has_answered) = (Instant::now(), false);
        loop {
            let statuses = self.etcd.statuses(ATTEMPT).await;
            let Some(failure) = statuses.iter().find_map(|status| status.as_ref().err()) else {
                return Ok(statuses);
            };
            if statuses.iter().any(Result::is_ok) {
                if std::mem::replace(&mut has_answered, true) {
                    return Ok(statuses);
                }
            } else if denial(&statuses).is_some() || start.elapsed() >= self.timeout {
                return Err(denial(&statuses).unwrap_or(failure).clone());
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    /// Returns whether all versions are supported.
    fn check_versions(&mut self, statuses: &Statuses, findings: &mut Findings) -> bool {
        let versions: BTreeSet<&str> =
            statuses.iter().flatten().map(|status| status.version.as_str()).collect();
        let untested: Vec<&str> =
            versions.iter().copied().filter(|version| !SUPPORTED.contains(&minor(version))).collect();
        for version in &untested {
            let remedy = "use etcd 3.4 to 3.7, update Synod, or import a snapshot file";
            findings.problem(format!("the move is not tested with etcd version {}", quoted(version)), remedy);
        }
        // This call goes through the log, where a member with 3.4 cannot apply it.
        self.etcd.has_auth_status =
            !versions.is_empty() && versions.iter().all(|version| minor(version) != "3.4");
        untested.is_empty()
    }

    async fn check_members(&self, statuses: &Statuses, findings: &mut Findings) -> Result<(), Failure> {
        let mut missing = self.etcd.call(Link::members).await?;
        for (url, status) in self.options.from.iter().zip(statuses) {
            match status {
                Ok(status) => {
                    missing.retain(|member| member.id != status.header.unwrap_or_default().member_id)
                }
                Err(failure) => match missing.iter().position(|member| member.client_ur_ls.contains(url)) {
                    Some(index) => {
                        missing.remove(index);
                        note(&format!("{}; the move removes this member", failure.message));
                    }
                    None if failure.exit == Exit::UNAVAILABLE => findings.add(&failure.clone().hint(
                        "if this is a member, start it, and check its URL, --from-ca and --from-cert; otherwise, remove it from --from",
                    )),
                    None => findings.add(failure),
                },
            }
        }
        for member in missing {
            findings.add(&missing_member(&member));
        }
        Ok(())
    }

    /// Returns whether a snapshot can be stored.
    fn check_space(&self, statuses: &Statuses, findings: &mut Findings) -> bool {
        let needed = statuses.iter().flatten().map(|status| status.db_size.unsigned_abs()).max().unwrap_or(0);
        let directory = self.options.temp_dir();
        let volume = tempfile::tempfile_in(&directory).and_then(|file| Ok(rustix::fs::fstatvfs(file)?));
        let why = match volume.map(|volume| volume.f_bavail.saturating_mul(volume.f_frsize)) {
            Ok(free) if free > needed => return true,
            Ok(free) => format!("a snapshot needs {needed} bytes, and {free} are free"),
            Err(error) => error.to_string(),
        };
        findings
            .add(&Failure { exit: Exit::USAGE, ..unusable(format!("\"{}\": {why}", directory.display())) });
        false
    }
}

pub(super) const fn can_be_frozen(stage: Stage) -> bool {
    matches!(stage, Stage::Freezing | Stage::Sealed | Stage::Thawing)
}

fn foreign_alarm(alarm: &pb::AlarmMember) -> Failure {
    let (name, id) = (alarm.alarm().as_str_name(), alarm.member_id);
    Failure::usage(format!("etcd has the alarm {name} for member {id:x}"))
        .hint("unless it is from a move to another group, remove its cause and run `etcdctl alarm disarm`")
}

fn missing_member(member: &pb::Member) -> Failure {
    let (name, urls) = (quoted(&member.name), quoted(&member.client_ur_ls.join(",")));
    Failure::usage(format!("the member {name} ({urls}) is missing from --from"))
        .hint("add its own URL, or remove the member from etcd")
}

fn cluster_id(status: &StatusResponse) -> u64 {
    status.header.unwrap_or_default().cluster_id
}

fn denial(statuses: &Statuses) -> Option<&Failure> {
    statuses.iter().filter_map(|status| status.as_ref().err()).find(|failure| failure.exit == Exit::FORBIDDEN)
}

/// A version without its third part.
fn minor(version: &str) -> &str {
    version.match_indices('.').nth(1).and_then(|(end, _)| version.get(..end)).unwrap_or(version)
}
