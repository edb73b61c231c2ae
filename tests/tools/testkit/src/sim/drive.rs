//! The thread of a replica: processes its mailbox, calls the core, and carries out the effects. It corresponds to the
//! driver of the server, but uses simulated time.

use std::time::Duration;

use synod_node::Write;
use synod_proto::session::v1::reply;
use synod_protocol::Message;
use synod_replica::{Effect, FitnessReport, Input, payload_bytes, wire};
use synod_storage::Piece;
use synod_types::{Error, MemberId, Monotonic, Position};

use super::invariant_checker::Step;
use super::invariants::{Check, Violation};
use super::network::Endpoint;
use super::node::{Mail, Process, Stage};
use super::world::{Event, Incoming, World, node_at};

/// Minimum time between two turns of a thread.
const TURN: Duration = Duration::from_micros(20);

/// Maximum number of idle turns in one second. A few for each tick are normal.
const IDLE_TURNS_MAX: u32 = 500;

/// Maximum number of stored addresses of unknown members.
const UNKNOWN_MEMBERS_MAX: usize = 16;

impl World {
    /// The process with this incarnation, if it still runs.
    pub(super) fn running_process(
        &mut self,
        node: usize,
        incarnation: u64,
    ) -> Option<(&mut Process, &mut super::random::SeededRandom)> {
        let state = &mut self.nodes[node];
        if state.incarnation != incarnation {
            return None;
        }
        state.process_mut().map(|process| (process, &mut self.random))
    }

    /// Schedules the next turn of a replica, no later than `at`.
    pub(super) fn plan_turn(&mut self, node: usize, at: Monotonic) {
        let state = &mut self.nodes[node];
        let incarnation = state.incarnation;
        let at = at.max(state.paused_until.unwrap_or_default());
        let Some(process) = state.process_mut() else { return };
        let at = at.max(process.busy_until);
        if process.turn_at.is_none_or(|planned| at < planned) {
            process.turn_at = Some(at);
            self.schedule.at(at, Event::Turn { node, incarnation });
        }
    }

    /// Puts a message into the mailbox of a replica.
    pub(super) fn arrive(&mut self, node: usize, incarnation: Option<u64>, mail: Mail) {
        let state = &mut self.nodes[node];
        if incarnation.is_some_and(|incarnation| incarnation != state.incarnation) {
            return;
        }
        if let (Some(until), Mail::Message(..)) =
            (state.paused_until.filter(|until| *until > self.now), &mail)
        {
            let (incarnation, at) = (Some(state.incarnation), self.next_from_socket(node, until));
            return self.schedule.at(at, Event::Arrival { node, incarnation, mail });
        }
        let (from, to) = state.pace.turn_us;
        let wait = Duration::from_micros(self.random.between(from, to));
        let Some(process) = state.process_mut() else { return };
        process.inbox.push(mail);
        self.plan_turn(node, self.now + wait);
    }

    /// Messages to a paused process wait in its sockets. When it resumes, they arrive one after another.
    fn next_from_socket(&mut self, node: usize, wakes_at: Monotonic) -> Monotonic {
        let gap = if self.random.one_in(8) { self.random.ms(0, 40) } else { Duration::from_micros(1) };
        let backlog_until = &mut self.nodes[node].backlog_until;
        *backlog_until = wakes_at.max(*backlog_until) + gap;
        *backlog_until
    }

    pub(super) fn turn(&mut self, node: usize, incarnation: u64) -> Check {
        let (now, state) = (self.now, &mut self.nodes[node]);
        if state.incarnation != incarnation {
            return Ok(());
        }
        let local = state.clock.read(now);
        let clock = state.clock.clone();
        let turn_length = state.pace.turn_length;
        let Some(process) = state.process_mut() else { return Ok(()) };
        if process.turn_at != Some(now) {
            return Ok(());
        }
        process.turn_at = None;
        if !turn_length.is_zero() {
            process.busy_until = now + turn_length;
        }
        let membership = process.replica.machine().members().membership().clone();
        let has_mail = !process.inbox.is_empty();
        let admin = process.inbox.iter().filter(|mail| matches!(mail, Mail::Admin(..))).count();
        self.checker.capacity.turn_began(process.member, local, process.replica.writes_in_flight() + admin);
        for mail in std::mem::take(&mut process.inbox) {
            match &mail {
                Mail::Input(Input::Persisted(token)) => self.checker.persisted(process.member, *token),
                Mail::Input(input) => self.checker.capacity.input_received(process.member, input),
                Mail::Request(client, request) => {
                    self.checker.request_received(process.member, *client, request)
                }
                _ => {}
            }
            process.handle_mail(local, mail);
        }
        process.handle(local, Input::Tick);
        let mut effects = process.replica.flush_writes(local);
        effects.extend(process.replica.flush(local));
        if effects.iter().any(|effect| matches!(effect, Effect::Failed(_))) {
            // The checker does not see which entries this turn has committed, so their results are lost with the connections.
            effects.retain(|effect| match effect {
                Effect::Reply { body, .. } => matches!(body, reply::Body::Error(error) if !error.is_final),
                other => !matches!(other, Effect::Deliver { .. }),
            });
        }
        let configured = self.register.as_ref().map(|register| register.configuration.members.as_slice());
        // Without leases, no replica serves reads without confirmation. If clocks jump, the end of a lease is
        // meaningless.
        let has_lease = !self.plan.has(super::plan::Fault::ClockJump);
        let step = Step {
            protocol: self.plan.protocol,
            now,
            member: process.member,
            replica: &process.replica,
            effects: &effects,
            membership: &membership,
            lease_until: process
                .replica
                .lease_until()
                .filter(|until| has_lease && *until > local)
                .map(|until| clock.when(until)),
            configured,
        };
        // A replica that failed in this turn has not reported all of its actions.
        if !effects.iter().any(|effect| matches!(effect, Effect::Failed(_))) && process.failed.is_none() {
            self.checker.observe(&step)?;
        }
        if !has_mail && effects.is_empty() {
            process.check_idle_turns(now, local)?;
        }
        let deadline = clock.when(process.replica.deadline());
        // A kill between two effects does not count a load, which changes nothing outside of the process.
        if let Some(load) = effects.pop_if(|effect| matches!(effect, Effect::LoadPayloads(_))) {
            self.carry_out_one(node, load);
        }
        if let Some(Effect::Failed(error)) = effects.iter().find(|effect| matches!(effect, Effect::Failed(_)))
        {
            self.check_failure(node, error)?;
        }
        self.carry_out(node, effects);
        self.plan_turn(node, deadline.max(now + TURN));
        Ok(())
    }

    /// Checks that a replica has a reason to stop: an injected fault of its disk, or a version that is too old.
    pub(super) fn check_failure(&self, node: usize, error: &Error) -> Check {
        let state = &self.nodes[node];
        let has_disk_error = state.has_disk_error || state.is_damaged || state.disk.is_off();
        if has_disk_error
            || self.is_outdated(node, error)
            || state.process().is_some_and(|process| process.log.is_none() || process.has_chunk_fault)
        {
            return Ok(());
        }
        let what = format!("node-{node} stops without a disk error: {error}");
        Err(Violation::new("failures have a cause", what))
    }

    fn carry_out(&mut self, node: usize, effects: Vec<Effect>) {
        for effect in effects {
            if let Some(left) = &mut self.nodes[node].effects_left {
                *left = left.saturating_sub(1);
                if *left == 0 {
                    return self.kill(node, "between two effects");
                }
            }
            self.carry_out_one(node, effect);
        }
    }

    fn carry_out_one(&mut self, node: usize, effect: Effect) {
        match effect {
            Effect::Persist(persist) => self.push_write(node, Write::Persist(persist)),
            Effect::TruncateLog(index, term) => self.push_write(node, Write::Truncate(index, term)),
            Effect::Send(to, message) => self.send(node, to, message),
            Effect::SendSnapshot(to, message) => self.send_snapshot(node, to, message),
            Effect::SaveSnapshot { job, saves_space } => self.begin_save(node, job, saves_space),
            Effect::LoadPayloads(pieces) => {
                let (incarnation, mail) = (Some(self.nodes[node].incarnation), Mail::Payloads(pieces));
                self.schedule
                    .at(self.now + self.random.ms(0, 20), Event::Arrival { node, incarnation, mail });
            }
            // The invariant checker takes the place of a backup.
            Effect::Applied(_) => {}
            Effect::Reply { client, tag, index, body } => {
                self.keep_direct_reply(client, tag, &body);
                self.read_reply(node, client, payload_bytes(&body));
                let position = self.position_of(node);
                let incoming = Incoming::Reply { stream: client, tag, index, position, body };
                self.send_to_client(client, incoming);
            }
            Effect::Scan { client, tag, index, chunks: mut scan } => {
                let (position, mut chunks) = (self.position_of(node), Vec::new());
                while let Some(chunk) = scan.next_chunk().transpose() {
                    let Ok(chunk) = chunk else { return self.break_stream(client) };
                    chunks.push(chunk);
                }
                self.send_to_client(
                    client,
                    Incoming::Listing { stream: client, tag, index, position, chunks },
                );
            }
            Effect::Deliver { client, tag, events, position } => {
                let bytes = events.iter().map(bytes::Bytes::len).sum();
                let count = events.len();
                if let Some(received) = self.direct_streams.get_mut(&client) {
                    received.events += count;
                }
                self.note(
                    node,
                    format_args!("delivers {count} events up to {position} to watch {tag} of {client}"),
                );
                self.send_to_client(client, Incoming::Delivery { stream: client, tag, events, position });
                self.read_events(node, client, bytes);
            }
            Effect::AdminReply(request, answer) => {
                self.note(node, format_args!("answers the operator's request {request}: {answer:?}"));
                self.operator.answered(request, &answer);
                self.admin_replies.entry(request).and_modify(|reply| *reply = Some(answer));
            }
            Effect::Members(members) => {
                let Some(process) = self.nodes[node].process_mut() else { return };
                let known = members
                    .iter()
                    .filter_map(|member| Some((MemberId(member.id), node_at(&member.peer_address)?)));
                process.addresses = known.collect();
                process.unknown_members.clear();
            }
            Effect::Unfinished(unfinished) => {
                self.note(node, format_args!("reports {unfinished:?}"));
                self.unfinished.push(unfinished);
            }
            Effect::Role { role, term, leader } => {
                self.note(node, format_args!("is {role:?} in term {term}, led by {leader:?}"));
            }
            Effect::Failed(error) => {
                self.note(node, format_args!("fails: {error}"));
                let Some(process) = self.nodes[node].process_mut() else { return };
                process.failed = Some(error.to_string());
                process.log = None;
            }
        }
    }

    /// The last change in the state of a replica.
    fn position_of(&self, node: usize) -> Position {
        self.nodes[node].process().map_or(Position(0), |process| process.replica.machine().applied().position)
    }

    fn send(&mut self, node: usize, to: MemberId, message: Message) {
        let Some(process) = self.nodes[node].process() else { return };
        let known = process.addresses.get(&to).or_else(|| process.unknown_members.get(&to));
        let Some(target) = known.copied() else { return };
        self.send_peer(node, target, message);
    }

    /// Sends a message to a node in its wire format.
    pub(super) fn send_peer(&mut self, from: usize, to: usize, message: Message) {
        let arrivals = self.network.send(Endpoint::Node(from), Endpoint::Node(to));
        if arrivals == [None, None] {
            return;
        }
        let mut message = wire::message_to_wire(message);
        if let Some(process) = self.nodes[from].process() {
            process.replica.fitness_report().add_to(&mut message);
        }
        let fitness = FitnessReport::of(&message);
        for delay in arrivals.into_iter().flatten() {
            if let Ok(message) = wire::message_from_wire(message.clone()) {
                self.schedule.at(self.now + delay, Event::Peer { from, to, message, fitness });
            }
        }
    }

    /// Delivers a message to a node: to its replica, or to a waiting member that can only reply that it has no data.
    pub(super) fn peer_message(&mut self, from: usize, to: usize, message: Message, fitness: FitnessReport) {
        if self.network.is_cut(Endpoint::Node(from), Endpoint::Node(to)) {
            return;
        }
        self.trace.line(
            self.now,
            Endpoint::Node(to),
            format_args!(
                "receives from node-{from}: kind {} term {} index {} of {} entries {} commit {} reject {}",
                message.kind,
                message.term,
                message.index,
                message.log_term,
                message.entries.len(),
                message.commit,
                message.reject
            ),
        );
        match &self.nodes[to].stage {
            Stage::Running(process) if process.member == message.to => {
                self.arrive(to, None, Mail::Message(message, from, fitness));
            }
            Stage::Waiting(identity) if identity.member == message.to => {
                if let Some(answer) = message.response_without_log() {
                    self.send_peer(to, from, answer);
                }
            }
            _ => {}
        }
    }
}

impl Process {
    /// Detects busy loops. An idle replica must sleep until its deadline: a thread that requests turn after turn
    /// without doing anything would use up the processor.
    fn check_idle_turns(&mut self, now: Monotonic, local: Monotonic) -> Check {
        let (since, turns) = &mut self.idle_turns;
        if now.since(*since) > Duration::from_secs(1) {
            (*since, *turns) = (now, 0);
        }
        *turns += 1;
        if *turns <= IDLE_TURNS_MAX {
            return Ok(());
        }
        let (deadline, role) = (self.replica.deadline(), self.replica.leadership().role);
        let what = format!(
            "member {}, {role:?}, had {turns} idle turns since {since:?}; its next deadline \
            is {deadline:?}, its clock shows {local:?}",
            self.member
        );
        Err(Violation::new("idle turns", what))
    }

    /// Passes a message to the core.
    fn handle_mail(&mut self, local: Monotonic, mail: Mail) {
        match mail {
            Mail::Input(input) => self.handle(local, input),
            Mail::Message(message, from, fitness) => {
                self.handle(local, Input::PeerFitness(message.from, fitness));
                self.remember_address(message.from, from);
                self.handle(local, Input::Message(message));
            }
            Mail::Request(client, request) => {
                self.streams.insert(client);
                self.handle(local, Input::Request(client, request));
            }
            Mail::PeerLost(node) => {
                let lost = self.addresses.iter().filter(|(_, at)| **at == node);
                for member in lost.map(|(member, _)| *member).collect::<Vec<_>>() {
                    self.handle(local, Input::PeerLost(member));
                }
            }
            Mail::Admin(request, admin) => self.handle(local, Input::Admin(request, admin)),
            Mail::Swap(request, swap) => self.handle(local, Input::Swap(request, swap)),
            Mail::Payloads(pieces) => {
                Piece::load_all(&pieces);
                self.handle(local, Input::PayloadsLoaded);
            }
        }
    }

    /// The leader can be a member that this lagging replica does not know yet. The replica must be able to reply in
    /// order to catch up.
    fn remember_address(&mut self, member: MemberId, from: usize) {
        if self.addresses.contains_key(&member) {
            return;
        }
        if self.unknown_members.len() >= UNKNOWN_MEMBERS_MAX {
            self.unknown_members.clear();
        }
        self.unknown_members.insert(member, from);
    }
}
