//! Takes over from a running etcd.
//!
//! The keyspace stores the stage of the move, and the command does what that stage requires. So one loop handles the first run,
//! a rerun, and a step whose outcome is unknown. Each stage is stored before its effect on etcd. The commit needs `Sealed`, and
//! the alarm is disarmed only after `Thawing`: the two sides are never both writable. Before the commit, etcd is [retired](retire).

mod admission;
mod changes;
mod check;
mod copy;
mod destination;
mod dialog;
mod difference;
mod feed;
mod findings;
mod flags;
mod follow;
mod hook;
mod link;
mod options;
mod port;
mod protection;
mod retire;
mod settings;
mod snapshot;
mod source;
mod spool;
mod switch;
mod tls;
mod verify;

use std::collections::HashSet;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt as _;
use synod_proto::keyspace::v1::import_request::{Abort, Step};
use synod_proto::keyspace::v1::r#move::Stage;
use synod_proto::keyspace::v1::{Move, StateResponse};
use tokio::time::Instant;

use self::destination::{Destination, Inventory};
use self::dialog::{Dialog, Phase, QUESTION, confirms};
use self::difference::Moment;
use self::feed::Feed;
use self::findings::Findings;
pub(super) use self::options::Options;
use self::source::Etcd;
use super::etcd::Imported;
use crate::exit::{Exit, Failure};
use crate::output::quoted;
use crate::progress::notice;
use crate::stop::Stop;
use crate::target::{Owner, Target};

/// How long either side can be unavailable.
const OUTAGE_MAX: Duration = Duration::from_secs(60);

const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// How often other clients of etcd can spoil a freeze or a comparison.
const SETBACKS_MAX: u32 = 3;

/// How many steps of a command can have an unknown outcome.
const UNKNOWN_MAX: u32 = 10;

/// Why a stage has not reached the next one.
#[derive(Clone, Debug)]
enum Halt {
    /// A step might have been executed.
    Unknown(Failure),
    /// Another command has resumed or ended the move.
    Replaced,
    /// This copy can never be completed.
    Unfit(Failure),
    /// A later command can continue.
    Failed(Failure),
}

impl From<Failure> for Halt {
    fn from(failure: Failure) -> Self {
        Self::Failed(failure)
    }
}

impl From<Halt> for Failure {
    fn from(halt: Halt) -> Self {
        match halt {
            Halt::Unknown(failure) | Halt::Unfit(failure) | Halt::Failed(failure) => failure,
            Halt::Replaced => Self::new(Exit::CONDITION, "another command has taken over the move"),
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Goal {
    Commit,
    Abort,
    /// Keep the move, and thaw etcd unless it might be retired.
    Suspend,
}

struct Mover<'a> {
    options: &'a Options,
    /// The name of the keyspace.
    name: &'a str,
    application: String,
    /// How long to wait for an etcd that has not answered yet.
    timeout: Duration,
    etcd: Etcd,
    group: Destination,
    dialog: Dialog,
    /// The URLs of this command, and of the one that began the move.
    urls: Vec<String>,
    is_confirmed: bool,
    feed: Option<Feed>,
    /// That of the copy, if this run knows it.
    inventory: Option<Inventory>,
    last_key: Bytes,
    /// The leases whose TTL this run has read and need not read again. A client can grant a lease again under its ID, with
    /// another TTL. So these are only leases whose ID etcd has chosen, and that no key was put with since.
    settled_leases: HashSet<i64>,
    /// The oldest revision of etcd, and when it was read.
    compacted: i64,
    compacted_at: Instant,
    /// The freeze whose alarm this command might have activated.
    armed: Option<u64>,
    /// A freeze that must not be committed, even if the group has not stored that yet.
    given_up: Option<u64>,
    frozen_at: Option<Instant>,
    setbacks: u32,
    /// The revision at the commit.
    committed: Option<i64>,
    /// Whether the stop command has to run, once the move is committed.
    must_free_ports: bool,
}

/// Returns nothing after a check or an abort.
pub(super) async fn run(
    options: &Options,
    name: &str,
    target: &Target,
    owner: &Owner,
) -> Result<Option<Imported>, Failure> {
    let etcd = Etcd::new(options)?;
    let moving = async move |group: synod_client::Group| {
        let mut mover = Mover {
            options,
            name,
            application: group.application().to_owned(),
            timeout: target.timeout(),
            etcd,
            group: Destination::new(group.keyspace(name)),
            dialog: Dialog::new(options.pause_at),
            urls: options.from.clone(),
            is_confirmed: options.yes,
            feed: None,
            inventory: None,
            last_key: link::zero(),
            settled_leases: HashSet::new(),
            compacted: 1,
            compacted_at: Instant::now(),
            armed: None,
            given_up: None,
            frozen_at: None,
            setbacks: 0,
            committed: None,
            must_free_ports: false,
        };
        mover.run().boxed_local().await
    };
    target.with_group(owner, None, moving).await
}

impl Mover<'_> {
    async fn run(&mut self) -> Result<Option<Imported>, Failure> {
        let mut stop = Stop::new()?;
        if let Some(goal) = stop.or(self.prepare()).await? {
            let reached = stop.or(self.pursue(goal).map(Ok::<_, Failure>)).await;
            if let Err(halt) = reached.unwrap_or_else(|signal| Err(signal.into())) {
                let settled = stop.or(self.settle(goal, halt)).await;
                settled.map_err(|failure| self.with_ways_on(failure))?;
            }
        }
        let Some(revision) = self.committed else { return Ok(None) };
        if self.must_free_ports {
            stop.or(self.free_ports()).await?;
        }
        self.report_pause();
        let imported = stop.or(self.describe(revision)).await;
        imported
            .map(Some)
            .map_err(|failure| failure.hint("the move is complete, and only its summary is missing"))
    }

    /// Checks both sides, and takes over a move in progress. Returns what is left to do.
    async fn prepare(&mut self) -> Result<Option<Goal>, Failure> {
        let options = self.options;
        self.dialog.enter(Phase::Check).await;
        let mut state = self.group.state().await?;
        self.group.limits = state.limits.unwrap_or_default();
        if state.moved_from != 0 && options.abort {
            let hint = format!(
                "do not start the old etcd; to go back, run `synod keyspace freeze {}`, save a snapshot and restore it",
                quoted(self.name)
            );
            return Err(Failure::new(Exit::CONDITION, "cannot abort: the move is complete").hint(hint));
        } else if state.moved_from != 0 {
            self.must_free_ports = !options.check && self.must_stop(state.moved_from).await?;
            if self.must_free_ports {
                self.etcd.cluster_id = state.moved_from;
            } else {
                self.check_moved(&state).await?;
            }
            findings::note("the move is already complete");
            self.committed = Some(state.revision);
            return Ok(None);
        } else if let Some(progress) = state.progress.take() {
            self.join(progress).await?;
        } else if options.abort {
            notice("nothing to abort: the keyspace has no move");
            return Ok(None);
        } else {
            self.check(state).await?;
        }
        if options.check {
            notice("the check has passed");
            return Ok(None);
        }
        Ok(Some(if options.abort { Goal::Abort } else { Goal::Commit }))
    }

    async fn join(&mut self, progress: Move) -> Result<(), Failure> {
        self.recognize(&progress).await?;
        let stage = progress.stage();
        findings::note(&format!(
            "a move is in progress, in the stage {}",
            stage.as_str_name().to_lowercase()
        ));
        if self.options.check {
            return self.check_during(&progress).await;
        }
        if self.options.abort {
            if stage == Stage::Sealed
                && let Some(last) = retire::last_member(&self.etcd).await
            {
                let hint = format!(
                    "finish the move with --yes and --stop-command; to return to etcd instead, {} (at {}), and repeat this command",
                    retire::REVIVAL,
                    last.url
                );
                return Err(Failure::new(Exit::CONDITION, "cannot abort yet: etcd is retired").hint(hint));
            }
            self.etcd.patience = self.timeout;
        } else if matches!(stage, Stage::Freezing | Stage::Sealed) && !self.is_confirmed {
            if !confirms(&format!("etcd might be frozen. {QUESTION}")).await {
                return Err(unconfirmed());
            }
            self.is_confirmed = true;
        }
        // The command that has begun the move might have checked less.
        if !self.options.abort {
            let moment = Moment::at(stage);
            let mut findings = Findings::default();
            self.compare(moment, progress.users_enabled, &mut findings).await;
            findings.verdict().map_err(|failure| match moment {
                Moment::Frozen => failure.hint(
                    "etcd might be frozen: solve the problems above and repeat the command, or use --abort",
                ),
                Moment::Start | Moment::BeforeFreeze => failure,
            })?;
        }
        let stored = progress.source.iter().flat_map(|source| &source.endpoints);
        self.urls.extend(stored.filter(|url| !self.options.from.contains(url)).cloned());
        Ok(self.group.resume(progress).await?)
    }

    async fn pursue(&mut self, goal: Goal) -> Result<(), Halt> {
        let mut unknown = 0;
        while self.committed.is_none() {
            match self.leave_stage(goal).boxed_local().await {
                Ok(true) => {}
                Ok(false) => break,
                Err(Halt::Unknown(_)) if unknown < UNKNOWN_MAX => {
                    unknown += 1;
                    self.rejoin().await?;
                }
                Err(halt) => return Err(halt),
            }
        }
        match (goal, self.committed) {
            (Goal::Abort, Some(_)) => return Err(Halt::Replaced),
            (Goal::Abort, None) => notice("aborted: etcd is writable"),
            _ => {}
        }
        Ok(())
    }

    /// Returns false if the current stage is the goal.
    async fn leave_stage(&mut self, goal: Goal) -> Result<bool, Halt> {
        let is_given_up = self.given_up == Some(self.group.progress.freeze_id);
        match (goal, if is_given_up { Some(Stage::Thawing) } else { self.group.stage() }) {
            (Goal::Commit, None) => self.copy().await?,
            (Goal::Commit, Some(Stage::Following)) => self.follow().await?,
            (Goal::Commit, Some(Stage::Freezing | Stage::Sealed)) if !self.is_confirmed => {
                return Err(unconfirmed().into());
            }
            (Goal::Commit, Some(Stage::Freezing)) => self.freeze().await?,
            (Goal::Commit, Some(Stage::Sealed)) => self.take_over().await?,
            (_, None) | (Goal::Suspend, Some(Stage::Following | Stage::Sealed)) => return Ok(false),
            (_, Some(Stage::Copying | Stage::Following)) => self.discard().await?,
            (Goal::Abort, Some(_)) => {
                self.thaw().await?;
                self.note_removed_members().await;
                self.discard().await?;
            }
            (_, Some(_)) => {
                self.thaw().await?;
                if goal == Goal::Suspend {
                    self.note_removed_members().await;
                }
                self.group.advance(Stage::Following).await?;
            }
        }
        Ok(true)
    }

    async fn discard(&mut self) -> Result<(), Halt> {
        self.dialog.enter(Phase::Abort).await;
        self.group.step(Step::Abort(Abort {})).await.map(drop)
    }

    /// Finds out where the move is after a step whose outcome is unknown.
    async fn rejoin(&mut self) -> Result<(), Halt> {
        let StateResponse { progress, moved_from, .. } = self.group.state().await?;
        self.inventory = None;
        let stage = self.group.stage();
        match progress {
            Some(found)
                if found.run == self.group.progress.run
                    || (stage.is_none() && self.might_have_begun(&found)) =>
            {
                return self.group.resume(found).await;
            }
            None if moved_from == self.etcd.cluster_id && stage == Some(Stage::Sealed) => {
                self.committed = Some(self.group.progress.revision);
            }
            None if moved_from == 0 && (stage.is_none() || self.dialog.phase() == Some(Phase::Abort)) => {}
            _ => return Err(Halt::Replaced),
        }
        self.group.progress = Move::default();
        Ok(())
    }

    fn might_have_begun(&self, found: &Move) -> bool {
        found.stage() == Stage::Copying
            && found.source.as_ref().is_some_and(|source| source.cluster_id == self.etcd.cluster_id)
    }

    /// Cleans up after a failure or a signal. Succeeds only if the commit has happened.
    async fn settle(&mut self, goal: Goal, halt: Halt) -> Result<(), Failure> {
        let settled = match &halt {
            Halt::Replaced => Err(Halt::Replaced),
            _ if goal == Goal::Abort || self.group.stage().is_none() => Ok(()),
            Halt::Unfit(_) => self.turn_to(Goal::Abort).await,
            Halt::Unknown(_) | Halt::Failed(_) => self.turn_to(Goal::Suspend).await,
        };
        match settled {
            Ok(()) if self.committed.is_some() => return Ok(()),
            Ok(()) => {}
            Err(Halt::Replaced) => {
                self.group.progress = Move::default();
                self.withdraw_alarm().await?;
                let hint = format!("`synod keyspace state {}` shows its progress", quoted(self.name));
                return Err(Failure::from(Halt::Replaced).hint(hint));
            }
            Err(other) => {
                let message = Failure::from(other).message;
                if message != Failure::from(halt.clone()).message {
                    notice(&format!("cannot clean up: {message}"));
                }
            }
        }
        Err(halt.into())
    }

    async fn turn_to(&mut self, goal: Goal) -> Result<(), Halt> {
        self.rejoin().await?;
        self.pursue(goal).await
    }

    /// The alarm of this command can arrive after another command has disarmed it.
    async fn withdraw_alarm(&mut self) -> Result<(), Failure> {
        let Some(id) = self.armed else { return Ok(()) };
        let state = self.group.state().await?;
        let is_needed =
            state.progress.is_some_and(|found| found.freeze_id == id && found.stage() != Stage::Thawing);
        self.frozen_at = None;
        if is_needed || state.moved_from != 0 { Ok(()) } else { self.disarm(id).await }
    }

    /// Adds the state of etcd and the next steps to a failure.
    fn with_ways_on(&self, failure: Failure) -> Failure {
        let ways = match self.group.stage() {
            None => return failure,
            Some(Stage::Copying | Stage::Following) => {
                "etcd is not frozen: repeat the command to continue, or use --abort to discard the copy"
            }
            Some(Stage::Sealed) if self.given_up == Some(self.group.progress.freeze_id) => {
                "the copy is out of date, and must not be committed: start etcd, and use --abort"
            }
            Some(Stage::Sealed) => {
                "etcd is frozen or retired, so writes fail: repeat the command to finish (in a script, with --yes), or use --abort"
            }
            Some(Stage::Freezing) => {
                "etcd might be frozen until the command is repeated, with --yes or --abort"
            }
            Some(Stage::Thawing) => {
                "etcd might be frozen until the command is repeated, with --yes or --abort; both now need a running etcd"
            }
        };
        let hint =
            failure.hint.as_ref().map_or_else(|| ways.to_owned(), |hint| format!("{hint}\nhint: {ways}"));
        failure.hint(hint)
    }

    /// Only the command that has begun the freeze knows its duration.
    fn report_pause(&mut self) {
        if let Some(start) = self.frozen_at.take() {
            notice(&format!("writes paused for {} ms", start.elapsed().as_millis()));
        }
    }

    async fn describe(&mut self, revision: i64) -> Result<Imported, Failure> {
        let keys = self.group.state().await?.keys;
        let inventory = match self.inventory.take() {
            Some(known) => Some(known),
            None => match self.group.inventory().await.map_err(Failure::from) {
                Ok(read) => Some(read),
                // With etcd's users enabled, this read needs a permission that the move does not.
                Err(failure) if failure.exit == Exit::FORBIDDEN => None,
                Err(failure) => return Err(failure),
            },
        };
        let accounts = inventory.as_ref().map(|inventory| copy::summary(&inventory.accounts));
        Ok(Imported {
            keyspace: self.name.to_owned(),
            revision,
            keys,
            leases: inventory.as_ref().map(|inventory| inventory.leases.len() as u64),
            users: accounts.as_ref().map(|accounts| accounts.users.count),
            roles: accounts.as_ref().map(|accounts| accounts.roles.count),
            auth_enabled: inventory.is_none_or(|inventory| inventory.users_enabled),
        })
    }
}

fn unconfirmed() -> Failure {
    Failure::usage("a move is in progress, and etcd might be frozen")
        .hint("finish it with --yes and --stop-command, or end it with --abort")
}
