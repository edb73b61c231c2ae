//! Checks a whole history.

use std::time::{Duration, Instant};

use super::model::Model;
use super::operation::{MalformedHistory, Operation};
use super::partition;
use super::partition_check::PartitionCheck;
use super::report::{Report, Undecided, Violation};
use super::search::Outcome;

/// Limits for a check. Partitions that exceed them are reported as unknown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Budget {
    /// Maximum number of model steps for each partition of the history.
    pub steps: u64,
    /// Maximum number of stored configurations for each partition of the history. This bounds the memory.
    pub configurations: u64,
    /// Maximum time for the whole history. Without a time limit, the report depends only on the history.
    pub duration: Option<Duration>,
}

impl Default for Budget {
    /// A few seconds and less than 1 GiB for each partition, without a time limit.
    fn default() -> Self {
        Self { steps: 50_000_000, configurations: 2_000_000, duration: None }
    }
}

/// Checks whether a history is linearizable with respect to a model.
///
/// # Errors
/// [`MalformedHistory`] if an operation returned before it was invoked.
pub fn check<M: Model>(
    model: &M,
    history: &[Operation<M::Input, M::Output>],
    budget: Budget,
) -> Result<Report, MalformedHistory> {
    for (index, operation) in history.iter().enumerate() {
        let invoked_at = operation.invoked_at;
        if let Some(returned_at) = operation.returned_at().filter(|returned_at| *returned_at < invoked_at) {
            return Err(MalformedHistory { index, invoked_at, returned_at });
        }
    }
    let deadline = budget.duration.map(|duration| Instant::now() + duration);
    let mut report = Report { operations: history.len(), ..Report::default() };
    for part in partition::split(model, history) {
        let keys = format!("{:?}", part.keys);
        let operations = part.operations.len();
        report.partitions += 1;
        let mut partition_check =
            PartitionCheck { model, history, part: &part, budget, deadline, report: &mut report };
        match partition_check.run(None).0 {
            Outcome::Linearizable => report.linearizable += 1,
            Outcome::NotLinearizable => {
                let explanation = partition_check.explain();
                report.violations.push(Violation::new(keys, operations, history, explanation));
            }
            Outcome::Undecided => report.unknown.push(Undecided { keys, operations }),
        }
    }
    Ok(report)
}
