//! The result of a check.

use std::fmt::{self, Debug, Write as _};

use super::operation::Operation;

/// How many of the last linearized operations an explanation shows.
const SHOWN_MAX: usize = 12;

/// The result of a check, by partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Report {
    /// Number of operations in the history.
    pub operations: usize,
    /// Number of partitions of the history.
    pub partitions: usize,
    /// Number of linearizable partitions.
    pub linearizable: usize,
    /// The partitions that are not linearizable.
    pub violations: Vec<Violation>,
    /// The partitions for which the budget was too small.
    pub unknown: Vec<Undecided>,
    /// Number of model steps.
    pub steps: u64,
    /// Number of visited configurations.
    pub configurations: u64,
}

/// The verdict for a history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict<'a> {
    /// The history is linearizable.
    Linearizable,
    /// The history is not linearizable, with an explanation for each failing partition.
    NotLinearizable(&'a [Violation]),
    /// The budget was too small for a decision, with the undecided partitions.
    Unknown(&'a [Undecided]),
}

impl Report {
    /// The verdict for the whole history. One partition that is not linearizable is sufficient for a negative verdict.
    pub fn verdict(&self) -> Verdict<'_> {
        if !self.violations.is_empty() {
            Verdict::NotLinearizable(&self.violations)
        } else if !self.unknown.is_empty() {
            Verdict::Unknown(&self.unknown)
        } else {
            Verdict::Linearizable
        }
    }

    /// Whether the whole history is known to be linearizable.
    pub fn is_linearizable(&self) -> bool {
        self.verdict() == Verdict::Linearizable
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "{} operations in {} partitions: {} linearizable, {} not, {} unknown ({} steps, {} configurations)",
            self.operations,
            self.partitions,
            self.linearizable,
            self.violations.len(),
            self.unknown.len(),
            self.steps,
            self.configurations,
        )?;
        for violation in &self.violations {
            write!(f, "{violation}")?;
        }
        for Undecided { keys, operations } in &self.unknown {
            writeln!(f, "unknown: {operations} operations on {keys}")?;
        }
        Ok(())
    }
}

/// A partition for which the budget was too small.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Undecided {
    /// The keys of the partition.
    pub keys: String,
    /// Number of operations in the partition.
    pub operations: usize,
}

/// The longest explainable part of a history.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Explanation {
    pub(super) linearized: Vec<usize>,
    pub(super) culprit: usize,
    pub(super) pending: Vec<usize>,
    pub(super) state: String,
}

/// Why a partition is not linearizable. Operations are identified by their index in the history.
///
/// `linearized` is an order that explains all operations that returned before the culprit. No order also explains the
/// response of the culprit. If the budget was too small to find the first such operation, the culprit is a later one,
/// and the order explains fewer operations. The [`Display`](fmt::Display) output shows the end of that order, the state
/// after it, and the operations that do not fit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// The keys of the partition.
    pub keys: String,
    /// Number of operations in the partition.
    pub operations: usize,
    /// An order that explains all operations that returned before the culprit. It contains the culprit if other
    /// operations observed its effect.
    pub linearized: Vec<usize>,
    /// The first returned operation whose response no order explains.
    pub culprit: usize,
    /// The operations that were in flight when the culprit returned and do not fit into that order, including the
    /// culprit.
    pub pending: Vec<usize>,
    text: String,
}

impl Violation {
    pub(super) fn new<I: Debug, O: Debug>(
        keys: String,
        operations: usize,
        history: &[Operation<I, O>],
        explanation: Explanation,
    ) -> Self {
        let Explanation { linearized, culprit, pending, state } = explanation;
        let text = text(history, &linearized, culprit, &pending, &state);
        Self { keys, operations, linearized, culprit, pending, text }
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "not linearizable: {} operations on {}", self.operations, self.keys)?;
        f.write_str(&self.text)
    }
}

fn text<I: Debug, O: Debug>(
    history: &[Operation<I, O>],
    linearized: &[usize],
    culprit: usize,
    pending: &[usize],
    state: &str,
) -> String {
    let mut text = String::new();
    let mut line = |mark: &str, index: usize| {
        let Some(operation) = history.get(index) else { return };
        // Writing to a string cannot fail.
        let _ = match &operation.returned {
            Some((returned_at, output)) => writeln!(
                text,
                "  {mark} #{index} client {} [{:?}, {returned_at:?}] {:?} -> {output:?}",
                operation.client, operation.invoked_at, operation.input
            ),
            None => writeln!(
                text,
                "  {mark} #{index} client {} [{:?}, never answered] {:?}",
                operation.client, operation.invoked_at, operation.input
            ),
        };
    };
    for index in linearized.iter().skip(linearized.len().saturating_sub(SHOWN_MAX)) {
        line("applied", *index);
    }
    for index in pending {
        line(if *index == culprit { "CULPRIT" } else { "pending" }, *index);
    }
    format!(
        "{} operations linearized; the last ones, and the operations that do not fit:\n{text}  state {state}\n",
        linearized.len()
    )
}
