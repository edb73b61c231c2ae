//! Imports a snapshot file of etcd. The keyspace shows it only after it is complete and equal to the file.

use std::collections::VecDeque;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use serde::Serialize;
use synod_client::ErrorCode;
use synod_client::internal::{export_page, import_step};
use synod_client::keyspace::Keyspace;
use synod_etcd_file::{Checksum, Error, Snapshot, Summary};
use synod_proto::keyspace::v1::import_request::{Abort, Add, Begin, Commit, Step};
use synod_proto::keyspace::v1::record::Item;
use synod_proto::keyspace::v1::{ExportRequest, ImportRequest, ImportResponse, Record};

use super::live;
use super::steps::{STEP_BYTES, Steps, bytes};
use crate::exit::{Exit, Failure};
use crate::output::{Row, quoted};
use crate::stop::Stop;
use crate::target::{Owner, Target};
use crate::{files, progress};

/// After this many pages, the comparison tells the group that the import is not idle.
const PAGES_PER_STEP: u64 = 16;

/// Import a snapshot file of etcd 3.4 to 3.7, or take over from a running etcd.
///
/// Keys keep their revisions, their history and their leases. Users and roles keep their passwords and permissions. The keyspace
/// must be unused, and stays empty unless the whole import succeeds. Then the TTLs of all leases start again.
///
/// With --from, the command copies etcd, follows its changes and compares both sides. After a confirmation, it freezes etcd,
/// takes its quorum away for good, and takes over. Repeat the command to continue after an interruption.
#[derive(clap::Args)]
#[command(after_help = "Examples:\n  etcdctl snapshot save etcd.db\n  synod import etcd etcd.db\n  \
    synod import etcd --from http://etcd-1:2379 --check\n  \
    synod import etcd --from http://etcd-1:2379 --yes --stop-command ./stop-etcd")]
pub(super) struct Source {
    /// File that `etcdctl snapshot save` has written.
    #[arg(value_name = "FILE", required_unless_present = "from", conflicts_with = "live")]
    file: Option<PathBuf>,

    /// Name of the keyspace, as in `spec.etcd.keyspace`.
    #[arg(long, value_name = "NAME", default_value = "etcd")]
    keyspace: String,

    /// Accept a file without a valid checksum, such as `member/snap/db` of a stopped etcd.
    #[arg(long, conflicts_with = "live")]
    skip_hash_check: bool,

    /// Continue far above the revision of the file, with a new cluster ID and without history.
    ///
    /// Use this for a backup: running clients might have seen later revisions.
    #[arg(long, conflicts_with = "live")]
    bump_revision: bool,

    #[command(flatten)]
    options: live::Options,
}

/// An imported snapshot, for output.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Imported {
    pub(super) keyspace: String,
    pub(super) revision: i64,
    pub(super) keys: u64,
    /// These three are unknown if a repeated command is not allowed to read the keyspace.
    pub(super) leases: Option<u64>,
    pub(super) users: Option<u64>,
    pub(super) roles: Option<u64>,
    pub(super) auth_enabled: bool,
}

impl Row for Imported {
    const HEADERS: &'static [&'static str] =
        &["KEYSPACE", "REVISION", "KEYS", "LEASES", "USERS", "ROLES", "AUTH"];

    fn cells(&self) -> Vec<String> {
        let counts = [Some(self.keys), self.leases, self.users, self.roles]
            .map(|count| count.map_or_else(|| "-".to_owned(), |count| count.to_string()));
        let auth = if self.auth_enabled { "enabled" } else { "disabled" };
        [&[quoted(&self.keyspace), self.revision.to_string()][..], &counts, &[auth.to_owned()]].concat()
    }
}

impl Source {
    pub(super) async fn import(self, target: &Target, owner: &Owner) -> Result<Option<Imported>, Failure> {
        if self.file.is_none() {
            return live::run(&self.options, &self.keyspace, target, owner).await;
        }
        let (snapshot, summary) = self.read()?;
        let importing = async |group: synod_client::Group| {
            let mut import =
                Import { source: &self, keyspace: group.keyspace(self.keyspace.as_str()), id: 0 };
            import.run(&snapshot, &summary).await
        };
        let revision = target.with_group(owner, None, importing).await?;
        let [keys, leases, users, roles] = summary.parts().map(|(_, part)| part.count);
        let [leases, users, roles] = [leases, users, roles].map(Some);
        let auth_enabled = snapshot.users_enabled;
        Ok(Some(Imported { keyspace: self.keyspace, revision, keys, leases, users, roles, auth_enabled }))
    }

    fn path(&self) -> &Path {
        self.file.as_deref().unwrap_or(Path::new(""))
    }

    /// Checks the whole file.
    fn read(&self) -> Result<(Snapshot, Summary), Failure> {
        let not_regular = || {
            Failure::usage(format!("cannot import \"{}\": it is not a regular file", self.path().display()))
                .hint("a snapshot is read several times: save it to a file first")
        };
        // To open a named pipe would block.
        if self.path().metadata().is_ok_and(|metadata| !metadata.is_file()) {
            return Err(not_regular());
        }
        let file = files::open(Some(self.path()))?;
        let metadata = file.metadata().ok().filter(std::fs::Metadata::is_file).ok_or_else(not_regular)?;
        let checksum = if self.skip_hash_check { Checksum::Ignored } else { Checksum::Required };
        let bar = progress::bytes(Some(metadata.len()));
        let snapshot = Snapshot::open(file, checksum, |bytes| bar.set_position(bytes));
        drop(bar);
        let snapshot = snapshot.map_err(|error| self.unreadable(&error))?;
        let bar = progress::phase("reading", snapshot.versions);
        let summary =
            snapshot.summary(|done| bar.set_position(done)).map_err(|error| self.unreadable(&error))?;
        Ok((snapshot, summary))
    }

    fn unreadable(&self, error: &Error) -> Failure {
        let message = format!("cannot import \"{}\": {error}", self.path().display());
        match error {
            Error::Io(_) => Failure::new(Exit::FAULT, message),
            Error::NoChecksum => Failure::usage(message)
                .hint("for the database of a stopped etcd, add --skip-hash-check; otherwise, save the snapshot again"),
            Error::NotASnapshot(_) => Failure::usage(message).hint(
                "write one with `etcdctl snapshot save FILE`; for the JSON of `etcdctl get`, run `synod map import NAME FILE --format etcdctl`",
            ),
            Error::Unsupported(_) => Failure::usage(message).hint("update Synod"),
            _ => Failure::usage(message).hint("write a new file with `etcdctl snapshot save FILE`"),
        }
    }
}

/// An import in progress.
struct Import<'a> {
    source: &'a Source,
    keyspace: Keyspace,
    id: u64,
}

impl Import<'_> {
    /// Returns the revision of the keyspace.
    async fn run(&mut self, snapshot: &Snapshot, summary: &Summary) -> Result<i64, Failure> {
        let (mut stop, token_key) = (Stop::new()?, token_key(snapshot.users_enabled)?);
        let commit = Commit {
            token_key,
            auth_revision: snapshot.auth_revision,
            skip_revisions: self.source.bump_revision,
        };
        self.id = stop.or(self.begin(snapshot)).await?;
        let copying = async {
            self.add(snapshot, summary).await?;
            self.compare(summary).await
        };
        let failure = match stop.or(copying).await {
            Ok(()) => match self.step(Step::Commit(commit)).await {
                Ok(committed) => return Ok(committed.revision),
                Err(error) if error.may_have_happened() => Failure::from(error)
                    .hint("the import is whole or absent: repeat the command, which overwrites nothing"),
                Err(error) => self.not_imported(error),
            },
            Err(failure) => failure,
        };
        // If this fails too, the group discards the import by itself.
        let _ = stop.or(self.step(Step::Abort(Abort {}))).await;
        Err(failure)
    }

    /// Returns the ID of the import.
    async fn begin(&self, snapshot: &Snapshot) -> Result<u64, Failure> {
        let begin = Begin { revision: snapshot.revision, compacted_revision: snapshot.compacted_revision };
        let begun = self.step(Step::Begin(begin)).await.map_err(|error| self.not_imported(error))?;
        Ok(begun.import_id)
    }

    async fn step(&self, step: Step) -> synod_client::Result<ImportResponse> {
        import_step(&self.keyspace, ImportRequest { import_id: self.id, run: 0, step: Some(step) }).await
    }

    /// An error before the commit. Whatever has happened to the step, nothing is visible.
    fn not_imported(&self, error: synod_client::Error) -> Failure {
        let (code, is_ambiguous) = (error.code(), error.may_have_happened());
        let mut failure = Failure::from(error);
        failure.message = format!("nothing was imported: {}", failure.message);
        match code {
            _ if is_ambiguous => Failure { exit: Exit::UNAVAILABLE, ..failure }.hint("repeat the command"),
            ErrorCode::AlreadyExists => failure.hint(format!(
                "use a new group, or delete all data of the keyspace: synod primitive delete keyspace {}",
                quoted(&self.source.keyspace)
            )),
            ErrorCode::ResourceExhausted => failure
                .hint("raise spec.limits.stateBytes, or compact etcd and save a new snapshot: its history counts, too"),
            _ => failure,
        }
    }

    async fn add(&self, snapshot: &Snapshot, summary: &Summary) -> Result<(), Failure> {
        let total = snapshot.versions + summary.leases.count + summary.users.count + summary.roles.count;
        let bar = progress::phase("importing", total);
        let unreadable = |error| self.source.unreadable(&error);
        let mut steps = Steps {
            items: snapshot.items().map_err(unreadable)?,
            unsent: VecDeque::new(),
            bytes_max: STEP_BYTES,
        };
        let adding = async {
            while let records @ [first, ..] = &*steps.next().map_err(unreadable)? {
                match self.step(Step::Add(Add { records: records.to_vec(), through_revision: 0 })).await {
                    Ok(ImportResponse { added, .. }) => {
                        steps.unsent.drain(..records.len().min(added as usize));
                        bar.inc(added);
                    }
                    Err(error) if error.code() != ErrorCode::Invalid => return Err(self.not_imported(error)),
                    // Smaller steps fit into a low `requestBytes`, or find the record that is rejected.
                    Err(_) if records.len() > 1 => {
                        steps.bytes_max = records.iter().map(bytes).sum::<usize>() / 2
                    }
                    Err(error) => return Err(rejected(first, &error)),
                }
            }
            Ok(())
        };
        progress::with_phase(&bar, adding).await
    }

    /// Reads the import back.
    async fn compare(&self, expected: &Summary) -> Result<(), Failure> {
        let bar = progress::phase("comparing", expected.parts().iter().map(|(_, part)| part.count).sum());
        let reading = async {
            let (mut found, mut start) = (Summary::default(), Bytes::new());
            for number in 1_u64.. {
                let page = export_page(
                    &self.keyspace,
                    ExportRequest { import_id: self.id, start, ..Default::default() },
                )
                .await?;
                page.records
                    .iter()
                    .filter_map(|record| record.item.as_ref())
                    .for_each(|item| found.add(item));
                bar.inc(page.records.len() as u64);
                if page.next.is_empty() {
                    break;
                }
                start = page.next;
                if number % PAGES_PER_STEP == 0 {
                    self.step(Step::Add(Add::default())).await?;
                }
            }
            Ok(found)
        };
        let found = progress::with_phase(&bar, reading).await.map_err(|error| self.not_imported(error))?;
        let mut parts = expected.parts().into_iter().zip(found.parts());
        let Some(((name, in_file), (_, in_copy))) = parts.find(|(expected, found)| expected != found) else {
            return Ok(());
        };
        let message = format!(
            "nothing was imported: the {} {name} of the copy differ from the {} of the file",
            in_copy.count, in_file.count
        );
        Err(Failure::new(Exit::CONDITION, message)
            .hint("make sure that no program changes the file, and repeat the command"))
    }
}

/// The failure for a record that exceeds a limit of the group.
fn rejected(record: &Record, error: &synod_client::Error) -> Failure {
    let name = |name: &[u8]| quoted(&String::from_utf8_lossy(name.get(..100).unwrap_or(name)));
    let (item, hint) = match &record.item {
        Some(Item::Version(version)) => (
            format!("key {} of revision {}", name(&version.key), version.mod_revision),
            "raise keyBytes or requestBytes in spec.limits, or delete the key, compact etcd and save a new snapshot",
        ),
        Some(Item::Lease(lease)) => (format!("lease {:x}", lease.id), "revoke it, and save a new snapshot"),
        Some(Item::Role(role)) => {
            (format!("role {}", name(&role.name)), "change it, and save a new snapshot")
        }
        Some(Item::User(user)) => {
            (format!("user {}", name(&user.name)), "change it, and save a new snapshot")
        }
        None => ("a record".to_owned(), "save a new snapshot"),
    };
    Failure::usage(format!("nothing was imported: {item} was rejected: {}", error.message())).hint(hint)
}

/// A new key for the tokens of users, if they are enabled.
pub(super) fn token_key(users_enabled: bool) -> Result<Bytes, Failure> {
    let mut key = vec![0; if users_enabled { 32 } else { 0 }];
    getrandom::fill(&mut key)
        .map_err(|error| Failure::new(Exit::FAULT, format!("no random numbers: {error}")))?;
    Ok(key.into())
}
