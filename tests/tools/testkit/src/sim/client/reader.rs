//! Sequential reads. As in the client library, they go to any replica, over a connection of their own.

use synod_proto::session::v1::{Consistency, Request, request};
use synod_types::Position;

use crate::sim::invariants::{Check, Violation};
use crate::sim::world::World;

/// Whether a request is a sequential read.
pub(super) fn is_sequential(request: &Request) -> bool {
    let consistency = match &request.body {
        Some(request::Body::Query(query)) => query.consistency,
        Some(request::Body::Scan(scan)) => scan.consistency,
        _ => return false,
    };
    consistency == Consistency::Sequential as i32
}

impl World {
    /// Sends sequential reads, to another replica if the current one does not reply.
    pub(super) fn send_sequential_reads(&mut self, client: usize, requests: Vec<Request>) {
        if requests.is_empty() {
            return;
        }
        let state = &self.clients[client];
        let is_silent = requests.iter().any(|request| state.pending[&request.tag].sent > 1);
        let stream = match state.reader {
            Some(stream) if !is_silent && !self.random.one_in(20) => stream,
            old => {
                let members = self.checker.membership().all();
                let has_member =
                    |node: &usize| self.nodes[*node].data_of.is_some_and(|member| members.contains(&member));
                let nodes: Vec<_> = (0..self.nodes.len()).filter(has_member).collect();
                old.into_iter().for_each(|old| self.break_stream(old));
                let node = self.random.pick(&nodes).unwrap_or_default();
                let stream = self.connect(client, node);
                self.clients[client].reader = Some(stream);
                stream
            }
        };
        self.send_requests(stream, requests);
    }

    /// Checks that a read reflects every change that its client knew, regardless of the index in the reply. `position`
    /// is the last change in the state of the replica.
    pub(super) fn check_position(&mut self, client: usize, tag: u64, position: Position) -> Check {
        let state = &mut self.clients[client];
        let Some(pending) = state.pending.get(&tag).filter(|pending| !pending.request.is_write()) else {
            return Ok(());
        };
        if position < pending.seen_position {
            let what = format!(
                "client {client} knew change {}, but {:?} returned the state at change {position}",
                pending.seen_position, pending.request
            );
            return Err(Violation::new("reads never go back", what));
        }
        state.seen_position = state.seen_position.max(position);
        Ok(())
    }
}
