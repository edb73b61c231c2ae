//! The bootstrap of a new group from a backup.
//!
//! All members of all partitions must get the same plan, and the nodes do not report theirs. So the command stores its decision next
//! to the file until the group is ready, and decides only for nodes that have no member ID yet.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};
use synod_api::v1alpha1::FromBackupSpec;
use synod_controller::backup::{Progress, Restore, Restores};
use synod_controller::decide::{bootstrap, limits};
use synod_controller::membership::{BootstrapConfiguration, Node, Observation, Replica, Step, plan};
use synod_types::{Error, ErrorCode, PartitionId};
use tokio::time::{Instant, sleep};

use crate::file::GroupFile;
use crate::init::now_ms;
use crate::steps::{INTERVAL, Pace, message};
use crate::survey::{Machines, Survey};
use crate::{changes, conflict, files, invalid};

const DECISION: &str = "decision.yaml";

const START_OVER: &str = "to start over, start all nodes with empty data directories";

/// The configuration of each partition.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Decision(Vec<BootstrapConfiguration>);

fn dir(file: &GroupFile) -> PathBuf {
    file.dir.join(format!("{}.{}.restoring", file.namespace, file.name))
}

impl Decision {
    /// The decision of an interrupted command, unless all of its members have been wiped since.
    pub(crate) fn read(file: &GroupFile, survey: &Survey) -> Result<Option<Self>, Error> {
        let path = dir(file).join(DECISION);
        if !path.exists() {
            return Ok(None);
        }
        let damaged = |error| invalid(format!("\"{}\" is damaged: {error}: delete it", path.display()));
        let decision: Self = serde_yaml::from_str(&files::read(&path)?).map_err(damaged)?;
        let member = |node: &Node| match &node.replica {
            Replica::Waiting { member, .. } => Some(*member),
            _ => Some(node.running()?.member),
        };
        let is_initial = |id| decision.0.iter().any(|configuration| configuration.is_initial_member(id));
        if !survey.nodes().filter_map(member).any(is_initial) {
            return Ok(None);
        }
        if survey.partitions.iter().all(|observation| observation.leader().is_some()) || decision.fits(file) {
            return Ok(Some(decision));
        }
        Err(conflict(format!(
            "bootstrap: an unfinished restore has another backup, time or limits: revert the change to continue; {START_OVER}"
        )))
    }

    fn fits(&self, file: &GroupFile) -> bool {
        let fits = |it: &BootstrapConfiguration| {
            let requested = it.restore.as_ref().zip(file.spec.backup_to_restore());
            requested.is_some_and(|(restore, from)| restore.conflict(from).is_none())
                && it.limits.clone().resolve() == limits::of(&file.spec, &Observation::default(), &[])
        };
        self.0.iter().all(fits)
    }
}

impl Machines {
    /// Selects what to restore, assigns member IDs, and stores both.
    pub(crate) async fn decide(
        &mut self,
        file: &GroupFile,
        from: &FromBackupSpec,
        pace: Pace,
    ) -> Result<Decision, Error> {
        let planned = self.plan_restore(
            from.id.as_deref().unwrap_or_default(),
            from.time_ms().map_err(invalid)?,
            false,
            pace.limit,
        );
        let planned = planned.await.map_err(|error| error.context("bootstrap.fromBackup"))?;
        let (stored, spec) = (planned.cuts.len(), &file.spec);
        if !(spec.partitions as usize).is_multiple_of(stored) {
            return Err(invalid(format!(
                "partitions: the backup has {stored}: set this number or a multiple, and restart the nodes"
            )));
        }
        synod_controller::backup::check_new_group(&planned, &self.group, spec.partitions)
            .map_err(|it| it.context("group"))?;
        if file.backup_id.as_ref() == Some(&planned.backup_id) {
            return Err(invalid(
                "backup.id: the restored backup has the same ID: use a new one, and restart the nodes",
            ));
        }
        let warning = synod_controller::backup::source_warning(&planned, now_ms());
        if let Some(warning) = warning.filter(|_| from.time_ms() == Ok(None)) {
            (pace.report)(&format!("warning: {warning}"));
        }
        // A destination that is down must not prevent a restore.
        match self.check_backup_id_is_unused(file).await {
            Err(error) if error.code() == ErrorCode::AlreadyExists => return Err(error),
            _ => {}
        }
        let restore = Restore::new(from, &planned);
        self.check_predecessor(file, Some(&restore)).await?;
        // Fails before any change if the directory is read-only.
        files::write(&dir(file), &[])?;
        let survey = self.checked_survey().await?;
        if let Some(node) =
            survey.nodes().find(|it| !matches!(it.replica, Replica::Uninitialized | Replica::Unreachable))
        {
            return Err(conflict(format!(
                "another command has begun to form the group on node {}: continue it on its host; {START_OVER}",
                node.name
            )));
        }
        let is_new = |survey: &Survey| match survey.with_data() {
            Some(node) => Err(conflict(format!("node {} has data: {START_OVER}", node.name))),
            None => Ok(()),
        };
        let prepare = |survey: &Survey, observation: &Observation| {
            is_new(survey).map(|()| match plan(observation, None) {
                Step::Bootstrap { .. } => Step::Nothing,
                step => step,
            })
        };
        let (_, survey) = self.converge_to_survey(pace, None, prepare).await?;
        let configuration = |observation: &Observation| {
            let Step::Bootstrap { initial_members } = plan(observation, None) else {
                return Err(conflict(format!("the nodes have changed: {START_OVER}")));
            };
            let limits = limits::of(spec, observation, &[]);
            bootstrap::configuration(spec, &initial_members, &limits, Some(&restore), now_ms())
                .map(|new| new.with_first_level(spec, observation))
        };
        let decision = Decision(survey.partitions.iter().map(configuration).collect::<Result<_, _>>()?);
        let text =
            serde_yaml::to_string(&decision).map_err(|it| Error::new(ErrorCode::Internal, it.to_string()))?;
        files::write(&dir(file), &[(DECISION, &text)]).map(|()| decision)
    }

    /// Restores all partitions, waits until the group is ready, and deletes the decision.
    pub(crate) async fn restore(
        &mut self,
        file: &GroupFile,
        decision: &Decision,
        pace: Pace,
    ) -> Result<(), Error> {
        if let Some(restore) = decision.0.iter().find_map(|it| it.restore.as_ref()) {
            (pace.report)(&format!("restoring {}", restore.describe(now_ms())));
        }
        let level_max = file.spec.feature_level_max();
        let restoring = async {
            self.load(decision, pace).await?;
            self.converge_with_limits(pace, &file.spec, |_, observation| {
                changes::step(observation, &[], level_max)
            })
            .await
        };
        restoring.await.map_err(|error| Error::ambiguous(error.code(), error.message()))?;
        std::fs::remove_dir_all(dir(file)).map_err(|error| files::cannot("delete", &dir(file), &error))
    }

    /// Waits until no partition needs more nodes to load the backup.
    async fn load(&mut self, decision: &Decision, pace: Pace) -> Result<(), Error> {
        let (begin, mut is_first) = (Instant::now(), true);
        let mut reported = vec![None; decision.0.len()];
        loop {
            let survey = self.checked_survey().await?;
            let (restores, mut pending) = (Restores::default(), None);
            for (((id, observation), stored), last) in
                (0..).zip(&survey.partitions).zip(&decision.0).zip(&mut reported)
            {
                let restoring = restores.of(&self.group, "", PartitionId(id), &self.nodes);
                let Some(step) = restoring.advance(&plan(observation, Some(stored))).await else { continue };
                if let Step::Restore(problem @ Progress::Failed(_)) = &step {
                    // The first response can be the failure of an earlier command.
                    if is_first {
                        pending = Some(problem.to_string());
                        continue;
                    }
                    return Err(Error::new(ErrorCode::Unavailable, format!("partition {id}: {problem}")));
                }
                pending = message(id, &step);
                if let Some(progress) = pending.as_ref().filter(|_| pending != *last) {
                    (pace.report)(progress);
                }
                last.clone_from(&pending);
            }
            let Some(pending) = pending else { return Ok(()) };
            if begin.elapsed() >= pace.limit {
                return Err(Error::new(ErrorCode::Timeout, pending));
            }
            is_first = false;
            sleep(INTERVAL).await;
        }
    }
}
