//! The Kubernetes nodes of the [model](super::world): zones, local volumes, the scheduler, and drains.

use std::collections::BTreeMap;
use std::fmt::Debug;

use super::world::{MISTYPED, Slot, World};

pub(super) const ZONES: usize = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum State {
    Up,
    Cordoned,
    Off,
    Deleted,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Host {
    pub(super) zone: usize,
    pub(super) state: State,
}

impl Slot {
    /// The host of the volume.
    pub(super) fn host(&self) -> Option<usize> {
        self.claim.as_ref()?.host
    }

    /// The host of the pod.
    pub(super) fn scheduled(&self) -> Option<usize> {
        self.host().filter(|_| self.pod.as_ref().is_some_and(|pod| pod.is_scheduled))
    }
}

impl World {
    /// Spreads the pods of a set strictly over the zones, and if possible over their hosts. A volume stays on its first host.
    pub(super) fn schedule(&mut self, set: usize) {
        for ordinal in 0..self.sets[set].pods.min(self.room) {
            let placed: Vec<_> =
                self.sets[set].slots[..self.sets[set].pods].iter().filter_map(Slot::host).collect();
            let in_zone = |zone| placed.iter().filter(|it| self.hosts[**it].zone == zone).count();
            let fits = |host: &usize| {
                let Host { zone, state } = self.hosts[*host];
                state == State::Up
                    && (!self.is_spread_strictly || Some(in_zone(zone)) == (0..ZONES).map(in_zone).min())
            };
            // Each set begins with another zone, so that equal ordinals are in different ones.
            let candidates =
                (0..self.hosts.len()).map(|it| (it + set + ordinal / ZONES) % self.hosts.len()).filter(fits);
            let best = candidates.min_by_key(|host| {
                (in_zone(self.hosts[*host].zone), placed.iter().filter(|it| *it == host).count())
            });
            let Slot { pod: Some(pod), claim: Some(claim) } = &mut self.sets[set].slots[ordinal] else {
                continue;
            };
            claim.host = claim.host.or(best.filter(|_| claim.class != MISTYPED));
            pod.is_scheduled |= claim.host.is_some_and(|host| self.hosts[host].state == State::Up);
        }
    }

    /// Deletes a host with its pods, and adds a new one to its zone.
    pub(super) fn replace_host(&mut self, host: usize) {
        self.hosts[host].state = State::Deleted;
        self.hosts.push(Host { state: State::Up, ..self.hosts[host] });
        let slots = self.sets.iter_mut().flat_map(|set| &mut set.slots);
        slots.filter(|slot| slot.scheduled() == Some(host)).for_each(Slot::remove_pod);
    }

    /// Evicts the pods of cordoned hosts that their budgets release. Returns how many remain.
    pub(super) fn drain(&mut self) -> Result<usize, String> {
        let (leaders, mut remaining) = (self.leaders(), 0);
        for set in 0..self.sets.len() {
            for ordinal in 0..self.sets[set].pods {
                if self.sets[set].slots[ordinal]
                    .scheduled()
                    .is_none_or(|it| self.hosts[it].state != State::Cordoned)
                {
                    continue;
                }
                if self.can_evict(set, ordinal) {
                    self.sets[set].slots[ordinal].remove_pod();
                    self.sync_budget(set);
                } else {
                    remaining += 1;
                }
            }
        }
        if self.leaders() < leaders {
            Err("drain: an eviction stops a partition".to_owned())
        } else {
            Ok(remaining)
        }
    }

    fn leaders(&self) -> usize {
        (0..self.partitions.len()).filter(|id| self.serving(*id).next().is_some()).count()
    }

    /// How many hosts, and how many zones, a partition can lose.
    pub(super) fn tolerance(&self, id: usize) -> [usize; 2] {
        let hosts: Vec<_> = self.serving(id).filter_map(|it| self.slot(it).host()).collect();
        let zones = hosts.iter().map(|it| self.hosts[*it].zone).collect();
        [hosts, zones].map(|domains: Vec<usize>| {
            let mut voters = BTreeMap::<usize, usize>::new();
            domains.iter().for_each(|it| *voters.entry(*it).or_default() += 1);
            let mut voters: Vec<_> = voters.into_values().collect();
            voters.sort_unstable();
            (1..voters.len())
                .filter(|kept| voters[..*kept].iter().sum::<usize>() >= self.partitions[id].majority())
                .count()
        })
    }
}
