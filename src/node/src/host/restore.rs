//! Bootstraps a waiting replica with a state from a backup.
//!
//! The state is loaded in the background, and the replica keeps waiting meanwhile. So it can also receive the state from an initial
//! member that was faster. After a crash it still waits, and the restore begins again.

use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use synod_backup::{Progress, Repository, RestorePlan};
use synod_proto::admin::v1::{PlanRestoreRequest, RestoreResponse};
use synod_replica::BootstrapConfiguration;
use synod_types::{Error, ErrorCode};

use super::Host;
use super::handle::ReplicaHandle;
use super::planner::Planned;
use crate::clock::SystemRandom;

/// Numbers above this one would not fit into JSON for long.
const NUMBER_MAX: u64 = 1 << 53;

/// The restore of a replica: its progress, or the error that no caller has received yet.
#[derive(Default)]
pub(super) struct Restoring(Mutex<Option<Result<Progress, Error>>>);

impl Restoring {
    fn lock(&self) -> MutexGuard<'_, Option<Result<Progress, Error>>> {
        self.0.lock()
    }
}

impl Host {
    fn restore_source(&self) -> Result<Repository, Error> {
        let message = "the node has no backup to restore from: start it with --restore-url";
        let destination = self.config.backup.as_ref().map(|settings| &settings.location);
        let source = self.config.restore_from.as_ref().or(destination);
        Repository::open(source.ok_or_else(|| Error::new(ErrorCode::Invalid, message))?)
    }

    pub(crate) async fn plan_restore(self: &Arc<Self>, request: PlanRestoreRequest) -> Planned {
        let host = self.clone();
        self.planner.run(request, move |request| host.read_plan(request)).await
    }

    fn read_plan(&self, request: &PlanRestoreRequest) -> Planned {
        let id = Some(request.backup_id.as_str()).filter(|id| !id.is_empty());
        if !request.if_exists {
            return self.restore_source()?.plan(id, request.time_ms).map(Some);
        }
        let message = "the node has no backup destination: start it with --backup-url";
        let settings = self.config.backup.as_ref().ok_or_else(|| Error::new(ErrorCode::Invalid, message))?;
        synod_backup::plan_if_exists(settings, &request.group, id)
    }

    /// Starts the restore of a replica, or reports how it goes.
    pub(crate) fn restore(
        self: &Arc<Self>,
        bootstrap: BootstrapConfiguration,
        plan: RestorePlan,
    ) -> Result<RestoreResponse, Error> {
        let configuration = &bootstrap.configuration;
        self.check_limits(&configuration.limits)?;
        if plan.highest_number > NUMBER_MAX {
            return Err(Error::new(
                ErrorCode::Invalid,
                "invalid plan: use the one that PlanRestore has returned",
            ));
        }
        let handle = self.handle(&configuration.group, configuration.placement.partition.get())?;
        let mut restoring = handle.restoring.lock();
        if Self::initial_member(&handle, &bootstrap)?.is_none() {
            return Ok(RestoreResponse { is_done: true, ..RestoreResponse::default() });
        }
        let progress = if let Some(state) = restoring.take() {
            state?
        } else {
            let (host, handle) = (self.clone(), handle.clone());
            let work = move || {
                let failure = host.load_backup(&handle, &bootstrap, &plan).err();
                if let Some(error) = &failure {
                    tracing::warn!(replica = handle.name(), %error, "cannot restore replica");
                }
                *handle.restoring.lock() = failure.map(Err);
            };
            let started = std::thread::Builder::new().name("restore".to_owned()).spawn(work);
            started.map_err(|error| {
                Error::new(ErrorCode::ResourceExhausted, format!("cannot start a thread: {error}"))
            })?;
            Progress::default()
        };
        *restoring = Some(Ok(progress));
        Ok(RestoreResponse {
            is_done: false,
            read_bytes: progress.done_bytes,
            total_bytes: progress.total_bytes,
        })
    }

    fn load_backup(
        self: &Arc<Self>,
        handle: &Arc<ReplicaHandle>,
        bootstrap: &BootstrapConfiguration,
        plan: &RestorePlan,
    ) -> Result<(), Error> {
        let mut report = |progress| {
            *handle.restoring.lock() = Some(Ok(progress));
            self.drain.admit_stream()?;
            handle.waiting().map(drop)
        };
        let _alone = self.restoring.lock();
        let restored =
            self.restore_source()?.restore(plan, bootstrap, handle.dir().new_store()?, &mut report);
        let _lifecycle = self.lock_lifecycle(handle)?;
        let Some(identity) = Self::initial_member(handle, bootstrap)? else { return Ok(()) };
        // The replica loads the state again, so no second copy must remain.
        let state = restored?.store().snapshot();
        handle.dir().bootstrap_with(&identity, bootstrap.metadata(), state, &mut SystemRandom)?;
        tracing::info!(
            replica = handle.name(),
            backup = plan.backup_id,
            time_ms = plan.time_ms,
            "replica restored"
        );
        self.start(handle, &identity)
    }
}
