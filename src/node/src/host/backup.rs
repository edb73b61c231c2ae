//! Connects a running replica to its continuous backup, and to exports. They run on threads of their own.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, mpsc as blocking};
use std::time::Duration;

use futures::future::join_all;
use synod_backup::{Checkpoint, Settings, Status, Uploader};
use synod_proto::admin::v1::{BackupStatus, CreateBackupResponse, ExportBackupResponse};
use synod_proto::log::v1::proposal;
use synod_proto::session::v1::{KeepAlive, Request, reply, request};
use synod_protocol::{Leadership, Role};
use synod_replica::machine::AppliedEntry;
use synod_replica::{ClientId, Input, Replica, Tag};
use synod_types::{Clock as _, Error, ErrorCode, LogIndex, Monotonic, Reason, Term};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep, timeout};

use super::Host;
use super::driver::Mail;
use super::handle::{ReplicaStatus, Running};
use super::inbox::Inbox;
use crate::clock::SystemClock;
use crate::telemetry::backup::BackupMetrics;

/// The client as which backups ask the replica. The host never issues this ID.
pub(super) const CLIENT: ClientId = 0;

/// Maximum time for the confirmation of the leadership.
const CHECKPOINT_TIMEOUT: Duration = Duration::from_secs(10);

/// Maximum time for the last upload of a node that stops.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

/// How long the caller of an export can leave a message unread.
const EXPORT_TIMEOUT: Duration = Duration::from_secs(60);

/// Maximum number of exports of a replica. Each keeps a state and a queue in memory.
const EXPORTS_MAX: usize = 2;

/// A requested base waits for this many repairs, and this long for each. An attempt finds only the first damaged file.
const REPAIRS_MAX: usize = 16;
const REPAIR_TIMEOUT: Duration = Duration::from_secs(30);
const REPAIR_POLL_INTERVAL: Duration = Duration::from_millis(100);

const UNCONFIRMED_MAX: usize = 64;

type ExportMessage = Result<ExportBackupResponse, Error>;

pub(crate) enum BackupMail {
    Checkpoint(blocking::Sender<Result<Checkpoint, Error>>),
    Status(oneshot::Sender<Option<BackupStatus>>),
    Base(oneshot::Sender<Result<CreateBackupResponse, Error>>),
    StartOver,
    Flush(oneshot::Sender<()>),
    Export(oneshot::Sender<Result<mpsc::Receiver<ExportMessage>, Error>>),
}

/// The part of the driver that serves backups.
pub(crate) struct Backups {
    inbox: Arc<Inbox<Mail>>,
    continuous: Option<(Uploader, BackupMetrics)>,
    upload_interval: Duration,
    exports: Vec<Uploader>,
    /// The checkpoints that wait for the confirmation of the leadership, with the time of their request.
    unconfirmed: BTreeMap<Tag, (u64, blocking::Sender<Result<Checkpoint, Error>>)>,
    last_tag: Tag,
    /// The last term in which this replica has applied an entry of its own.
    led: Term,
}

/// All times in a backup are those that the members agree on, so that one wrong clock changes nothing.
fn now_ms(replica: &Replica) -> u64 {
    replica.agreed_wall_ms(SystemClock.now(), SystemClock.wall_ms())
}

fn stopped() -> Error {
    Error::new(ErrorCode::Unavailable, "the replica has stopped, or is busy: try again")
}

/// Fails if the state has a lost value, because a base needs all.
fn check_nothing_lost(replica: &Replica) -> Result<(), Error> {
    let Some((_, name)) = replica.lost_pieces().next() else { return Ok(()) };
    Err(Reason::DataLost.error(format!(
        "{name} is lost: no replica has an intact copy; restore a backup, or give it up with `synod member discard-lost`"
    )))
}

fn source(inbox: Arc<Inbox<Mail>>) -> impl Fn() -> Result<Checkpoint, Error> + Send + 'static {
    move || {
        let (answer, answered) = blocking::channel();
        inbox.push(Mail::Backup(BackupMail::Checkpoint(answer)));
        answered.recv_timeout(CHECKPOINT_TIMEOUT).map_err(|_| stopped())?
    }
}

impl Backups {
    pub(super) fn start(
        backup: Option<(Settings, BackupMetrics)>,
        replica: &mut Replica,
        inbox: Arc<Inbox<Mail>>,
    ) -> Result<Self, Error> {
        replica.handle(SystemClock.now(), Input::RecordEntries(backup.is_some()));
        let upload_interval = backup.as_ref().map(|(it, _)| it.upload_interval).unwrap_or_default();
        let mut continuous = None;
        if let Some((settings, metrics)) = backup {
            continuous =
                Some((Uploader::start(settings, replica.machine(), source(inbox.clone()))?, metrics));
        }
        Ok(Self {
            inbox,
            continuous,
            upload_interval,
            exports: Vec::new(),
            unconfirmed: BTreeMap::new(),
            last_tag: 0,
            led: Term(0),
        })
    }

    /// Queues the entries that the last flush has applied. `arrivals` has the last index and the time of each write to the log.
    pub(super) fn queue_applied(
        &mut self,
        entries: Vec<AppliedEntry>,
        replica: &Replica,
        arrivals: &VecDeque<(LogIndex, Monotonic)>,
    ) {
        let (Leadership { role, term, .. }, now, wall_ms) =
            (replica.leadership(), SystemClock.now(), now_ms(replica));
        for entry in entries {
            let write = arrivals.get(arrivals.partition_point(|(last, _)| *last < entry.applied.log_index));
            let age_ms = write.map_or(0, |(_, arrived)| now.since(*arrived).as_millis() as u64);
            let is_own = role == Role::Leader && entry.applied.term == term;
            let begins_to_lead = is_own && std::mem::replace(&mut self.led, term) != term;
            for uploader in self.continuous.iter().map(|(uploader, _)| uploader).chain(&self.exports) {
                uploader.push(&entry, wall_ms.saturating_sub(age_ms), is_own);
                if begins_to_lead {
                    uploader.wake();
                }
            }
        }
    }

    /// The receivers of the answers can be gone.
    pub(super) fn process(&mut self, mail: BackupMail, replica: &mut Replica) {
        match (mail, &self.continuous) {
            (BackupMail::Checkpoint(answer), _) => {
                self.begin_needed_epoch(replica);
                self.last_tag += 1;
                // A failed replica never replies.
                while self.unconfirmed.len() >= UNCONFIRMED_MAX {
                    self.unconfirmed.pop_first();
                }
                self.unconfirmed.insert(self.last_tag, (now_ms(replica), answer));
                // A keep-alive without a session is a linearizable read of nothing.
                let body = Some(request::Body::KeepAlive(KeepAlive { session_id: 0 }));
                replica
                    .handle(SystemClock.now(), Input::Request(CLIENT, Request { tag: self.last_tag, body }));
            }
            (BackupMail::Status(answer), _) => drop(answer.send(self.status(replica).of_leader)),
            (BackupMail::Base(answer), Some((uploader, _))) => {
                uploader.request_base(|it| drop(answer.send(it)))
            }
            (BackupMail::Base(answer), None) => {
                let message = "the group has no backup destination: set spec.backup, or write a file";
                drop(answer.send(Err(Error::new(ErrorCode::NotSupported, message))));
            }
            (BackupMail::Flush(answer), Some((uploader, _))) if replica.leadership().role == Role::Leader => {
                uploader.flush(|| drop(answer));
            }
            (BackupMail::StartOver, Some((uploader, _))) if replica.leadership().role == Role::Leader => {
                uploader.start_over();
            }
            (BackupMail::Flush(_) | BackupMail::StartOver, _) => {}
            (BackupMail::Export(answer), _) => drop(answer.send(self.start_export(replica))),
        }
    }

    /// Processes the reply to the request of a checkpoint.
    pub(super) fn confirmed(&mut self, tag: Tag, reply: reply::Body, replica: &Replica) {
        let Some((time_ms, answer)) = self.unconfirmed.remove(&tag) else { return };
        let checkpoint = match reply {
            reply::Body::Error(error) if error.code != ErrorCode::SessionNotFound.number() => {
                Err(error.into())
            }
            _ => Ok(Checkpoint::of(replica.machine(), time_ms)),
        };
        drop(answer.send(checkpoint));
    }

    /// Whether a change of the leader would interrupt an export.
    pub(super) fn is_exporting(&self) -> bool {
        self.exports.iter().any(|export| !export.has_ended())
    }

    fn start_export(&mut self, replica: &mut Replica) -> Result<mpsc::Receiver<ExportMessage>, Error> {
        if replica.leadership().role != Role::Leader || replica.is_transferring_leadership() {
            return Err(Error::new(ErrorCode::NotLeader, "only the leader of the partition exports it"));
        }
        check_nothing_lost(replica)?;
        self.exports.retain(|export| !export.has_ended());
        if self.exports.len() >= EXPORTS_MAX {
            let message = format!("{EXPORTS_MAX} exports of the partition are in progress: try again later");
            return Err(Error::new(ErrorCode::ResourceExhausted, message));
        }
        let ((sender, messages), runtime) = (mpsc::channel(4), tokio::runtime::Handle::current());
        let send = move |message| {
            let (sender, (done, sent)) = (sender.clone(), blocking::channel());
            runtime
                .spawn(async move { done.send(sender.send_timeout(message, EXPORT_TIMEOUT).await.is_ok()) });
            let gone = || Error::new(ErrorCode::Cancelled, "the caller no longer reads the export");
            sent.recv().unwrap_or_default().then_some(()).ok_or_else(gone)
        };
        let export = Uploader::export(replica.machine(), source(self.inbox.clone()), send)?;
        export.wake();
        self.exports.push(export);
        replica.handle(SystemClock.now(), Input::RecordEntries(true));
        Ok(messages)
    }

    fn status(&self, replica: &Replica) -> Status {
        let Some((uploader, _)) = &self.continuous else { return Status::default() };
        let mut status = synod_backup::status_at(uploader, self.upload_interval, now_ms(replica));
        status.of_leader.take_if(|_| replica.leadership().role != Role::Leader);
        if let Some(failing) = status.of_leader.as_mut().filter(|it| !it.problem.is_empty())
            && let Err(loss) = check_nothing_lost(replica)
        {
            failing.problem = format!("{}; {}", loss.message(), failing.problem);
        }
        status
    }

    /// Begins an epoch if the backup has shown that the state is an older one. No one waits for the reply: until the epoch has begun,
    /// the backup asks again.
    fn begin_needed_epoch(&self, replica: &mut Replica) {
        if let Some(begin) = self.continuous.as_ref().and_then(|(uploader, _)| uploader.status().needed_epoch)
        {
            replica.handle(SystemClock.now(), Input::Propose(0, proposal::Body::BeginEpoch(begin)));
        }
    }

    /// Updates the metrics and the limits of the queue, and forgets the exports that have ended.
    pub(super) fn measure(&mut self, replica: &mut Replica, spare_bytes: u64) {
        let status = self.status(replica);
        if let Some((uploader, metrics)) = &mut self.continuous {
            uploader.follow_limits(replica.machine());
            synod_backup::follow_volume(uploader, spare_bytes);
            metrics.observe(status);
        }
        self.exports.retain(|export| !export.has_ended());
        replica.handle(
            SystemClock.now(),
            Input::RecordEntries(self.continuous.is_some() || !self.exports.is_empty()),
        );
    }
}

async fn ask<T>(running: &Running, mail: impl FnOnce(oneshot::Sender<T>) -> BackupMail) -> Result<T, Error> {
    let (answer, answered) = oneshot::channel();
    running.send(Mail::Backup(mail(answer)));
    answered.await.map_err(|_| stopped())
}

/// The status of the backup, once this replica leads and has looked at the store.
pub(crate) async fn status(running: &Running) -> Option<BackupStatus> {
    ask(running, BackupMail::Status).await.ok()?
}

/// Uploads a base. If that finds damage, it begins again after the repair.
pub(crate) async fn create(running: &Running, starts_over: bool) -> Result<CreateBackupResponse, Error> {
    if starts_over {
        running.send(Mail::Backup(BackupMail::StartOver));
    }
    let mut seen = Vec::new();
    loop {
        match ask(running, BackupMail::Base).await? {
            // An error that outlasts a repair has another cause, such as the store.
            Err(error)
                if error.code() == ErrorCode::Corrupt
                    && seen.len() < REPAIRS_MAX
                    && !seen.contains(&error) =>
            {
                seen.push(error)
            }
            outcome => return outcome,
        }
        until_repaired(running).await?;
    }
}

async fn until_repaired(running: &Running) -> Result<(), Error> {
    let deadline = Instant::now() + REPAIR_TIMEOUT;
    while running.inspect(|replica| check_nothing_lost(replica).map(|()| replica.needs_repair())).await?? {
        if Instant::now() >= deadline {
            let message =
                "the leader has not repaired a damaged value yet: let all replicas run, and try again";
            return Err(Error::new(ErrorCode::Unavailable, message));
        }
        sleep(REPAIR_POLL_INTERVAL).await;
    }
    Ok(())
}

/// Starts an export, which ends when the result is dropped.
pub(crate) async fn export(running: &Running) -> Result<mpsc::Receiver<ExportMessage>, Error> {
    ask(running, BackupMail::Export).await?
}

impl Host {
    /// The status of the backup of partition 0, if this node leads it.
    pub(crate) async fn first_backup_status(&self) -> Option<BackupStatus> {
        let handle = self.handles().into_iter().find(|handle| handle.partition() == 0)?;
        let ReplicaStatus::Running(running) = handle.status() else { return None };
        status(&running).await
    }

    /// Lets the leaders on this node upload their queues, if the store is fast enough.
    pub(crate) async fn flush_backups(&self) {
        if self.config.backup.is_none() {
            return;
        }
        let flushes = self.handles().into_iter().map(|handle| async move {
            if let ReplicaStatus::Running(running) = handle.status() {
                // The end of the channel is the answer.
                let _ = ask(&running, BackupMail::Flush).await;
            }
        });
        if timeout(FLUSH_TIMEOUT, join_all(flushes)).await.is_err() {
            tracing::warn!("timeout while uploading the last entries to the backup");
        }
    }
}
