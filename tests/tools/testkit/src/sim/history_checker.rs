//! Checks at the end of a run. After all faults have ended, the partition must recover and all replicas must agree. The
//! recorded histories of all clients must be consistent.

use std::time::Duration;

use synod_protocol::Role;

use super::client::Client;
use super::history::Seen;
use super::invariants::{Check, Violation};
use super::library_client::LibraryClient;
use super::oracles;
use super::workload::primitives;
use super::world::{World, clock_bound};
use crate::linearizability::models::primitives::{Input, PrimitivesModel};
use crate::linearizability::models::{election, lock};
use crate::linearizability::{Budget, Operation, Verdict, check};
use crate::oracle::{session, watch};
use synod_types::{Position, PrimitiveKind};

/// Maximum time until the partition has recovered after the last fault.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(90);

/// Interval at which recovery is checked.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The budget for checking one partition of a history.
const BUDGET: Budget = Budget { steps: 200_000, configurations: 60_000, duration: None };

impl World {
    /// Ends all faults and waits until the partition has recovered.
    pub(super) fn recover(&mut self) -> Check {
        self.end_faults();
        self.trace.line(self.now, "world", format_args!("all faults have ended"));
        let deadline = self.now + RECOVERY_TIMEOUT;
        while let Some(problem) = self.problem() {
            if self.now >= deadline {
                let what = format!("{RECOVERY_TIMEOUT:?} after the last fault: {problem}");
                return Err(Violation::new("liveness", what));
            }
            self.run_until(self.now + POLL_INTERVAL)?;
        }
        self.check_quiet_partition()
    }

    /// Why the partition has not recovered yet.
    fn problem(&self) -> Option<String> {
        let Some(leader) = self.leader() else { return Some("there is no leader".to_owned()) };
        let membership = self.checker.membership();
        if !membership.voters_outgoing.is_empty() || membership.voters.len() != self.operator.desired.len() {
            return Some(format!("the membership is {membership:?}"));
        }
        let last = self.checker.committed_log.last();
        for node in &self.operator.desired {
            let Some(process) = self.nodes[*node].working() else {
                return Some(format!("node-{node} is not running"));
            };
            let (role, applied) =
                (process.replica.leadership().role, process.replica.machine().applied().log_index);
            if !membership.voters.contains(&process.member) || !matches!(role, Role::Leader | Role::Follower)
            {
                return Some(format!("node-{node} is {role:?} and not a voter"));
            }
            if let Some(problem) = self.unrepaired(*node) {
                return Some(problem);
            }
            if applied != last {
                return Some(format!(
                    "node-{node} has applied {applied} of {last}; the leader is node-{leader}"
                ));
            }
        }
        if let Some(register) = &self.register
            && register.configuration.members.len() != self.operator.desired.len()
        {
            return Some(format!("the register contains {:?}", register.configuration));
        }
        if !self.is_upgraded() {
            return Some("the feature level was not raised".to_owned());
        }
        if let Some(client) = self.clients.iter().position(|client| !client.is_done()) {
            return Some(format!("client-{client} waits for a reply"));
        }
        if !self.library_clients.iter().all(LibraryClient::is_done) {
            return Some("a request of the client library has no outcome".to_owned());
        }
        let last = self.checker.committed_log.machine().applied().position;
        let after = |client: &Client| client.watching.as_ref().map_or(Position(0), |watching| watching.after);
        if let Some(client) = self.clients.iter().position(|client| after(client) < last) {
            let after = after(&self.clients[client]);
            return Some(format!("the watch of client-{client} is at change {after} of {last}"));
        }
        let has_read = self.clients.iter().all(|client| client.workload.has_read_everything());
        (!has_read).then(|| "the final reads have not completed".to_owned())
    }

    /// Checks the recorded histories. Returns the number of partitions that could not be decided within the budget.
    pub(super) fn check_history(&mut self) -> Result<usize, Violation> {
        self.finish_recording();
        self.finish_library_recording()?;
        self.check_sessions()?;
        self.check_watches()?;
        oracles::check(&self.recorder, clock_bound(&self.plan))?;
        self.check_linearizability()
    }

    fn check_sessions(&self) -> Check {
        match session::violations(&self.recorder.answered).first() {
            None => Ok(()),
            Some(violation) => Err(Violation::new("session guarantees", violation.to_string())),
        }
    }

    fn check_watches(&self) -> Check {
        let Some(changes) = self.checker.committed_log.changes() else { return Ok(()) };
        let changes = changes.iter().map(|(position, change)| watch::Change::<Seen> {
            position: position.get(),
            index: change.index.get(),
            primitive: change.primitive.get(),
            key: change.key.clone(),
            event: change.event.clone(),
        });
        let log: Vec<_> = changes.collect();
        for watcher in &self.recorder.watchers {
            if let Some(violation) = watch::violations(&log, watcher).first() {
                let what = format!("{violation}; the watcher: {watcher:?}");
                return Err(Violation::new("watches", what));
            }
        }
        Ok(())
    }

    fn check_linearizability(&mut self) -> Result<usize, Violation> {
        self.record_session_ends();
        let mut operations = std::mem::take(&mut self.recorder.operations);
        operations.sort_by_key(|operation| operation.invoked_at);
        let model =
            PrimitivesModel::new(clock_bound(&self.plan)).with_waiters_max(self.plan.limits.waiters as usize);
        let report = check(&model, &operations, BUDGET)
            .map_err(|malformed| Violation::new("recording", malformed.to_string()))?;
        self.trace.line(self.now, "checker", format_args!("{report}"));
        match report.verdict() {
            Verdict::Linearizable => Ok(0),
            Verdict::Unknown(unknown) => Ok(unknown.len()),
            Verdict::NotLinearizable(_) => Err(Violation::new("linearizability", report.to_string())),
        }
    }

    /// Records the end of each session for every lock and election.
    fn record_session_ends(&mut self) {
        for end in &self.recorder.sessions {
            let session = end.session.get();
            for (kind, id, _) in primitives() {
                let input = match kind {
                    PrimitiveKind::Lock => {
                        Input::Lock(lock::Input { lock: id, action: lock::Action::EndSession(session) })
                    }
                    PrimitiveKind::Election => {
                        let action = election::Action::EndSession(session);
                        Input::Election(election::Input { election: id, action })
                    }
                    _ => continue,
                };
                self.recorder.operations.push(Operation::open(session, input, end.expires_at));
            }
        }
    }
}
