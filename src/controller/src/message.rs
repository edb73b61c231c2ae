//! Status messages of limited length that describe the problems of a group and what to do about them.
//!
//! Invariant: the instructions for the first problem are never truncated, and no instructions are shown in part.
//!
//! Out of scope: the problems themselves.

/// Maximum length of a message, in bytes. Kubernetes limits the text of an event to 1024 bytes, including what the
/// operator adds.
pub const BYTES_MAX: usize = 1_000;

/// Maximum number of names in a list. Further ones are counted.
const NAMES_MAX: usize = 3;

/// A problem of one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    /// The partition.
    pub partition: u32,
    /// A description of the problem.
    pub problem: String,
    /// What the user must do, if anything.
    pub next: Option<String>,
}

/// Problems with the same instructions.
struct Clause<'a> {
    problems: Vec<&'a Problem>,
    next: Option<&'a str>,
}

/// Combines `lead` and the problems into one message. Instructions that apply to several partitions appear once.
/// Partitions that do not fit are counted.
pub fn summarize(lead: &str, problems: &[Problem]) -> String {
    summarize_within(BYTES_MAX, lead, problems)
}

fn summarize_within(bytes_max: usize, lead: &str, problems: &[Problem]) -> String {
    let mut message = truncated(lead, bytes_max / 2);
    let mut left = problems.len();
    for clause in clauses(problems) {
        let instructions = clause.next.map(with_separator).unwrap_or_default();
        let mut is_included = false;
        for problem in &clause.problems {
            let separator = if message.is_empty() { "" } else { "; " };
            let item = format!("{separator}partition {}: {}", problem.partition, problem.problem);
            let used = message.len() + instructions.len() + more(left - 1).len();
            let available = bytes_max.saturating_sub(used);
            if left == problems.len() {
                message.push_str(&truncated(&item, available));
            } else if item.len() <= available {
                message.push_str(&item);
            } else {
                break;
            }
            (is_included, left) = (true, left - 1);
        }
        if is_included {
            message.push_str(&instructions);
        }
    }
    message + &more(left)
}

/// Instructions follow a colon. If they start with a capital letter, they are a new sentence.
fn with_separator(next: &str) -> String {
    let separator = if next.starts_with(char::is_uppercase) { '.' } else { ':' };
    format!("{separator} {next}")
}

fn clauses(problems: &[Problem]) -> Vec<Clause<'_>> {
    let mut clauses: Vec<Clause<'_>> = Vec::new();
    for problem in problems {
        let next = problem.next.as_deref();
        match clauses.iter_mut().find(|clause| clause.next == next) {
            Some(clause) => clause.problems.push(problem),
            None => clauses.push(Clause { problems: vec![problem], next }),
        }
    }
    clauses
}

/// The number of partitions that do not fit into the message.
fn more(partitions: usize) -> String {
    match partitions {
        0 => String::new(),
        1 => "; and 1 more partition".to_owned(),
        many => format!("; and {many} more partitions"),
    }
}

/// Joins the names. Of a long list, only the first ones are included.
pub fn join_names(names: &[impl AsRef<str>]) -> String {
    let first: Vec<_> = names.iter().take(NAMES_MAX).map(AsRef::as_ref).collect();
    let more = names.len() - first.len();
    let more = if more == 0 { String::new() } else { format!(" and {more} more") };
    first.join(", ") + &more
}

/// The text, truncated to `bytes_max` bytes. An ellipsis marks a truncated text.
pub fn truncated(text: &str, bytes_max: usize) -> String {
    const CUT: &str = "…";
    if text.len() <= bytes_max {
        return text.to_owned();
    }
    let end = text.floor_char_boundary(bytes_max.saturating_sub(CUT.len()));
    format!("{}{CUT}", text.get(..end).unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn problem(partition: u32, what: &str, next: &str) -> Problem {
        let next = Some(next.to_owned()).filter(|next| !next.is_empty());
        Problem { partition, problem: what.to_owned(), next }
    }

    #[test]
    fn summarize_includes_instructions_once_and_never_truncates_them() {
        let full = |partition| problem(partition, "full", "add space");
        let waits = |partition| problem(partition, "waits", "");
        let cases = [
            ("", vec![], 100, ""),
            ("lead", vec![], 100, "lead"),
            ("", vec![full(0)], 100, "partition 0: full: add space"),
            ("", vec![problem(0, "full", "Add space")], 100, "partition 0: full. Add space"),
            ("lead", vec![full(0)], 100, "lead; partition 0: full: add space"),
            ("lead phrase", vec![full(0)], 40, "lead phrase; partition 0: …: add space"),
            ("", vec![waits(0), waits(2)], 100, "partition 0: waits; partition 2: waits"),
            ("", vec![full(0), full(1)], 100, "partition 0: full; partition 1: full: add space"),
            (
                "",
                vec![full(0), waits(1), full(2)],
                100,
                "partition 0: full; partition 2: full: add space; partition 1: waits",
            ),
            ("", vec![full(0), full(1), full(2)], 60, "partition 0: full: add space; and 2 more partitions"),
            (
                "",
                vec![waits(0), problem(1, "broken", "call")],
                42,
                "partition 0: waits; and 1 more partition",
            ),
            ("", vec![problem(0, "xxxxxxxxxxxxxxxxxxxx", "add space")], 30, "partition 0: xxx…: add space"),
            ("", vec![problem(0, "ääääääääää", "add space")], 31, "partition 0: ää…: add space"),
        ];
        for (lead, problems, bytes_max, expected) in cases {
            let message = summarize_within(bytes_max, lead, &problems);
            assert_eq!(message, expected, "{lead}, {problems:?} in {bytes_max} bytes");
        }
    }

    #[test]
    fn summary_never_exceeds_the_maximum_length() {
        let next = "restart nodes ".repeat(20);
        for (count, what_bytes, lead_bytes) in
            [(1, 2_000, 0), (3, 250, 0), (3, 2_000, 2_000), (64, 40, 300), (64, 900, 0)]
        {
            for next in ["", next.as_str()] {
                let what = "x".repeat(what_bytes);
                let problems: Vec<_> = (0..count).map(|partition| problem(partition, &what, next)).collect();
                let message = summarize(&"y".repeat(lead_bytes), &problems);
                assert!(message.len() <= BYTES_MAX, "{count}, {what_bytes}, {lead_bytes}: {}", message.len());
                assert_eq!(message.matches("restart nodes ").count(), next.matches("restart nodes ").count());
            }
        }
    }

    #[test]
    fn join_names_includes_three_names_and_counts_the_rest() {
        for (names, expected) in [
            (&["a"][..], "a"),
            (&["a", "b", "c"], "a, b, c"),
            (&["a", "b", "c", "d"], "a, b, c and 1 more"),
            (&["a", "b", "c", "d", "e", "f", "g"], "a, b, c and 4 more"),
        ] {
            assert_eq!(join_names(names), expected);
        }
    }
}
