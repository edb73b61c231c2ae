//! Moves between sets in three zones, during faults. Each step must keep the hosts and zones that the partition can lose.

use super::*;

impl Model {
    fn voters(&self) -> &BTreeSet<MemberId> {
        &self.configs.last().unwrap().voters
    }

    /// How many zones and hosts can fail while a majority of the voters is among `counted`.
    fn tolerated(&self, counted: &[MemberId]) -> [usize; 2] {
        let voters = self.voters().iter().filter(|id| counted.contains(id));
        let zones: Vec<_> = voters.map(|id| self.hosts[&self.node_names[id]].zone).collect();
        let needed = majority_of(self.voters().len());
        let survives = |lost| zones.iter().filter(|zone| **zone != lost).count() >= needed;
        [usize::from((0..ZONES).all(survives)), zones.len().saturating_sub(needed)]
    }

    /// What the partition tolerates when all hosts run.
    fn placed(&self) -> [usize; 2] {
        self.tolerated(&Vec::from_iter(self.voters().iter().copied()))
    }

    /// Executes one step. Without swaps, the tolerance can fall between a promotion and the removal.
    fn step_and_check(&mut self, size: usize, floor: &mut [usize; 2]) {
        let mut ready = self.running_members(&self.node_names.keys().copied().collect());
        ready.retain(|id| self.applied(*id).unwrap() + CAUGHT_UP_ENTRIES >= self.commit);
        let (available, voters) = (self.tolerated(&ready), self.voters().len());
        let step = plan(&self.observe(), self.bootstrap_configuration.as_ref());
        let Step::Act { action, .. } = step.clone() else { return };
        self.carry_out(step, false);
        let keeps = |after: [usize; 2], before: [usize; 2]| after[0] >= before[0] && after[1] >= before[1];
        match action {
            Action::Remove { member, .. } if self.host_of(member).is_none() => return *floor = self.placed(),
            Action::AddLearner { .. } if self.voters().iter().all(|id| ready.contains(id)) => {
                assert!(voters <= size, "a copy starts before the removal: {self:#?}");
            }
            _ => assert!(self.voters().len() >= voters.min(size), "{action:?} shrinks {self:#?}"),
        }
        if self.level >= FeatureLevel::OLDEST_SERVED && voters == size {
            assert!(
                self.voters().len() == size && keeps(self.tolerated(&ready), available),
                "{action:?}: {self:#?}"
            );
        }
        if self.voters().len() == size {
            assert!(keeps(self.placed(), *floor), "{action:?}: {self:#?}");
            *floor = self.placed();
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: by_effort(30, 1_000), ..ProptestConfig::default() })]
    #[test]
    fn no_step_of_a_move_lowers_the_tolerated_zones_or_hosts(
        size in prop_oneof![Just(3_usize), Just(5)],
        level in 4..=5_u32,
        zone in 0..ZONES,
        events in prop::collection::vec(event(), 0..80),
    ) {
        let mut model = Model::new(size, level);
        model.restore();
        let mut floor = model.placed();
        prop_assert_eq!(floor, [1, size / 2]);
        model.apply(&Event::Move(zone));
        for event in &events {
            match event {
                Event::Scale(_) | Event::Fill(_) | Event::Observe(_) | Event::Plan { .. } => {
                    (0..model.hosts.len()).for_each(|host| model.apply(&Event::CatchUp(host)));
                }
                event => model.apply(event),
            }
            model.step_and_check(size, &mut floor);
        }
        model.restore();
        prop_assert_eq!(model.placed(), [1, size / 2]);
    }
}
