//! Quotas come and go during changes of the spec. When a quota is gone, so are its effects.

use synod_api::conditions::reasons;
use synod_api::v1alpha1::PartitionGroupStatus;

use super::world::MISTYPED;
use super::{Run, seeds};

impl Run {
    /// Lets the operator and Kubernetes work for a while.
    pub(super) fn pass(&mut self, seconds: i64) -> Result<PartitionGroupStatus, String> {
        let end = self.world.now + seconds;
        loop {
            let status = self.turn()?;
            if self.world.now + 10 > end {
                return Ok(status);
            }
            self.world.now += 5;
        }
    }

    fn limit_pods(&mut self) -> Result<(), String> {
        for _ in 0..2 {
            self.world.quota = 3 + self.below(3);
            self.trace.push(format!("a quota of {} pods", self.world.quota));
            match self.below(5) {
                0 => self.set_sets(Some(2)),
                1 => self.world.set_class("b"),
                2 => self.world.set_class(MISTYPED),
                _ => self.world.edit().replicas = 5,
            }
            let seconds = [30, 240, 700][self.below(3)];
            self.pass(seconds)?;
            if self.below(2) == 0 {
                self.world.edit().replicas = 3;
            }
        }
        self.world.quota = usize::MAX;
        self.trace.push("the quota is gone".to_owned());
        let status = self.pass(60)?;
        if status.conditions.iter().any(|it| it.message.contains("quota")) {
            return Err("quota: the status names it a minute after its end".to_owned());
        }
        self.world.edit().replicas = 3;
        self.world.set_class("b");
        self.follow_advice().map(drop)
    }
}

#[test]
fn effects_of_a_quota_end_within_a_minute() {
    for seed in 0..seeds() / 3 {
        let mut run = Run::in_zones(seed);
        run.limit_pods().unwrap_or_else(|violation| panic!("{}", run.describe(&violation)));
    }
}

#[test]
fn bug_budget_opens_after_a_scale_up_that_a_quota_has_denied() {
    let mut run = Run::in_zones(0);
    run.world.quota = 3;
    run.world.edit().replicas = 5;
    run.pass(60).unwrap();
    // Any change of a pod.
    run.world.sets[0].slots[0].pod.as_mut().unwrap().uid += 1;
    run.pass(30).unwrap();
    run.world.edit().replicas = 3;
    run.expect_advice(&[]);
}

#[test]
fn bug_volumes_stay_if_a_quota_denies_the_spare_pods_of_a_class_that_does_not_exist() {
    let mut run = Run::in_zones(0);
    run.world.quota = 3;
    run.world.set_class(MISTYPED);
    assert_eq!(run.until_stalled(), (reasons::UNKNOWN_STORAGE_CLASS.to_owned(), 4));
    run.world.now += 3_600;
    assert_eq!(run.pass(100).unwrap().ready_members, 6);
}
