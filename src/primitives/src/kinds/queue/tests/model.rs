//! A seeded search that compares the state and the deliveries of each message with a model.

use std::collections::{BTreeMap, BTreeSet};

use synod_effort::by_effort;
use synod_proto::primitive::v1::MessageState::{Dead, Delayed, Ready, Retrying, Running, Unspecified};
use synod_proto::samples::SeededRandom;

use super::*;

/// The length of all timeouts, delays and windows.
const STEP_MS: u64 = 100;
const MAX_DELIVERIES: u32 = 2;

#[derive(Default)]
struct Job {
    state: MessageState,
    deliveries: u32,
    excused: u32,
    receipt: u64,
    request: u64,
    is_extended: bool,
}

impl Job {
    fn fail(&mut self, next: MessageState) {
        self.state = if self.deliveries - self.excused >= MAX_DELIVERIES { Dead } else { next };
    }

    /// Does one of the things that a worker can do with a running job.
    fn work(&mut self, queue: &mut Queue, random: &mut SeededRandom) {
        let (receipt, later) =
            (self.receipt, RejectRequest { delay_ms: Some(STEP_MS), ..Default::default() });
        match random.below(6) {
            0 => {
                assert!(queue.acknowledge(receipt));
                self.state = Unspecified;
            }
            1 => {
                queue.settle(receipt, later);
                self.fail(Retrying);
            }
            2 => {
                queue.settle(receipt, RejectRequest { excused: true, ..later });
                (self.state, self.excused) = (Delayed, self.excused + 1);
            }
            3 => {
                queue.settle(receipt, RejectRequest { dead: true, ..Default::default() });
                self.state = Dead;
            }
            4 => {
                queue.run::<()>(Operation::QueueExtend(ExtendRequest {
                    primitive: None,
                    receipt,
                    visibility_ms: STEP_MS,
                }));
                self.is_extended = true;
            }
            _ => {
                let (request_id, unseen_after) = (format!("r{}", self.request), Some(receipt - 1));
                queue.run::<()>(Operation::QueueWithdraw(WithdrawRequest {
                    request_id,
                    unseen_after,
                    ..Default::default()
                }));
                if !self.is_extended {
                    (self.state, self.deliveries) = (Ready, self.deliveries - 1);
                }
            }
        }
    }
}

#[derive(Default)]
struct Model {
    jobs: BTreeMap<String, Job>,
    windows: BTreeSet<String>,
}

impl Model {
    fn push(&mut self, queue: &mut Queue, random: &mut SeededRandom) {
        let (id, state) = (
            random.pick(&["", "a", "b", "c"]).unwrap(),
            random.pick(&[Ready, Ready, Delayed, Dead]).unwrap(),
        );
        let request = PushRequest {
            front: random.one_in(3),
            priority: random.below(2) as u32,
            delay_ms: (state == Delayed).then_some(STEP_MS),
            dead: state == Dead,
            duplicate_window_ms: Some(STEP_MS),
            ..Default::default()
        };
        let pushed = queue.enqueue(id, request);
        assert_eq!(pushed.duplicate, self.jobs.contains_key(&pushed.id) || self.windows.contains(&pushed.id));
        if !pushed.duplicate {
            self.windows.insert(pushed.id.clone());
            self.jobs.insert(pushed.id, Job { state, ..Job::default() });
        }
    }

    fn step(&mut self, queue: &mut Queue, random: &mut SeededRandom) {
        let id = random.pick(&Vec::from_iter(self.jobs.keys().cloned())).unwrap_or_default();
        match (random.below(16), self.jobs.get_mut(&id)) {
            (0..3, _) | (_, None) => self.push(queue, random),
            (3, Some(job)) => {
                assert_eq!(queue.cancel(&id), std::mem::take(&mut job.state));
                self.windows.remove(&id);
            }
            (4 | 5, Some(job)) => {
                assert_eq!(queue.retry(&id), job.state);
                match job.state {
                    Dead => *job = Job { state: Ready, ..Job::default() },
                    Running => {}
                    _ => job.state = Ready,
                }
            }
            (6, _) => {
                queue.machine = queue.machine.restored();
                queue.machine.advance_ms(STEP_MS);
                self.windows.clear();
                self.jobs.values_mut().filter(|job| job.state != Dead).for_each(|job| job.fail(Ready));
            }
            (_, Some(job)) if job.state == Running => job.work(queue, random),
            _ => {
                // With a worker of its own, no message shares its timeout.
                let worker = queue.requests.to_string();
                for message in queue
                    .receive(ReceiveRequest { max_deliveries: MAX_DELIVERIES, worker, ..Default::default() })
                    .messages
                {
                    let job = self.jobs.get_mut(&message.record.unwrap().id).unwrap();
                    assert_eq!(job.state, Ready);
                    (job.state, job.deliveries, job.is_extended) = (Running, job.deliveries + 1, false);
                    (job.receipt, job.request) = (message.receipt, queue.requests);
                }
            }
        }
    }
}

#[test]
fn each_id_finds_its_message_and_only_failures_count() {
    for seed in 0..by_effort(4, 200_u64) {
        let (mut queue, mut model, mut random) = (Queue::new(), Model::default(), SeededRandom::new(seed));
        // With these, only some of the running messages have a locator.
        let mut others = Vec::new();
        for _ in 0..seed % 2 * 3 {
            queue.add(&["other"; 85]);
            let receive = ReceiveRequest {
                request_id: "other".into(),
                count: 85,
                visibility_ms: 3_600_000,
                ..Default::default()
            };
            others.extend(queue.run::<ReceiveResponse>(Operation::QueueReceive(receive)).messages);
        }
        for _ in 0..250 {
            model.step(&mut queue, &mut random);
            for (id, job) in &model.jobs {
                let found = queue.get(id).map(|it| (it.state(), it.deliveries, it.record.unwrap().excused));
                let expected = (job.state != Unspecified).then_some((job.state, job.deliveries, job.excused));
                assert_eq!(found, expected, "seed {seed}: {id}");
            }
            model.jobs.retain(|_, job| job.state != Unspecified);
        }
        assert!(others.iter().all(|message| queue.acknowledge(message.receipt)));
        assert!(model.jobs.iter().all(|(id, job)| queue.cancel(id) == job.state));
        queue.machine.advance_ms(STEP_MS);
        assert!(queue.machine.is_empty(), "seed {seed}");
    }
}
