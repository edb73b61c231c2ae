//! Rounds of repair, and the values that nodes read from each other. It corresponds to the repairs of the server.

use synod_node::ReplicaDir;
use synod_proto::types::v1::Member;
use synod_replica::{Copies, Input, RepairHost, Replica};
use synod_storage::Piece;
use synod_types::{LogIndex, MemberId};

use super::invariants::{Check, Violation};
use super::network::Endpoint;
use super::world::{World, node_at};

struct Round<'a> {
    world: &'a mut World,
    node: usize,
    member: MemberId,
}

impl RepairHost for Round<'_> {
    fn ask(&mut self, member: &Member, pieces: &[Piece], blocked: LogIndex) -> Option<Copies> {
        let other = (node_at(&member.peer_address)?, MemberId(member.id));
        self.world.read_pieces((self.node, self.member), other, pieces, blocked)
    }

    fn rewrite(&mut self, pieces: Vec<Piece>) -> bool {
        self.world.handle_now(self.node, Input::Rewrite(pieces)).is_some()
    }
}

impl World {
    /// Passes an input to a replica between two of its turns. `None` if it does not run.
    pub(super) fn handle_now(&mut self, node: usize, input: Input) -> Option<&Replica> {
        let local = self.nodes[node].clock.read(self.now);
        let process = self.nodes[node].process_mut()?;
        process.handle(local, input);
        Some(&process.replica)
    }

    /// Begins a round, or runs the one that began at the last call. The state has changed in between.
    pub(super) fn repair(&mut self, node: usize) -> Check {
        let is_paused = self.nodes[node].paused_until.is_some_and(|until| until > self.now);
        let Some(process) = self.nodes[node].process_mut().filter(|it| !is_paused && it.failed.is_none())
        else {
            return Ok(());
        };
        let Some(damage) = process.round.take() else {
            process.round = process.replica.needs_repair().then(|| process.replica.damage());
            return Ok(());
        };
        let member = process.member;
        let report = damage.repair(&mut Round { world: self, node, member });
        self.repaired += report.repaired;
        self.note(node, format_args!("repairs: {report:?}"));
        if report.ahead.is_none() && self.nodes[node].replica_dir.can_rebuild(&report.unrepaired) {
            self.kill(node, "to rebuild its files");
            return Ok(());
        }
        let must_heal = self.plan.damages_values;
        let Some(replica) = self.handle_now(node, Input::Repaired(report)) else { return Ok(()) };
        if let Some((_, name)) = replica.lost_pieces().next().filter(|_| must_heal) {
            return Err(Violation::new(
                "damage heals",
                format!("node-{node} reports as lost what another node has: {name}"),
            ));
        }
        self.plan_turn(node, self.now);
        Ok(())
    }

    /// Reads pieces from another member. `None` if it does not answer.
    pub(super) fn read_pieces(
        &mut self,
        (from, asking): (usize, MemberId),
        (to, asked): (usize, MemberId),
        pieces: &[Piece],
        blocked: LogIndex,
    ) -> Option<Copies> {
        self.network.send(Endpoint::Node(from), Endpoint::Node(to))[0]?;
        self.network.send(Endpoint::Node(to), Endpoint::Node(from))[0]?;
        let state = &mut self.nodes[to];
        let (dir, is_paused) =
            (state.replica_dir.clone(), state.paused_until.is_some_and(|until| until > self.now));
        let process =
            state.process_mut().filter(|it| !is_paused && it.member == asked && it.failed.is_none())?;
        let ids: Vec<_> = pieces.iter().map(|piece| piece.id().clone()).collect();
        let mut copies = process.replica.copies(&ids);
        for (copies, piece) in copies.iter_mut().zip(pieces) {
            // In a transfer, the locations are those of the sender.
            copies.extend(piece.location().and_then(|location| dir.piece_at(location, piece.id().clone())));
        }
        let applied = process.replica.machine().applied().log_index;
        if blocked != LogIndex(0) {
            self.handle_now(to, Input::PeerBlocked(asking, blocked, ids));
        }
        self.plan_turn(to, self.now);
        Some(Copies { values: ReplicaDir::read_copies(&copies), applied })
    }

    /// Why the files of a node are not whole yet.
    pub(super) fn unrepaired(&self, node: usize) -> Option<String> {
        let values = if self.nodes[node].has_damaged_values { self.stored_values(node) } else { Vec::new() };
        values
            .iter()
            .find_map(|piece| piece.load().err())
            .map(|fault| format!("node-{node} has not repaired: {fault}"))
    }
}
