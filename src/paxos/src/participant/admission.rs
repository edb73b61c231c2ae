//! Keeps a participant that has lost its data from voting.
//!
//! Before its first vote, a participant presents its incarnation to the members. It needs a majority, itself included, and no
//! objection. A stricter rule would keep a new log from starting while a member is missing. So a loss stays unnoticed while only
//! members respond that have never met the server: only [`Participant::open`](super::Participant::open) covers that case.

use std::collections::BTreeSet;
use std::sync::mpsc;
use std::time::{Duration, Instant};
use std::{io, thread};

use super::{Member, Shared};
use crate::lock;
use crate::rpc::wire::{Call, Incarnation, Method, Reply};

/// Maximum time for which one attempt waits for a majority.
const MAJORITY_TIMEOUT: Duration = Duration::from_secs(2);

/// Time for the other members to object, after a majority has agreed.
const OBJECTION_TIMEOUT: Duration = Duration::from_millis(500);

impl Shared {
    /// Fails unless this participant can answer a call for its acceptor.
    pub(super) fn check_voter(&self, call: &Call) -> io::Result<()> {
        if self.is_voter()? {
            return Ok(());
        }
        // Earlier releases send no members.
        let known = self.learned.state().history.epoch.members.list.clone();
        let members = if call.members.is_empty() { &known } else { &call.members };
        if !members.iter().any(|member| member.server == self.config.server) {
            return Ok(());
        }
        let arrived = Instant::now();
        let _turn = lock(&self.admission);
        if self.is_voter()? || (arrived.elapsed() < MAJORITY_TIMEOUT && self.introduce(members)?) {
            return lock(&self.identity).update(|register| register.is_admitted = true);
        }
        Err(io::Error::other("this new participant does not vote yet: start a majority of the members"))
    }

    /// Fails if this participant would never vote among these future members.
    pub(super) fn check_candidate(&self, members: &[Member]) -> io::Result<()> {
        if !self.is_voter()? {
            // Their agreement does not admit it, because they might never become the members.
            self.introduce(members)?;
        }
        Ok(())
    }

    /// Whether this participant is admitted. Fails, and notes the problem, if it is barred.
    pub(super) fn is_voter(&self) -> io::Result<bool> {
        let identity = lock(&self.identity);
        if !identity.register.is_barred {
            return Ok(identity.register.is_admitted);
        }
        let barred = Err(io::Error::other(format!(
            "server {} has lost its data and does not vote: replace it by a member with a new number",
            self.config.server
        )));
        self.problems.note("voting", &barred);
        barred
    }

    pub(super) fn incarnation(&self) -> Incarnation {
        Incarnation { server: self.config.server, id: lock(&self.identity).register.incarnation }
    }

    /// Bars this participant and fails, if a reply objects to its incarnation.
    pub(super) fn check_objection(&self, reply: &Reply) -> io::Result<()> {
        if reply.objects {
            lock(&self.identity).update(|register| register.is_barred = true)?;
            self.is_voter()?;
        }
        Ok(())
    }

    /// Presents the incarnation to these members and to the known ones. Returns whether a majority of the former has stored it.
    fn introduce(&self, members: &[Member]) -> io::Result<bool> {
        let known = self.learned.state().history.epoch.members.list.clone();
        let others: BTreeSet<&Member> =
            members.iter().chain(&known).filter(|member| member.server != self.config.server).collect();
        let (sender, replies) = mpsc::channel::<(bool, Reply)>();
        let deadline = Instant::now() + MAJORITY_TIMEOUT;
        for member in others {
            let (mut peer, counts, sender) = (self.peer(member), members.contains(member), sender.clone());
            let call =
                Call { from: Some(self.incarnation()), ..Call::new(Method::Read, u64::MAX, Vec::new()) };
            thread::Builder::new().spawn(move || {
                if let Ok(reply) = peer.call(call, deadline + OBJECTION_TIMEOUT) {
                    let _ = sender.send((counts, reply));
                }
            })?;
        }
        drop(sender);
        let (mut agreeing, mut majority_at) = (1, None::<Instant>);
        loop {
            if agreeing > members.len() / 2 && majority_at.is_none() {
                majority_at = Some(Instant::now());
            }
            let until = majority_at.map_or(deadline, |at| at + OBJECTION_TIMEOUT);
            let Ok((counts, reply)) = replies.recv_timeout(until.saturating_duration_since(Instant::now()))
            else {
                return Ok(majority_at.is_some());
            };
            self.check_objection(&reply)?;
            agreeing += usize::from(counts && !reply.abstains);
        }
    }
}
