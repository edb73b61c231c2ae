//! The decision what a group restores, and the calls to nodes that make and execute it.

use std::time::Duration;

use prost::Message as _;
use serde::{Deserialize, Serialize};
use synod_api::v1alpha1::{FromBackupSpec, LATEST};
use synod_backup::without_branch;
use synod_proto::admin::v1::{
    BootstrapRequest, PlanRestoreRequest, RestorePlan, RestoreRequest, RestoreResponse,
};
use synod_types::{Error, ErrorCode};

use crate::membership::{Nodes, within};

/// Timeout of a plan, for which a node lists the store and reads the headers of many objects. After it, the node continues,
/// and a later attempt gets the result.
const PLAN_TIMEOUT: Duration = Duration::from_secs(120);

/// Timeout of a call that starts a restore or returns its progress.
const RESTORE_TIMEOUT: Duration = Duration::from_secs(10);

/// Why a spec is invalid that no longer has `bootstrap`, although nothing is decided yet.
pub(crate) const ABANDONED: &str = "it was removed before the restore has started, and the group does not start empty: delete the \
                             group and its empty volumes, and create it again";

/// What a group restores. It is decided once, and is the same in the bootstrap configurations of all partitions, so that a
/// transaction is restored in all of them or in none.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Restore {
    /// The ID of the backup.
    pub id: String,
    /// The time to which the group is restored, in milliseconds since 1970.
    pub time_ms: u64,
    /// The time in the spec.
    requested: String,
    /// The encoded [`RestorePlan`], in hexadecimal digits.
    plan: String,
}

impl Restore {
    /// Lets a node select what a group with this number of partitions restores.
    pub(super) async fn plan(
        nodes: &Nodes,
        node: &str,
        group: &str,
        from: &FromBackupSpec,
        partitions: u32,
    ) -> Result<Self, Error> {
        let time_ms = from.time_ms().map_err(|problem| Error::new(ErrorCode::Invalid, problem))?;
        let backup_id = from.id.clone().unwrap_or_default();
        let request = PlanRestoreRequest { group: group.to_owned(), backup_id, time_ms, if_exists: false };
        let plan =
            within(PLAN_TIMEOUT, nodes.client(node)?.plan_restore(request)).await?.plan.unwrap_or_default();
        check_partitions(&plan, group, partitions).map(|()| Self::new(from, &plan))
    }

    /// Lets a node find the newest backup of an earlier group with this name. `None` if the store is known to have none.
    pub(super) async fn find_predecessor(
        nodes: &Nodes,
        node: &str,
        group: &str,
    ) -> Result<Option<RestorePlan>, Error> {
        let request = PlanRestoreRequest { group: group.to_owned(), if_exists: true, ..Default::default() };
        let plan = within(PLAN_TIMEOUT, nodes.client(node)?.plan_restore(request)).await?.plan;
        if plan.as_ref().is_some_and(|plan| plan.group != group) {
            let message = "the node cannot look for the backup of an earlier group: use a newer image";
            return Err(Error::new(ErrorCode::NotSupported, message));
        }
        Ok(plan)
    }

    /// The decision for that backup, in a group with this number of partitions.
    pub(super) fn of_predecessor(plan: &RestorePlan, partitions: u32) -> Result<Self, Error> {
        check_partitions(plan, &plan.group, partitions).map(|()| Self::of(LATEST, plan))
    }

    /// The decision for a plan.
    pub fn new(from: &FromBackupSpec, plan: &RestorePlan) -> Self {
        Self::of(&from.time, &RestorePlan { keeps_time: from.keep_time, ..plan.clone() })
    }

    fn of(requested: &str, plan: &RestorePlan) -> Self {
        let digits = plan.encode_to_vec().iter().map(|byte| format!("{byte:02x}")).collect();
        Self {
            id: plan.backup_id.clone(),
            time_ms: plan.time_ms,
            requested: requested.to_owned(),
            plan: digits,
        }
    }

    /// The time to which the group is restored, in RFC 3339.
    pub fn time(&self) -> String {
        synod_backup::format_time(self.time_ms)
    }

    /// The backup, the time, and how long before `now_ms` that is.
    pub fn describe(&self, now_ms: u64) -> String {
        let age =
            jiff::SignedDuration::from_secs((now_ms.saturating_sub(self.time_ms) / 1_000).cast_signed());
        format!("the backup {} as of {}, which is {age:#} ago", self.id, self.time())
    }

    /// The group that has written the backup, as `namespace/name`.
    pub fn group(&self) -> String {
        self.decoded().unwrap_or_default().group
    }

    /// The estimated size of the state of each partition, in a group with this number of them.
    pub fn state_sizes(&self, partitions: u32) -> Vec<u64> {
        let cuts = self.decoded().unwrap_or_default().cuts;
        let parts = (partitions as usize).checked_div(cuts.len()).unwrap_or(1).max(1);
        cuts.iter().flat_map(|cut| std::iter::repeat_n(cut.state_bytes / parts as u64, parts)).collect()
    }

    /// Why a spec is invalid after this decision: it requests something else.
    pub fn conflict(&self, from: &FromBackupSpec) -> Option<String> {
        let is_same =
            from.time == self.requested && from.id.as_ref().is_none_or(|id| without_branch(id) == self.id);
        (!is_same).then(|| {
            format!(
                "the group has started from the backup {} with time: {}, and a restore never overwrites a group: revert \
                 the change, or create a group with another name",
                self.id, self.requested
            )
        })
    }

    /// Starts the restore of a partition on a node, or returns its progress.
    pub(crate) async fn send(
        &self,
        nodes: &Nodes,
        node: &str,
        bootstrap: BootstrapRequest,
    ) -> Result<RestoreResponse, Error> {
        let plan = self.decoded().ok_or_else(|| {
            Error::new(ErrorCode::Corrupt, "the plan in the bootstrap configuration is damaged")
        })?;
        let request = RestoreRequest { bootstrap: Some(bootstrap), plan: Some(plan) };
        within(RESTORE_TIMEOUT, nodes.client(node)?.restore(request)).await
    }

    fn decoded(&self) -> Option<RestorePlan> {
        let byte = |start| u8::from_str_radix(self.plan.get(start..start + 2)?, 16).ok();
        let bytes: Option<Vec<u8>> = (0..self.plan.len()).step_by(2).map(byte).collect();
        RestorePlan::decode(bytes?.as_slice()).ok()
    }
}

fn check_partitions(plan: &RestorePlan, group: &str, partitions: u32) -> Result<(), Error> {
    let stored = plan.cuts.len();
    if (partitions as usize).is_multiple_of(stored) {
        return synod_backup::check_new_group(plan, group, partitions);
    }
    let message = format!(
        "spec.partitions is {partitions}, but the backup has {stored}: delete this group and its empty volumes, and create it with \
         partitions: {stored}, or a multiple"
    );
    Err(Error::new(ErrorCode::Invalid, message))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn from(time: &str, id: Option<&str>) -> FromBackupSpec {
        serde_json::from_value(json!({"source": {"url": "file:///a"}, "time": time, "id": id})).unwrap()
    }

    #[test]
    fn stored_decision_keeps_its_plan_and_rejects_another_time_or_backup() {
        let stored = r#"{"id": "a", "timeMs": 7, "requested": "latest", "plan": "0a01611807"}"#;
        let restore: Restore = serde_json::from_str(stored).unwrap();
        let plan = RestorePlan { backup_id: "a".to_owned(), time_ms: 7, ..RestorePlan::default() };
        assert_eq!(restore, Restore::new(&from("latest", None), &plan));
        assert_eq!(restore.decoded(), Some(plan));
        assert_eq!(restore.conflict(&from("latest", Some("a"))), None);
        for other in [from("latest", Some("b")), from("2026-03-01T12:00:00Z", None)] {
            assert!(restore.conflict(&other).unwrap().contains("never overwrites"), "{other:?}");
        }
        assert_eq!(Restore { plan: "0a0".to_owned(), ..restore }.decoded(), None);
    }
}
