//! The pause of writes: from the freeze of etcd to the commit, or to the thaw.

use futures::StreamExt as _;
use futures::future::join_all;
use futures::stream::FuturesUnordered;
use synod_proto::etcd::etcdserverpb as pb;
use synod_proto::keyspace::v1::Move;
use synod_proto::keyspace::v1::import_request::{Commit, Step};
use synod_proto::keyspace::v1::r#move::Stage;
use tokio::time::{Instant, sleep};
use tonic::Status;

use super::dialog::Phase;
use super::findings::note;
use super::link::Link;
use super::retire::{REVIVAL, last_member};
use super::source::{ATTEMPT, Member, is_denied};
use super::{Halt, Mover, RETRY_PAUSE, SETBACKS_MAX};
use crate::commands::import::etcd::token_key;
use crate::exit::{Exit, Failure};

pub(super) const LIFTED: &str = "another program has lifted the freeze of etcd";
const USERS_CHANGED: &str = "the users of etcd have changed during the freeze";
pub(super) const MEMBER_ADDED: &str = "a member was added to etcd during the freeze";
const REMEDY: &str = "stop the programs that disarm alarms, change users or add members";

/// What can show that etcd has not changed since the seal. A minority or its data files cannot: the others might have continued.
enum Evidence {
    Quorum,
    /// That of a retired etcd.
    LastMember(Member),
    /// No member runs, and the user has declared that none will.
    Assumed,
    Nothing,
}

fn no_evidence() -> Failure {
    let message =
        "the copy might be out of date: etcd has no quorum, and might have accepted writes since the freeze";
    Failure::new(Exit::CONDITION, message).hint(format!(
        "start a majority of its members; if etcd is retired, {REVIVAL}\n\
         hint: if etcd is lost for good, and no program has disarmed its alarm, stop all members that are left, delete their data, and add --assume-unchanged"
    ))
}

fn with_revival(failure: Failure) -> Failure {
    let hint =
        format!("{}\nhint: if etcd is retired, {REVIVAL}", failure.hint.as_deref().unwrap_or_default());
    if failure.exit == Exit::UNAVAILABLE { failure.hint(hint) } else { failure }
}

impl Mover<'_> {
    pub(super) async fn freeze(&mut self) -> Result<(), Halt> {
        self.dialog.enter(Phase::Freeze).await;
        let id = self.group.progress.freeze_id;
        if self.armed != Some(id) {
            // An outage of the group, or the end of the last command, can have left a lag of any size.
            self.approach().await?;
            self.frozen_at = self.frozen_at.map(|_| Instant::now());
        }
        self.armed = Some(id);
        self.etcd.call(move |link: Link| link.set_frozen(id, true)).await?;
        self.dialog.enter(Phase::Finish).await;
        self.catch_up().await?;
        self.spot_check().await?;
        let has_all_leases = self.copy_leases().await?;
        if !self.has_current_users().await? {
            return self.retreat(USERS_CHANGED).await;
        }
        let (is_armed, is_frozen) =
            tokio::try_join!(self.recheck(Some(id)), self.etcd.call(Link::rejects_writes))?;
        let has_held = has_all_leases && is_frozen && is_armed;
        if !has_held || self.etcd.call(Link::revision).await? != self.group.progress.revision {
            return self.retreat(LIFTED).await;
        }
        self.group.advance(Stage::Sealed).await
    }

    pub(super) async fn take_over(&mut self) -> Result<(), Halt> {
        self.dialog.enter(Phase::Shrink).await;
        // Fails if the commit would, before etcd loses a member for it.
        self.group.advance(Stage::Sealed).await?;
        match self.await_evidence().await {
            Err(change) => self.retreat(change).await,
            Ok(Evidence::Quorum) => {
                // An earlier command can have sealed the copy, and a look does not see the users of etcd 3.4.
                if self.armed.is_none() && !self.etcd.has_auth_status && !self.has_current_users().await? {
                    return self.retreat(USERS_CHANGED).await;
                }
                self.retire().await
            }
            Ok(Evidence::LastMember(last)) => self.commit_after(last).await,
            Ok(Evidence::Assumed) => {
                note(
                    "no member of etcd runs, so the command cannot check that it has stayed frozen, or retire it",
                );
                self.commit().await
            }
            Ok(Evidence::Nothing) => Err(no_evidence().into()),
        }
    }

    pub(super) async fn commit(&mut self) -> Result<(), Halt> {
        self.dialog.enter(Phase::Commit).await;
        let revision = self.group.progress.revision;
        let (users_enabled, auth_revision) = self.group.auth_status();
        let commit = Commit { token_key: token_key(users_enabled)?, auth_revision, skip_revisions: false };
        if let Some(inventory) = &mut self.inventory {
            inventory.users_enabled = users_enabled;
        }
        // First, because the step can succeed without a response.
        self.must_free_ports = true;
        self.group.step(Step::Commit(commit)).await?;
        self.committed = Some(revision);
        Ok(())
    }

    /// Waits as long as an election can take. The error is a change since the seal.
    async fn await_evidence(&self) -> Result<Evidence, &'static str> {
        let start = Instant::now();
        loop {
            if self.look().await? {
                return Ok(Evidence::Quorum);
            }
            if let Some(last) = last_member(&self.etcd).await {
                return Ok(Evidence::LastMember(last));
            }
            if self.options.assume_unchanged && self.is_gone().await {
                return Ok(Evidence::Assumed);
            }
            if start.elapsed() >= self.timeout {
                return Ok(Evidence::Nothing);
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    /// Whether no member runs. One that was not retired still answers reads and renews leases, so its clients would keep locks
    /// that the group gives away.
    async fn is_gone(&self) -> bool {
        // An old connection can fail although its member has restarted.
        let asking = self.urls.iter().map(async |url| match Member::new(url, self.options.tls()) {
            Ok(member) => member.is_running().await,
            Err(_) => true,
        });
        !join_all(asking).await.contains(&true)
    }

    fn has_seen_write(&self) -> bool {
        self.feed.as_ref().is_some_and(|feed| feed.latest() > self.group.progress.revision)
    }

    /// Fails if a member shows a change since the seal. Returns whether a quorum has confirmed that there is none.
    pub(super) async fn look(&self) -> Result<bool, &'static str> {
        if self.has_seen_write() {
            return Err(LIFTED);
        }
        let (revision, users) =
            (self.group.progress.revision, self.etcd.has_auth_status.then(|| self.group.auth_status()));
        let call = move |link: Link| members_if_unchanged(link, revision, users);
        let mut looks: FuturesUnordered<_> =
            self.etcd.members.iter().map(|member| self.etcd.attempt(member, ATTEMPT, call)).collect();
        while let Some(look) = looks.next().await {
            match look {
                Ok(Ok(members)) if self.has_new_member(&members) => return Err(MEMBER_ADDED),
                Ok(unchanged) => return unchanged.map(|_| true),
                // This command had access when it froze etcd.
                Err(status) if is_denied(&status) && self.armed.is_some() => return Err(USERS_CHANGED),
                Err(_) => {}
            }
        }
        Ok(false)
    }

    /// A rerun can only count: it cannot ask a stopped member for its ID.
    pub(super) fn has_new_member(&self, members: &[pb::Member]) -> bool {
        match self.armed {
            Some(_) => !members.iter().all(|member| self.has_url_of(member)),
            None => members.len() > self.urls.len(),
        }
    }

    /// Ends this freeze, to try another one.
    pub(super) async fn retreat(&mut self, change: &str) -> Result<(), Halt> {
        self.give_up_freeze().await?;
        self.setbacks += 1;
        if self.setbacks >= SETBACKS_MAX {
            return Err(Failure::new(Exit::CONDITION, change).hint(REMEDY).into());
        }
        note(&format!("{change}; trying again"));
        Ok(())
    }

    pub(super) async fn give_up_freeze(&mut self) -> Result<(), Halt> {
        self.given_up = Some(self.group.progress.freeze_id);
        self.group.advance(Stage::Thawing).await
    }

    /// Makes etcd writable, after the group has excluded a commit.
    pub(super) async fn thaw(&mut self) -> Result<(), Halt> {
        self.dialog.enter(Phase::Thaw).await;
        self.give_up_freeze().await?;
        let revision = tokio::select! {
            revision = self.etcd.call(Link::revision) => revision.map_err(with_revival)?,
            Some(last) = last_member(&self.etcd) => {
                let message = format!("cannot make etcd writable: it is retired, and its last member is at {}", last.url);
                return Err(Failure::new(Exit::CONDITION, message).hint(REVIVAL).into());
            }
        };
        // Only a later command can find an etcd that was started from the data of the wrong member.
        if self.armed.is_none() {
            self.check_no_loss(revision, &self.group.progress)?;
        }
        Ok(self.disarm(self.group.progress.freeze_id).await?)
    }

    /// Fails if the copy has writes that etcd with this revision lacks.
    pub(super) fn check_no_loss(&self, revision: i64, progress: &Move) -> Result<(), Failure> {
        let copied = progress.revision;
        if revision >= copied || (self.options.abort && self.options.assume_unchanged) {
            return Ok(());
        }
        let other_way = if progress.stage() == Stage::Thawing {
            "to give up these writes instead, use --abort --assume-unchanged"
        } else {
            "to commit the copy instead, stop etcd, and then add --assume-unchanged"
        };
        let message = format!("etcd has lost writes: it has revision {revision}, and the copy {copied}");
        Err(Failure::new(Exit::CONDITION, message)
            .hint(format!("stop this member, and start the one that has the writes; {other_way}")))
    }

    pub(super) async fn disarm(&mut self, id: u64) -> Result<(), Failure> {
        self.etcd.call(move |link: Link| link.set_frozen(id, false)).await.map_err(with_revival)?;
        let alarms = self.etcd.call(Link::alarms).await?;
        if alarms.iter().any(|alarm| alarm.member_id == id) {
            return Err(Failure::new(Exit::UNAVAILABLE, "another command has frozen etcd again"));
        }
        if !alarms.is_empty() {
            note("etcd has other alarms, which can reject writes: see `etcdctl alarm list`");
        }
        self.armed = None;
        self.report_pause();
        Ok(())
    }
}

/// The inner error is the change.
async fn members_if_unchanged(
    link: Link,
    revision: i64,
    users: Option<(bool, u64)>,
) -> Result<Result<Vec<pb::Member>, &'static str>, Status> {
    // The first call also works without a quorum.
    if link.clone().local_revision().await? > revision
        || !link.clone().rejects_writes().await?
        || link.clone().revision().await? != revision
    {
        return Ok(Err(LIFTED));
    }
    if let Some(users) = users
        && link.clone().auth_status().await? != users
    {
        return Ok(Err(USERS_CHANGED));
    }
    link.members().await.map(Ok)
}
