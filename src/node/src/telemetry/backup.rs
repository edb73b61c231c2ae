//! The metrics of backups. They exist only on nodes with backup settings.

use prometheus_client::metrics::family::Family;
use prometheus_client::registry::{Registry, Unit};
use synod_backup::Status;

use super::metrics::{Counter, IntGauge, Labels, number};

/// The name, unit and help of each gauge, in the order of the values in [`BackupMetrics::observe`].
const GAUGES: [(&str, Option<Unit>, &str); 10] = [
    (
        "window_start_timestamp",
        Some(Unit::Seconds),
        "Earliest time of the newest window to which the partition can be restored",
    ),
    ("window_end_timestamp", Some(Unit::Seconds), "Latest time to which the partition can be restored"),
    ("gaps", None, "Periods between two windows, to which the partition cannot be restored"),
    ("last_base_timestamp", Some(Unit::Seconds), "Time of the newest base"),
    (
        "last_verification_timestamp",
        Some(Unit::Seconds),
        "Time of the last verification of the backup of the group",
    ),
    ("verification_failed", None, "1 if the last verification has failed"),
    ("failing", None, "1 if the last attempt to write or delete an object has failed"),
    ("queued", Some(Unit::Bytes), "Size of the log entries that wait for their upload"),
    ("forked", None, "1 if two groups have written the history of the backup at the same time"),
    ("later_writes", None, "1 if the group has started from volumes that lack writes of a backup"),
];

pub(crate) struct BackupFamilies {
    gauges: [Family<Labels, IntGauge>; GAUGES.len()],
    uploaded_bytes: Family<Labels, Counter>,
    errors: Family<Labels, Counter>,
}

/// The metrics of the backup of one replica.
pub(crate) struct BackupMetrics {
    gauges: [IntGauge; GAUGES.len()],
    uploaded_bytes: Counter,
    errors: Counter,
    /// The last status that was added to the counters.
    counted: Status,
}

impl BackupFamilies {
    pub(super) fn new(registry: &mut Registry) -> Self {
        let gauges = GAUGES.map(|(name, unit, help)| {
            let family = Family::<Labels, IntGauge>::default();
            let (name, help) = (format!("backup_{name}"), format!("{help}; 0 except on the leader"));
            match unit {
                Some(unit) => registry.register_with_unit(name, help, unit, family.clone()),
                None => registry.register(name, help, family.clone()),
            }
            family
        });
        let families = Self { gauges, uploaded_bytes: Family::default(), errors: Family::default() };
        let help = "Total size of the bases and segments that this replica has uploaded";
        registry.register_with_unit("backup_uploaded", help, Unit::Bytes, families.uploaded_bytes.clone());
        registry.register(
            "backup_errors",
            "Attempts to write the backup that have failed",
            families.errors.clone(),
        );
        families
    }

    pub(crate) fn of(&self, group: &str, partition: u32) -> BackupMetrics {
        let labels = Labels { group: group.to_owned(), partition };
        let gauges = self.gauges.each_ref().map(|family| family.get_or_create(&labels).clone());
        let uploaded_bytes = self.uploaded_bytes.get_or_create(&labels).clone();
        let errors = self.errors.get_or_create(&labels).clone();
        BackupMetrics { gauges, uploaded_bytes, errors, counted: Status::default() }
    }
}

impl BackupMetrics {
    pub(crate) fn observe(&mut self, mut status: Status) {
        let own = status.of_leader.take().unwrap_or_default();
        let window = own.windows.last().copied().unwrap_or_default();
        let values = [
            window.from_ms.div_ceil(1_000),
            window.until_ms / 1_000,
            own.windows.len().saturating_sub(1) as u64,
            own.last_base_ms / 1_000,
            own.verified_ms / 1_000,
            u64::from(!own.verification_problem.is_empty()),
            u64::from(!own.problem.is_empty()),
            own.queued_bytes,
            u64::from(!own.fork.is_empty()),
            u64::from(!own.later_writes.is_empty()),
        ];
        for (gauge, value) in self.gauges.iter().zip(values) {
            gauge.set(number(value));
        }
        self.uploaded_bytes.inc_by(status.uploaded_bytes.saturating_sub(self.counted.uploaded_bytes));
        self.errors.inc_by(status.errors.saturating_sub(self.counted.errors));
        self.counted = status;
    }
}

impl Drop for BackupMetrics {
    fn drop(&mut self) {
        self.observe(Status::default());
    }
}
