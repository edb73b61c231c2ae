//! Persistent readers. Each node has one that keeps sending linearizable reads to it as long as the node considers
//! itself the leader.
//!
//! Clients soon switch away from a leader that is isolated, paused or deposed. These readers do not, so such a leader
//! has many opportunities to return stale data. The replies are checked by
//! [`fresh_reads`](super::invariants::fresh_reads) and then discarded.

use prost::Message as _;
use synod_proto::session::v1 as session;
use synod_proto::session::v1::{Consistency, Request, request};
use synod_protocol::Role;
use synod_replica::ClientId;

use super::node::Mail;
use super::operations;
use super::world::{Event, World};

/// The first client ID of the readers, far above the IDs of client connections.
const FIRST_READER_ID: ClientId = 1 << 60;

/// Maximum number of reads that wait at a paused node.
const WAITING_MAX: usize = 20;

impl World {
    /// Sends a read to every node that considers itself the leader.
    pub(super) fn send_reads(&mut self) {
        let again = self.now + self.random.ms(30, 130);
        self.schedule.at(again, Event::Readers);
        for node in 0..self.nodes.len() {
            let state = &self.nodes[node];
            let is_leader = state.working().is_some_and(|process| {
                process.replica.leadership().role == Role::Leader && process.inbox.len() < WAITING_MAX
            });
            if is_leader {
                let incarnation = state.incarnation;
                self.reads_sent += 1;
                let query = session::Query {
                    consistency: Consistency::Linearizable as i32,
                    seen_index: 0,
                    query: operations::cheap_read().encode_to_vec().into(),
                };
                let request = Request { tag: self.reads_sent, body: Some(request::Body::Query(query)) };
                let client = FIRST_READER_ID + node as ClientId;
                self.arrive(node, Some(incarnation), Mail::Request(client, request));
            }
        }
    }
}
