//! `synod election`.

use std::time::Duration;

use serde::Serialize;
use synod_client::election::{Candidacy, Term as ElectionTerm};
use synod_client::{Election, ErrorCode, Fence};

use super::command_runner::{Ended, Held, Program, Signals};
use super::lock::{events, exit_after_release};
use super::verbs::{Call, Verbs};
use super::watching::{Report, Since};
use crate::exit::{Exit, Failure};
use crate::output::{Row, quoted};
use crate::progress;
use crate::target::process_name;

const EXAMPLES: &str = "\
Examples:
  synod election run main -- echo leading
  synod election run main --candidate alice -- sh -c 'echo leading in term $SYNOD_FENCE; sleep 60'";

/// Run, inspect and change leader elections.
///
/// An election has one leader. The other candidates wait and become leader in the order in which they entered.
#[derive(clap::Subcommand)]
pub(super) enum Verb {
    /// Enter an election and run a command while leading.
    ///
    /// The command gets the term in SYNOD_FENCE and the name of the election in SYNOD_ELECTION. The term grows with
    /// every leader, so it is a fencing token. Signals are forwarded to the command, and its exit code is returned.
    ///
    /// If the leadership is lost, the command receives SIGTERM, and SIGKILL after the grace period. The exit code is
    /// then 8.
    #[command(after_long_help = EXAMPLES)]
    Run {
        /// Name of the candidate, unique in the election [default: process ID and host name].
        #[arg(long, value_name = "NAME")]
        candidate: Option<String>,
        #[command(flatten)]
        program: Program,
    },
    /// Print the leader and the waiting candidates.
    Get,
    /// Print only the leader; exit code 3 if there is none.
    Leader,
    /// Make a waiting candidate the leader. The old leader becomes the first waiting candidate.
    Anoint(CandidateArguments),
    /// Move a candidate up by one place.
    Promote(CandidateArguments),
    /// Move a candidate down by one place.
    Demote(CandidateArguments),
    /// Remove a candidate.
    Evict(CandidateArguments),
    /// Print the leader and the waiting candidates after every change until Ctrl-C.
    Watch(Since),
}

/// The arguments that select a candidate.
#[derive(clap::Args)]
#[group(skip)]
pub(super) struct CandidateArguments {
    /// Name of the candidate.
    candidate: String,
}

/// The state of an election, for output.
#[derive(Serialize)]
struct Term {
    term: u64,
    leader: Option<String>,
    queue: Vec<String>,
}

/// A candidate, for output.
#[derive(Serialize)]
struct Candidate {
    place: String,
    candidate: String,
    term: String,
}

impl Row for Candidate {
    const HEADERS: &'static [&'static str] = &["PLACE", "TERM", "CANDIDATE"];

    fn cells(&self) -> Vec<String> {
        vec![self.place.clone(), self.term.clone(), quoted(&self.candidate)]
    }
}

impl Term {
    fn rows(&self) -> Vec<Candidate> {
        let leader = self.leader.iter().map(|candidate| Candidate {
            place: "leads".to_owned(),
            candidate: candidate.clone(),
            term: self.term.to_string(),
        });
        let queue = self.queue.iter().zip(1..).map(|(candidate, place)| Candidate {
            place: format!("waits {place}"),
            candidate: candidate.clone(),
            term: "-".to_owned(),
        });
        leader.chain(queue).collect()
    }
}

impl From<ElectionTerm> for Term {
    fn from(ElectionTerm { id, leader, queue, .. }: ElectionTerm) -> Self {
        Self { term: id.get(), leader, queue }
    }
}

impl Verbs for Verb {
    const NOUN: &str = "election";

    fn session_timeout(&self) -> Option<Duration> {
        match self {
            Self::Run { program, .. } => Some(program.session_timeout),
            _ => None,
        }
    }

    async fn run(self, call: Call<'_>) -> Result<Exit, Failure> {
        let Call { name, printing, .. } = call;
        let election = call.election();
        let mut printer = printing.printer();
        let term = match self {
            Self::Run { candidate, program } => {
                return run_leading(&election, candidate.unwrap_or_else(process_name), program).await;
            }
            Self::Watch(from) => {
                from.watch(election.events(), printing, report).await?;
                return Ok(Exit::SUCCESS);
            }
            Self::Leader => {
                let term = Term::from(election.get().await?);
                let Some(leader) = term.leader.clone() else {
                    return Err(Failure::not_found(format!("election {name:?} has no leader")));
                };
                printer.result(&term, &quoted(&leader))?;
                return Ok(Exit::SUCCESS);
            }
            Self::Get => election.get().await?,
            Self::Anoint(selected) => election.anoint(selected.candidate).await?,
            Self::Promote(selected) => election.promote(selected.candidate).await?,
            Self::Demote(selected) => election.demote(selected.candidate).await?,
            Self::Evict(selected) => election.evict(selected.candidate).await?,
        };
        let term = Term::from(term);
        printer.table(&term, &term.rows())?;
        Ok(Exit::SUCCESS)
    }
}

async fn run_leading(election: &Election, candidate: String, program: Program) -> Result<Exit, Failure> {
    let mut signals = Signals::new()?;
    let entering = async || {
        format!(
            "waiting to enter election {:?}: candidate {candidate:?} of another session is in it",
            election.name()
        )
    };
    let candidacy = tokio::select! {
        biased;
        exit = signals.end() => return Ok(exit),
        entered = progress::with_messages(entering, election.enter(&candidate)) => entered?,
    };
    let waiting = async || {
        let term = candidacy.term();
        let leader = term.leader.as_deref().map_or_else(|| "none".to_owned(), quoted);
        format!("waiting to lead election {:?}: the leader is {leader}", election.name())
    };
    let elected = tokio::select! {
        biased;
        exit = signals.end() => Err(exit),
        fence = progress::with_messages(waiting, candidacy.wait_until_leader()) => Ok(fence),
    };
    let ended = match elected {
        Ok(Ok(fence)) => {
            let lost = not_leading(&candidacy, fence, election.name());
            let held = Held {
                fence,
                others: &[],
                variable: "SYNOD_ELECTION",
                name: election.name(),
                has_watchdog: true,
            };
            program.run(held, &mut signals, lost).await
        }
        Ok(Err(error)) if error.code() == ErrorCode::NotHeld => {
            Err(Failure::new(Exit::CONDITION, error.message()))
        }
        Ok(Err(error)) => Err(error.into()),
        Err(interrupted) => Ok(Ended::Exited(interrupted)),
    };
    let withdrawn = candidacy.withdraw().await;
    exit_after_release(ended?, withdrawn, "the candidacy")
}

/// Waits until the candidate no longer leads in this term, and returns the reason.
async fn not_leading(candidacy: &Candidacy, fence: Fence, election: &str) -> String {
    let mut terms = candidacy.term_changes();
    while candidacy.fence() == Some(fence) {
        tokio::select! {
            loss = candidacy.lost() => {
                return format!("lost the leadership of {election:?}: {}", events::reason(loss));
            }
            // The sender lives as long as the candidacy.
            _ = terms.changed() => {}
        }
    }
    format!("lost the leadership of {election:?}: another candidate leads")
}

fn report(term: ElectionTerm) -> Report<Term> {
    let record = Term::from(term);
    let leader = record.leader.as_deref().map_or_else(|| "-".to_owned(), quoted);
    let mut text = format!("term {} leader {leader}", record.term);
    for waiting in &record.queue {
        text.push_str(&format!(" {}", quoted(waiting)));
    }
    Report { text, record }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn term_is_printed_as_line_or_rows() {
        let mut term = ElectionTerm::default();
        term.id = Fence(3);
        term.leader = Some("a".into());
        term.queue = vec!["b".into(), "c d".into()];
        assert_eq!(report(term.clone()).text, "term 3 leader a b \"c d\"");
        assert_eq!(report(ElectionTerm::default()).text, "term 0 leader -");
        let rows: Vec<_> = Term::from(term).rows().iter().map(Row::cells).collect();
        assert_eq!(rows, [["leads", "3", "a"], ["waits 1", "-", "b"], ["waits 2", "-", "\"c d\""]]);
    }
}
