//! Changes of a lock that happen without an operation, and details of its state that are still unknown.

use synod_types::Monotonic;

use super::super::ClockBound;
use super::Action;
use super::state::{LockState, Since};

impl LockState {
    /// Every state that this one can have become by `latest` without an operation, starting with itself.
    pub(super) fn possible_by(&self, latest: Monotonic, clock: ClockBound) -> Vec<Self> {
        let mut states = vec![self.clone()];
        let mut next = 0;
        while let Some(state) = states.get(next) {
            for next_state in state.after_one_expiry(latest, clock) {
                if !states.contains(&next_state) {
                    states.push(next_state);
                }
            }
            next += 1;
        }
        states
    }

    /// The states after one expiry: of a lease, of a wait, or of the lock delay.
    fn after_one_expiry(&self, latest: Monotonic, clock: ClockBound) -> Vec<Self> {
        let mut states = Vec::new();
        let mut expire = |at: Monotonic, change: &dyn Fn(&mut Self, Since)| {
            if at <= latest {
                let (mut state, since) = (self.clone(), Since { at, clock });
                change(&mut state, since);
                state.finish(since);
                states.push(state);
            }
        };
        for (index, grant) in self.grants.iter().enumerate() {
            for share in &grant.shares {
                if let Some(lease) = &share.lease {
                    expire(lease.ends, &|state, since| state.lose(index, &share.request, since));
                }
            }
        }
        for (index, waiter) in self.queue.iter().enumerate() {
            if let Some(wait_ends) = waiter.wait_ends {
                expire(wait_ends, &|state, _| drop(state.queue.remove(index)));
            }
        }
        if let Some(available) = self.unavailable {
            expire(available, &|state, _| state.unavailable = None);
        }
        states
    }

    /// The state unchanged, and the variants in which a grant has the fencing token that an action names.
    pub(super) fn variants(self, action: &Action) -> Vec<Self> {
        let mut states = vec![self];
        let fence = match action {
            Action::Renew { fence, .. }
            | Action::Release { fence, .. }
            | Action::ForceRelease(fence)
            | Action::CheckFence(fence) => *fence,
            Action::Acquire(_) | Action::Get | Action::EndSession(_) => 0,
        };
        if fence != 0 {
            let learned: Vec<_> = states.iter().flat_map(|state| state.fence_variants(fence)).collect();
            states.extend(learned);
        }
        states
    }

    /// For each grant that can have this fencing token, the state in which it has it.
    fn fence_variants(&self, fence: u64) -> impl Iterator<Item = Self> + use<'_> {
        let unknown =
            self.grants.iter().enumerate().filter(move |(_, grant)| grant.fence.can_turn_out_to_be(fence));
        unknown.filter_map(move |(index, _)| {
            let mut state = self.clone();
            state.learn(index, fence).then_some(state)
        })
    }
}
