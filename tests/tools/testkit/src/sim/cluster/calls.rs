//! The requests of scripted runs.

use std::time::Duration;

use bytes::Bytes;
use synod_proto::primitive::v1::Command;
use synod_proto::session::v1::reply;
use synod_replica::{ClientId, Input};
use synod_storage::state::{KeyRange, Table};
use synod_types::{Error, ErrorCode, Monotonic};

use super::{Cluster, PATIENCE};
use crate::sim::direct::{pulse, write};
use crate::sim::invariants::{Check, Violation};

const PULSE_INTERVAL: Duration = Duration::from_millis(200);

/// After this time without a reply, a request is sent again.
const RETRY: Duration = Duration::from_secs(1);

/// The result of a command, unless an invariant was violated in the meantime.
pub(super) type Called = Result<Result<Bytes, Error>, Violation>;

/// The regular writes of a partition. Only writes reveal a bad disk, and record the time in the log.
#[derive(Clone, Default)]
pub(super) struct Pulse {
    pending: Option<ClientId>,
    sent_at: Monotonic,
    pub(super) acknowledged_at: Monotonic,
}

impl Cluster {
    pub(super) fn start_pulses(&mut self) {
        self.pulses = vec![Pulse::default(); self.worlds.len()];
    }

    pub(super) fn send_pulses(&mut self) {
        for (state, world) in self.pulses.iter_mut().zip(&mut self.worlds) {
            if let Some(reply) = state.pending.and_then(|client| world.take_reply(client)) {
                state.pending = None;
                if matches!(reply, reply::Body::Result(_)) {
                    state.acknowledged_at = self.now;
                }
            }
            let interval = if state.pending.is_some() { RETRY } else { PULSE_INTERVAL };
            if self.now >= state.sent_at + interval {
                state.pending = world.leader().map(|leader| world.send_direct(leader, write(&pulse())));
                state.sent_at = self.now;
            }
        }
    }

    /// Sends a command to the leader until it has a result. It can be executed more than once.
    pub(super) fn call(&mut self, number: usize, command: &Command) -> Called {
        self.call_as(number, command, |_| None)
    }

    /// As [`Cluster::call`], after an input that describes the client.
    pub(super) fn call_as(
        &mut self,
        number: usize,
        command: &Command,
        describe: impl Fn(ClientId) -> Option<Input>,
    ) -> Called {
        let deadline = self.now + PATIENCE;
        while self.now < deadline {
            let leader = self.leader(number)?;
            let (client, retry_at) =
                (self.worlds[number].send_direct(leader, write(command)), self.now + RETRY);
            if let Some(input) = describe(client) {
                self.worlds[number].handle_now(leader, input);
            }
            while self.now < retry_at {
                self.tick()?;
                match self.worlds[number].take_reply(client) {
                    Some(reply::Body::Result(response)) => return Ok(Ok(response)),
                    Some(reply::Body::Error(error)) => match ErrorCode::from_number(error.code) {
                        ErrorCode::NotLeader | ErrorCode::Unavailable => break,
                        _ => return Ok(Err(error.into())),
                    },
                    _ => {}
                }
            }
        }
        Err(Violation::new(
            "liveness",
            format!("a command to partition {number} has no result after {PATIENCE:?}"),
        ))
    }

    /// Calls a command that must succeed.
    pub(super) fn execute(&mut self, invariant: &'static str, number: usize, command: &Command) -> Check {
        let error = self.call(number, command)?.err();
        self.require(invariant, error.map(|error| format!("partition {number} rejects a command: {error}")))
    }

    /// Sends an administrative request to the leader until it succeeds. No process can end in the meantime.
    pub(super) fn administer(&mut self, number: usize, input: impl Fn(u64) -> Input) -> Check {
        let deadline = self.now + PATIENCE;
        loop {
            let leader = self.leader(number)?;
            let request = self.worlds[number].send_direct_admin(leader, &input);
            self.wait("liveness", PATIENCE, |it| {
                it.worlds[number].admin_replies[&request]
                    .is_none()
                    .then(|| "an administrator has no reply".to_owned())
            })?;
            let Some(Err(error)) = self.worlds[number].take_admin_reply(request) else { return Ok(()) };
            self.require("liveness", (self.now >= deadline).then(|| error.to_string()))?;
        }
    }

    /// The number of names, records and timers of the primitives of the first partition.
    pub(super) fn records(&self) -> usize {
        let store = self.worlds[0].checker.committed_log.machine().store();
        [Table::Registry, Table::Data, Table::Timers]
            .into_iter()
            .map(|table| store.keys(table, KeyRange::all()).count())
            .sum()
    }
}
