//! The part of the primary: it appends entries, sends them to all members, and commits what its quorums have on disk.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use synod_types::{LogIndex, MemberId, Monotonic};

use super::peer::{Flow, Pace, Peer};
use super::rounds::Rounds;
use super::{Quorum, Replication};
use crate::{Entry, EntryKind, Message, MessageKind, Rejected};

/// Maximum extra delay until the others learn that the last entry is committed.
const COMMIT_DELAY: Duration = Duration::from_millis(1);

/// The state of a primary.
#[derive(Debug)]
pub(crate) struct Primary {
    /// The first entry since this member started to lead.
    pub(super) first: LogIndex,
    /// All other members, in a quorum or not.
    pub(crate) peers: BTreeMap<MemberId, Peer>,
    /// Commits, reads and the lease need all of these.
    pub(crate) quorums: Vec<Quorum>,
    pub(crate) rounds: Rounds,
    /// How fast the own disk is.
    pub(crate) pace: Pace,
    /// The size of the entries of this term that are not committed.
    uncommitted_bytes: u64,
    /// The commit index that was last sent to all members.
    commit_sent: LogIndex,
    /// When to send a newer one, if no other append does.
    commit_due: Option<Monotonic>,
}

impl Primary {
    /// The members of the quorums.
    pub(crate) fn required(&self) -> impl Iterator<Item = &MemberId> {
        self.quorums.iter().flat_map(|quorum| &quorum.members)
    }

    /// The last entry that all members have.
    pub(super) fn least_matched(&self) -> Option<LogIndex> {
        self.peers.values().map(|peer| peer.matched).min()
    }
}

impl Replication {
    /// Starts to lead in the current term. Its first entry commits all earlier ones.
    pub(crate) fn lead(&mut self, quorums: Vec<Quorum>) {
        self.lead_with(Rounds::default(), quorums);
    }

    fn lead_with(&mut self, rounds: Rounds, quorums: Vec<Quorum>) {
        self.leader = Some(self.id);
        let (last, _) = self.entries.last();
        self.primary = Some(Primary {
            first: last.next(),
            peers: BTreeMap::new(),
            quorums,
            rounds,
            pace: Pace::default(),
            uncommitted_bytes: 0,
            commit_sent: self.commit,
            commit_due: None,
        });
        self.update_peers();
        self.push_entry(EntryKind::Normal, Bytes::new());
        self.begin_round();
    }

    /// Leads again in the term in which this member was `earlier`, without a restart in between. The rounds continue: a late
    /// acknowledgment must not match a new round, and a lease that was given up must not return.
    pub(crate) fn resume(&mut self, earlier: Primary, quorums: Vec<Quorum>) {
        let mut lease = earlier.rounds.lease;
        lease.revoke();
        self.lead_with(Rounds::after(lease), quorums);
    }

    /// Replaces the quorums of the primary.
    pub(crate) fn require(&mut self, quorums: Vec<Quorum>) {
        let Some(primary) = &mut self.primary else { return };
        primary.quorums = quorums;
        self.update_peers();
        self.advance_commit();
    }

    /// Revokes the lease of the primary until a new round is confirmed.
    pub(crate) fn revoke_lease(&mut self) {
        if let Some(primary) = &mut self.primary {
            primary.rounds.revoke();
        }
    }

    /// Adapts the progress to a change of the quorums or of the membership.
    pub(super) fn update_peers(&mut self) {
        let (last, _) = self.entries.last();
        let Some(primary) = &mut self.primary else { return };
        let mut members = self.membership.all();
        members.extend(primary.required());
        members.retain(|member| *member != self.id);
        primary.peers.retain(|member, _| members.contains(member));
        for member in members {
            primary.peers.entry(member).or_insert_with(|| Peer::new(last));
        }
    }

    pub(crate) fn propose_entry(&mut self, kind: EntryKind, data: Bytes) -> Result<LogIndex, Rejected> {
        let Some(primary) = &self.primary else { return Err(Rejected::NotLeader) };
        let is_first = primary.uncommitted_bytes == 0;
        let bytes = primary.uncommitted_bytes.saturating_add(data.len() as u64);
        if !is_first && bytes > self.options.uncommitted_bytes_max {
            return Err(Rejected::Busy);
        }
        Ok(self.push_entry(kind, data))
    }

    fn push_entry(&mut self, kind: EntryKind, data: Bytes) -> LogIndex {
        let index = self.entries.last().0.next();
        if let Some(primary) = &mut self.primary {
            primary.uncommitted_bytes += data.len() as u64;
            // The append with this entry carries the commit index.
            (primary.commit_sent, primary.commit_due) = (self.commit, None);
        }
        self.entries.push(Entry { term: self.term, index, kind, data });
        index
    }

    /// Commits what the quorums have on disk.
    pub(super) fn advance_commit(&mut self) {
        let Some(primary) = &mut self.primary else { return };
        let durable = self.disk.durable();
        let matched = |member| match primary.peers.get(&member) {
            Some(peer) => peer.matched,
            None if member == self.id => durable,
            None => LogIndex(0),
        };
        let commit =
            primary.quorums.iter().map(|quorum| quorum.last_stored(&matched)).min().unwrap_or_default();
        // A later leader can replace an entry of an earlier term, unless one of this term follows it on the quorums.
        if commit <= self.commit || commit < primary.first {
            return;
        }
        let first = self.commit.next().max(primary.first);
        let committed = self.entries.since(first).take_while(|entry| entry.index <= commit);
        let bytes = committed.map(|entry| entry.data.len() as u64).sum();
        primary.uncommitted_bytes = primary.uncommitted_bytes.saturating_sub(bytes);
        self.commit = commit;
        if commit == self.entries.last().0 && commit > primary.commit_sent && primary.commit_due.is_none() {
            primary.commit_due = Some(self.now + COMMIT_DELAY);
        }
    }

    /// Sends new entries to all members, and starts a heartbeat round if reads wait for one.
    pub(super) fn replicate(&mut self) {
        let Some(primary) = &self.primary else { return };
        let members: Vec<_> = primary.peers.keys().copied().collect();
        let reads_wait = primary.rounds.waiting.is_some() && primary.rounds.has_capacity();
        for member in members {
            self.send_appends(member);
        }
        if reads_wait && self.is_settled_leader() {
            self.begin_round();
        }
    }

    fn send_appends(&mut self, to: MemberId) {
        let (last, _) = self.entries.last();
        while let Some(peer) = self.primary.as_ref().and_then(|primary| primary.peers.get(&to)) {
            let has_news = peer.flow != Flow::Stream || peer.next <= last;
            if !has_news || !peer.can_send(&self.options) {
                return;
            }
            let Some(append) = self.next_append(to, peer.next) else { return self.offer_snapshot(to) };
            let sent = append.entries.last().map_or(append.index, |entry| entry.index);
            self.output.send.push((to, append));
            if let Some(peer) = self.peer_mut(to) {
                peer.sent(sent);
            }
        }
    }

    /// An append with the entries from `next` on. `None` if they are no longer in memory.
    fn next_append(&self, to: MemberId, next: LogIndex) -> Option<Message> {
        let before = LogIndex(next.get().saturating_sub(1));
        let (last, _) = self.entries.last();
        Some(Message {
            index: before,
            log_term: self.entries.term(before)?,
            entries: self.entries.range(next, last, self.options.append_bytes_max),
            commit: self.commit,
            ..self.message(to, MessageKind::Append)
        })
    }

    /// Sends the latest snapshot. A new member needs one that was taken after it was added.
    fn offer_snapshot(&mut self, to: MemberId) {
        let snapshot = self.entries.snapshot().clone();
        let has_successors = snapshot.index.next() >= self.entries.first_index();
        let fits = has_successors && snapshot.membership.all().contains(&to);
        let message = Message { snapshot: Some(snapshot), ..self.message(to, MessageKind::Snapshot) };
        if fits {
            self.output.send_snapshot.push((to, message));
        } else {
            self.output.snapshot_needed = true;
        }
        if let Some(peer) = self.peer_mut(to) {
            peer.flow = if fits { Flow::Snapshot } else { Flow::Probe { asked: true } };
        }
    }

    fn peer_mut(&mut self, member: MemberId) -> Option<&mut Peer> {
        self.primary.as_mut()?.peers.get_mut(&member)
    }

    /// Processes the response to an append.
    pub(super) fn append_response(&mut self, message: &Message) {
        let hint = self.entries.possible_match(message.reject_hint, message.log_term);
        let Some(peer) = self.peer_mut(message.from) else { return };
        peer.pace.heard();
        if message.reject {
            peer.rejected(message.index, hint);
        } else {
            peer.acknowledged(message.index);
            self.advance_commit();
        }
    }

    /// Processes the response to a heartbeat. If the member lacks entries that were sent, an append reveals which ones.
    pub(super) fn heartbeat_response(&mut self, message: &Message) {
        let (last, _) = self.entries.last();
        let Some(peer) = self.peer_mut(message.from) else { return };
        peer.pace.heard();
        if let Flow::Probe { asked } = &mut peer.flow {
            *asked = false;
        }
        if peer.flow == Flow::Stream && peer.matched < last {
            self.check_for_loss(message.from);
        }
        let Ok(round) = <[u8; 8]>::try_from(message.context.as_ref()) else { return };
        if let Some(primary) = &mut self.primary {
            primary.rounds.acknowledged(message.from, u64::from_be_bytes(round), message.promise);
        }
        self.confirm_rounds();
    }

    /// Sends an empty append after the last one. If the member lacks entries before it, it rejects the append.
    fn check_for_loss(&mut self, member: MemberId) {
        let Some(next) = self.peer_mut(member).map(|peer| peer.next) else { return };
        if let Some(append) = self.next_append(member, next) {
            self.output.send.push((member, Message { entries: Vec::new(), ..append }));
        } else if let Some(peer) = self.peer_mut(member) {
            // The entries are no longer in memory, so the member needs a snapshot.
            peer.probe(peer.matched.next());
        }
    }

    /// Starts a heartbeat round. It renews the lease and confirms the waiting reads.
    fn begin_round(&mut self) {
        let commit = self.is_settled_leader().then_some(self.commit);
        let Some(primary) = &mut self.primary else { return };
        let number = primary.rounds.begin(self.now, self.options.lease, commit);
        let progress: Vec<_> = primary.peers.iter().map(|(member, peer)| (*member, peer.matched)).collect();
        for (to, matched) in progress {
            let heartbeat = Message {
                commit: self.commit.min(matched),
                index: self.commit,
                context: Bytes::copy_from_slice(&number.to_be_bytes()),
                ..self.message(to, MessageKind::Heartbeat)
            };
            self.output.send.push((to, heartbeat));
        }
        self.confirm_rounds();
    }

    fn confirm_rounds(&mut self) {
        let Some(primary) = &mut self.primary else { return };
        primary.rounds.confirm(self.id, &primary.quorums);
    }

    /// Counts a tick for all members, and sends heartbeats.
    pub(super) fn tick_primary(&mut self) {
        let ((last, _), timeout) = (self.entries.last(), self.options.election_ticks);
        let Some(primary) = &mut self.primary else { return };
        for peer in primary.peers.values_mut() {
            peer.pace.tick(peer.matched, last, timeout);
        }
        primary.pace.heard();
        primary.pace.tick(self.disk.durable(), last, timeout);
        self.begin_round();
    }

    /// When to send the commit index to all members.
    pub(super) fn commit_broadcast_due(&self) -> Option<Monotonic> {
        self.primary.as_ref()?.commit_due
    }

    /// Sends the commit index if no append has carried it.
    pub(super) fn broadcast_commit_if_due(&mut self) {
        let Some(primary) = &mut self.primary else { return };
        if primary.commit_due.is_none_or(|due| due > self.now) {
            return;
        }
        (primary.commit_sent, primary.commit_due) = (self.commit, None);
        let streams = primary.peers.iter().filter(|(_, peer)| peer.flow == Flow::Stream);
        let streams: Vec<_> = streams.map(|(member, peer)| (*member, peer.matched)).collect();
        for (to, matched) in streams {
            // The member has this entry, so the append confirms the commit index at once.
            if let Some(append) = self.next_append(to, matched.next()) {
                self.output.send.push((to, Message { entries: Vec::new(), ..append }));
            }
        }
    }
}
