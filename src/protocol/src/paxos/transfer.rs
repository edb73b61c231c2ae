//! Leadership transfer. The leader accepts no writes until its successor has the whole log, then asks it to campaign.

use synod_types::MemberId;

use super::Paxos;
use crate::{MessageKind, Rejected};

/// A transfer in progress.
#[derive(Clone, Copy, Debug)]
pub(super) struct Transfer {
    to: MemberId,
    ticks_left: usize,
    must_ask: bool,
}

impl Transfer {
    /// Counts a tick. The request is repeated until the transfer times out.
    pub(super) fn tick(self) -> Option<Self> {
        Some(Self { ticks_left: self.ticks_left.checked_sub(1)?, must_ask: true, ..self })
    }
}

impl Paxos {
    pub(super) fn start_transfer(&mut self, to: MemberId) -> Result<(), Rejected> {
        if self.core.primary.is_none() {
            return Err(Rejected::NotLeader);
        }
        if to == self.core.id {
            return Ok(());
        }
        if !self.voters.iter().all(|set| set.contains(&to)) {
            return Err(Rejected::Invalid(format!("member {to} is not a voter")));
        }
        if !self.can_elect(&|voter| self.core.is_active(voter)) {
            let why = "too few voters respond to elect another leader: start or replace the others first";
            return Err(Rejected::Invalid(why.to_owned()));
        }
        self.transfer = Some(Transfer { to, ticks_left: self.core.options.election_ticks, must_ask: true });
        Ok(())
    }

    pub(super) fn continue_transfer(&mut self) {
        let (Some(transfer), Some(primary)) = (&mut self.transfer, &mut self.core.primary) else { return };
        let (last, _) = self.core.entries.last();
        if transfer.must_ask && primary.peers.get(&transfer.to).is_some_and(|peer| peer.matched >= last) {
            transfer.must_ask = false;
            // The request can arrive at any later time.
            primary.rounds.lease.give_up();
            self.core.send(self.core.message(transfer.to, MessageKind::Transfer));
        }
    }
}
