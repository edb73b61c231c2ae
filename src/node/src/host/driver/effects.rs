//! Carries out the effects of the replica: writes, messages and replies.

use std::collections::BTreeMap;

use bytes::Bytes;
use synod_proto::session::v1::{Delivery, Reply, reply};
use synod_protocol::{Message, Persist};
use synod_replica::{ClientId, Effect, Input, Tag, wire};
use synod_storage::Piece;
use synod_types::{Clock as _, Index, MemberId};

use super::Worker;
use super::mail::Mail;
use super::summary::with_current_role;
use crate::clock::SystemClock;
use crate::disk::log::Write;
use crate::disk::replica_dir::set_space_short;
use crate::disk::snapshots;
use crate::host::backup;
use crate::memory::outbox::Outgoing;
use crate::net::peers::Address;
use crate::service::scans;

impl Worker {
    /// Carries out effects in their order, except that the replies and events for each client leave together, at the end.
    pub(super) fn carry_out(&mut self, effects: Vec<Effect>) {
        if effects.is_empty() && !self.has_failed {
            return;
        }
        let mut outgoing: BTreeMap<ClientId, Outgoing> = BTreeMap::new();
        // The clock is read at most once for all replies.
        let mut now = None;
        for effect in effects {
            match effect {
                Effect::Reply { client: backup::CLIENT, tag, body, .. } => {
                    self.backups.confirmed(tag, body, &self.replica);
                }
                Effect::Reply { client, tag, index, body } => {
                    if let reply::Body::Error(error) = &body {
                        self.context.metrics.error(error.code);
                    }
                    self.slow.answered((client, tag), &body);
                    let answered_at = *now.get_or_insert_with(|| SystemClock.now());
                    self.accounts.answered((client, tag), Some(&body), answered_at);
                    self.log_access((client, tag), index, Some(&body));
                    let reply = Reply { tag, index: index.get(), body: Some(body) };
                    let queue = outgoing.entry(client).or_default();
                    queue.reply(reply);
                    self.send_if_full(client, queue);
                }
                Effect::Deliver { client, tag, events, position } => {
                    self.context.metrics.events(events.len(), events.iter().map(Bytes::len).sum());
                    let delivery = Delivery { tag, events, position: position.get() };
                    let queue = outgoing.entry(client).or_default();
                    queue.deliver(delivery);
                    self.send_if_full(client, queue);
                }
                other => self.carry_out_other(other),
            }
        }
        for (client, outgoing) in outgoing {
            self.send_to_client(client, outgoing);
        }
        if self.has_failed {
            // A failed replica sends nothing anymore. Ending the streams makes clients, in particular watches, use
            // another replica.
            self.clients.clear();
        }
    }

    fn log_access(&mut self, request: (ClientId, Tag), index: Index, body: Option<&reply::Body>) {
        self.audit.answered(&self.context.name, request, index, body, |id| self.replica.name_of(id));
    }

    /// Sends a full frame, so that the frames of a client stay small.
    fn send_if_full(&self, client: ClientId, outgoing: &mut Outgoing) {
        if outgoing.is_full() {
            self.send_to_client(client, std::mem::take(outgoing));
        }
    }

    pub(super) fn send_to_client(&self, client: ClientId, outgoing: Outgoing) {
        if let Some((outbox, _)) = self.clients.get(&client) {
            // The audit log has each access before the client sees its result.
            self.audit.flush();
            // If the client is gone, the reader of its stream reports that.
            outbox.send(outgoing);
        }
    }

    fn carry_out_other(&mut self, effect: Effect) {
        match effect {
            Effect::Persist(persist) => {
                self.note_entries(&persist);
                self.slow.write_started(persist.token);
                self.write(Write::Persist(persist));
            }
            Effect::TruncateLog(index, term) => self.write(Write::Truncate(index, term)),
            Effect::Send(to, message) => self.send(to, message),
            Effect::SendSnapshot(to, message) => self.send_snapshot(to, message),
            Effect::Applied(entries) => self.backups.queue_applied(entries, &self.replica, &self.unapplied),
            Effect::LoadPayloads(pieces) => {
                let inbox = self.inbox.clone();
                self.context.runtime.spawn_blocking(move || {
                    Piece::load_all(&pieces);
                    inbox.push(Mail::Input(Input::PayloadsLoaded));
                });
            }
            Effect::SaveSnapshot { job, saves_space } => {
                set_space_short(&self.context.dir, saves_space);
                snapshots::save(
                    self.context.clone(),
                    self.inbox.clone(),
                    job,
                    self.share.snapshot_turns(saves_space),
                );
            }
            Effect::Scan { client, tag, index, chunks } => {
                self.accounts.answered((client, tag), None, SystemClock.now());
                self.log_access((client, tag), index, None);
                self.audit.flush();
                if let Some((outbox, _)) = self.clients.get(&client) {
                    let metrics = self.context.metrics.clone();
                    let turns = self.scan_turns.clone();
                    let reader = scans::Reader { outbox: outbox.clone(), tag, index, chunks, metrics, turns };
                    self.context.runtime.spawn(reader.run());
                }
            }
            // If the queue is full, the replica reports the transaction again.
            Effect::Unfinished(unfinished) => {
                let _ = self.context.finisher.try_send(unfinished);
            }
            Effect::AdminReply(request, answer) => {
                if let Some(waiting) = self.admin.remove(&request) {
                    let _ = waiting.send(answer);
                }
            }
            Effect::Members(members) => {
                self.addresses = members
                    .iter()
                    .map(|member| (MemberId(member.id), Address::from(member.peer_address.as_str())))
                    .collect();
                self.unknown_senders.clear();
                let membership = self.replica.machine().members().membership();
                let members =
                    members.into_iter().map(|member| with_current_role(member, membership)).collect();
                self.summary.send_modify(|summary| summary.members = members);
            }
            Effect::Role { .. } => self.publish_leadership(),
            Effect::Failed(error) => {
                let error = self.context.dir.cause_of(error);
                tracing::error!(replica = self.context.name, %error, "replica failed");
                self.has_failed = true;
                self.writer.close();
                self.health.clear();
                self.context.metrics.failed();
                self.summary.send_modify(|summary| {
                    summary.failed = Some(error);
                    summary.leadership = synod_protocol::Leadership::default();
                });
            }
            Effect::Reply { .. } | Effect::Deliver { .. } => {}
        }
    }

    pub(super) fn write(&self, write: Write) {
        self.writer.push(write, self.replica.has_long_syncs());
    }

    fn send(&self, to: MemberId, message: Message) {
        if let Some(address) = self.addresses.get(&to).or_else(|| self.unknown_senders.get(&to)) {
            let mut message = self.encode(message);
            self.replica.fitness_report().add_to(&mut message);
            self.context.peers.send(address, message);
        }
    }

    fn send_snapshot(&self, to: MemberId, message: Message) {
        let Some(address) = self.addresses.get(&to).cloned() else {
            self.inbox.push(Mail::Input(Input::SnapshotSent(to, false)));
            return;
        };
        snapshots::send(self.context.clone(), self.inbox.clone(), to, address, self.encode(message));
    }

    /// A connection between nodes serves all partitions, so each message names its own.
    fn encode(&self, message: Message) -> synod_proto::peer::v1::Message {
        let mut encoded = wire::message_to_wire(message);
        encoded.group = self.context.group;
        encoded.partition = self.context.partition;
        encoded
    }

    /// Records when entries arrived. They replace earlier entries with the same indexes.
    fn note_entries(&mut self, persist: &Persist) {
        if let (Some(first), Some(last)) = (persist.entries.first(), persist.entries.last()) {
            while self.unapplied.pop_back_if(|(index, _)| *index >= first.index).is_some() {}
            self.unapplied.push_back((last.index, SystemClock.now()));
        }
    }
}
