//! The keyspace that a move fills. It stores all that a later command needs to continue.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use synod_client::ErrorCode;
use synod_client::internal::{export_page, import_step, keyspace_state};
use synod_client::keyspace::Keyspace;
use synod_proto::keyspace::v1::import_request::{Advance, Resume, Step};
use synod_proto::keyspace::v1::r#move::Stage;
use synod_proto::keyspace::v1::record::Item;
use synod_proto::keyspace::v1::{ExportRequest, ExportResponse, ImportRequest, Move, StateResponse};
use synod_proto::types::v1::Limits;
use synod_types::Reason;
use tokio::time::{Instant, sleep};

use super::{Halt, OUTAGE_MAX, RETRY_PAUSE};
use crate::commands::import::steps::STEP_BYTES;
use crate::exit::{Exit, Failure};

/// The first byte of the position of a key in an export.
pub(super) const KEYS: u8 = 3;

/// Time in which a full group can free the space of an earlier copy or of compacted history.
const FULL_WAIT: Duration = Duration::from_secs(5);

pub(super) struct Destination {
    pub(super) keyspace: Keyspace,
    pub(super) limits: Limits,
    /// After the last step of this run. Its ID is 0 if there is no move.
    pub(super) progress: Move,
}

/// All but the keys.
#[derive(Default)]
pub(super) struct Inventory {
    /// The roles, and then the users.
    pub(super) accounts: Vec<Item>,
    /// TTLs in milliseconds, by ID.
    pub(super) leases: BTreeMap<i64, u64>,
    pub(super) users_enabled: bool,
}

impl Destination {
    pub(super) fn new(keyspace: Keyspace) -> Self {
        Self { keyspace, limits: Limits::default(), progress: Move::default() }
    }

    pub(super) fn stage(&self) -> Option<Stage> {
        (self.progress.import_id != 0).then(|| self.progress.stage())
    }

    /// Whether the users of the copy are enabled, and their revision.
    pub(super) const fn auth_status(&self) -> (bool, u64) {
        (self.progress.users_enabled, self.progress.auth_revision)
    }

    pub(super) fn step_bytes(&self) -> usize {
        STEP_BYTES.min((self.limits.request_bytes / 2) as usize)
    }

    pub(super) async fn state(&self) -> Result<StateResponse, Failure> {
        Ok(retried(|| keyspace_state(&self.keyspace)).await?)
    }

    /// Fails unless this run is the latest.
    pub(super) async fn own_state(&self) -> Result<StateResponse, Halt> {
        let state = self.state().await?;
        let run = state.progress.as_ref().map_or(0, |progress| progress.run);
        if run == self.progress.run { Ok(state) } else { Err(Halt::Replaced) }
    }

    /// Starts a new run, so that no earlier step can still take effect.
    pub(super) async fn resume(&mut self, progress: Move) -> Result<(), Halt> {
        self.progress = progress;
        let start = Instant::now();
        loop {
            match self.step(Step::Resume(Resume {})).await {
                Err(Halt::Unknown(_)) if start.elapsed() < OUTAGE_MAX => sleep(RETRY_PAUSE).await,
                resumed => return resumed.map(drop),
            }
        }
    }

    /// Returns the number of records that the group has taken.
    pub(super) async fn step(&mut self, step: Step) -> Result<usize, Halt> {
        let is_add = matches!(step, Step::Add(_));
        let request =
            ImportRequest { import_id: self.progress.import_id, run: self.progress.run, step: Some(step) };
        let error = match retried(|| import_step(&self.keyspace, request.clone())).await {
            Ok(response) => {
                self.progress = response.progress.unwrap_or_default();
                return Ok(response.added as usize);
            }
            Err(error) if error.may_have_happened() => return Err(Halt::Unknown(error.into())),
            Err(error) => error,
        };
        let hint = match error.code() {
            ErrorCode::Invalid if is_add => "change this item in etcd, or raise the limit in spec.limits",
            _ if is_full(&error) => "raise spec.limits.stateBytes, or compact etcd: its history counts, too",
            _ if synod_types::Error::from(error.clone()).reason() == Some(Reason::ApplicationFull) => {
                "raise spec.limits.applicationBytes, or compact etcd: its history counts, too"
            }
            _ => return Err(self.rejected(error).await),
        };
        Err(Halt::Unfit(Failure { exit: Exit::USAGE, ..Failure::from(error) }.hint(hint)))
    }

    pub(super) async fn advance(&mut self, stage: Stage) -> Result<(), Halt> {
        self.advance_with(stage, self.auth_status()).await
    }

    pub(super) async fn advance_with(
        &mut self,
        stage: Stage,
        (users_enabled, auth_revision): (bool, u64),
    ) -> Result<(), Halt> {
        let advance =
            Advance { stage: stage.into(), revision: self.progress.revision, users_enabled, auth_revision };
        self.step(Step::Advance(advance)).await.map(drop)
    }

    /// Reads the copy, or the keyspace after the commit.
    pub(super) async fn page(&self, start: Bytes) -> Result<ExportResponse, Halt> {
        let request = ExportRequest { import_id: self.progress.import_id, start, ..Default::default() };
        match retried(|| export_page(&self.keyspace, request.clone())).await {
            Ok(page) => Ok(page),
            Err(error) => Err(self.rejected(error).await),
        }
    }

    pub(super) async fn inventory(&self) -> Result<Inventory, Halt> {
        let (mut inventory, mut start) = (Inventory::default(), Bytes::new());
        loop {
            let page = self.page(start).await?;
            for item in page.records.into_iter().filter_map(|record| record.item) {
                match item {
                    Item::Lease(lease) => inventory.leases.extend([(lease.id, lease.ttl_ms)]),
                    Item::Role(_) | Item::User(_) => inventory.accounts.push(item),
                    Item::Version(_) => break,
                }
            }
            if page.next.first().is_none_or(|part| *part == KEYS) {
                return Ok(Inventory { users_enabled: page.users_enabled, ..inventory });
            }
            start = page.next;
        }
    }

    async fn rejected(&self, error: synod_client::Error) -> Halt {
        let failure = Failure::from(error);
        if failure.exit != Exit::CONDITION {
            return failure.into();
        }
        self.own_state().await.err().unwrap_or(Halt::Failed(Failure { hint: None, ..failure }))
    }
}

/// Repeats a request while an outage certainly keeps it from being executed.
async fn retried<T, F>(request: impl Fn() -> F) -> synod_client::Result<T>
where
    F: Future<Output = synod_client::Result<T>>,
{
    let start = Instant::now();
    loop {
        let error = match request().await {
            Ok(response) => return Ok(response),
            Err(error) => error,
        };
        let can_pass = error.is_retryable() || error.code() == ErrorCode::SessionNotFound;
        let patience = if is_full(&error) { FULL_WAIT } else { OUTAGE_MAX };
        if !can_pass || error.may_have_happened() || start.elapsed() >= patience {
            return Err(error);
        }
        sleep(RETRY_PAUSE).await;
    }
}

fn is_full(error: &synod_client::Error) -> bool {
    synod_types::Error::from(error.clone()).reason() == Some(Reason::PartitionFull)
}
