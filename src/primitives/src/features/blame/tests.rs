//! A seeded search: workers with a concurrency and a prefetch crash on some jobs, and exactly these must die.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use synod_effort::by_effort;
use synod_proto::primitive::v1::DeliveryCounts;
use synod_proto::primitive::v1::command::Operation;
use synod_proto::primitive::v1::event::Event;
use synod_proto::primitive::v1::options::OfType;
use synod_proto::primitive::v1::query::Operation as Query;
use synod_proto::queue::v1 as queue;
use synod_proto::samples::SeededRandom;
use synod_proto::stream::v1 as stream;
use synod_types::{FeatureLevel, PrimitiveId, PrimitiveKind};

use crate::testing::Machine;

const KINDS: [PrimitiveKind; 2] = [PrimitiveKind::Queue, PrimitiveKind::Stream];
const TICK_MS: u64 = 50;
const TIMEOUT_TICKS: u64 = 6;
const TIMEOUT_MS: u64 = TIMEOUT_TICKS * TICK_MS;

#[derive(Clone, Debug)]
struct Job {
    number: u64,
    receipt: Bytes,
}

/// A queue, or a stream with one consumer.
struct Source {
    machine: Machine,
    id: PrimitiveId,
    is_queue: bool,
    pushed: u64,
    requests: u64,
}

fn number(bytes: &[u8]) -> u64 {
    u64::from_be_bytes(bytes.try_into().unwrap())
}

fn of_queue(messages: Vec<queue::Message>) -> Vec<Job> {
    let job = |it: queue::Message| Job {
        number: number(&it.value),
        receipt: it.receipt.to_be_bytes().to_vec().into(),
    };
    messages.into_iter().map(job).collect()
}

fn of_stream(deliveries: Vec<stream::Delivery>) -> Vec<Job> {
    let job =
        |it: stream::Delivery| Job { number: number(&it.message.unwrap().payload), receipt: it.receipt };
    deliveries.into_iter().map(job).collect()
}

fn numbers(jobs: &[Job]) -> Vec<u64> {
    jobs.iter().map(|job| job.number).collect()
}

impl Source {
    fn new(kind: PrimitiveKind, level: FeatureLevel, max_deliveries: u32) -> Self {
        let (mut machine, is_queue) = (Machine::new(), kind == PrimitiveKind::Queue);
        machine.level = level;
        let id = if is_queue {
            machine.configure("q", OfType::Queue(queue::Options { max_deliveries, ..Default::default() }))
        } else {
            let id = machine.create(kind, "s");
            let options = stream::ConsumerOptions {
                max_deliveries,
                acknowledgment_wait_ms: TIMEOUT_MS,
                ..Default::default()
            };
            let create =
                stream::CreateConsumerRequest { primitive: None, name: "c".into(), options: Some(options) };
            machine.apply::<()>(id, Operation::StreamCreateConsumer(create)).unwrap();
            id
        };
        Self { machine, id, is_queue, pushed: 0, requests: 0 }
    }

    fn run<R: prost::Message + Default>(&mut self, operation: Operation) -> R {
        self.machine.apply(self.id, operation).unwrap()
    }

    /// Adds jobs, which are numbered from 0.
    fn push(&mut self, count: u64) {
        for _ in 0..count {
            let payload = Bytes::from(self.pushed.to_be_bytes().to_vec());
            self.pushed += 1;
            self.run::<()>(if self.is_queue {
                Operation::QueuePush(queue::PushRequest { values: vec![payload], ..Default::default() })
            } else {
                let messages =
                    vec![stream::NewMessage { subject: "a".into(), payload, ..Default::default() }];
                Operation::StreamPublish(stream::PublishRequest { messages, ..Default::default() })
            });
        }
    }

    /// Returns the jobs, or the ID of the request if it waits.
    fn request(&mut self, worker: &str, count: u64, max_wait_ms: Option<u64>) -> Result<Vec<Job>, String> {
        self.requests += 1;
        let (id, worker) = (self.requests.to_string(), worker.to_owned());
        let request_id = id.clone();
        if self.is_queue {
            let visibility_ms = TIMEOUT_MS;
            let request = queue::ReceiveRequest {
                request_id,
                count,
                visibility_ms,
                max_wait_ms,
                worker,
                ..Default::default()
            };
            let response: queue::ReceiveResponse = self.run(Operation::QueueReceive(request));
            if response.waiting { Err(id) } else { Ok(of_queue(response.messages)) }
        } else {
            let request = stream::FetchRequest {
                primitive: None,
                request_id,
                consumer: "c".into(),
                count,
                max_wait_ms,
                worker,
            };
            let response: stream::FetchResponse = self.run(Operation::StreamFetch(request));
            if response.waiting { Err(id) } else { Ok(of_stream(response.deliveries)) }
        }
    }

    fn take(&mut self, worker: &str, count: u64) -> Vec<Job> {
        self.request(worker, count, None).unwrap_or_else(|request_id| {
            self.withdraw(request_id);
            Vec::new()
        })
    }

    fn withdraw(&mut self, request_id: String) {
        self.run::<()>(if self.is_queue {
            Operation::QueueWithdraw(queue::WithdrawRequest { request_id, ..Default::default() })
        } else {
            Operation::StreamWithdraw(stream::WithdrawRequest { request_id, ..Default::default() })
        });
    }

    fn acknowledge(&mut self, job: &Job) {
        self.run::<()>(if self.is_queue {
            Operation::QueueAcknowledge(queue::AcknowledgeRequest {
                primitive: None,
                receipts: vec![number(&job.receipt)],
            })
        } else {
            let (consumer, receipts) = ("c".into(), vec![job.receipt.clone()]);
            Operation::StreamAcknowledge(stream::AcknowledgeRequest {
                consumer,
                receipts,
                ..Default::default()
            })
        });
    }

    fn reject(&mut self, job: &Job, excused: bool, delay_ms: Option<u64>) {
        self.run::<()>(if self.is_queue {
            let receipts = vec![number(&job.receipt)];
            Operation::QueueReject(queue::RejectRequest { receipts, excused, delay_ms, ..Default::default() })
        } else {
            let (consumer, receipts) = ("c".into(), vec![job.receipt.clone()]);
            Operation::StreamReject(stream::RejectRequest {
                consumer,
                receipts,
                excused,
                delay_ms,
                ..Default::default()
            })
        });
    }

    fn extend(&mut self, job: &mut Job) {
        if self.is_queue {
            let request = queue::ExtendRequest {
                primitive: None,
                receipt: number(&job.receipt),
                visibility_ms: TIMEOUT_MS,
            };
            self.run::<()>(Operation::QueueExtend(request));
        } else {
            let request = stream::ExtendRequest {
                primitive: None,
                consumer: "c".into(),
                receipts: vec![job.receipt.clone()],
            };
            job.receipt =
                self.run::<stream::ExtendResponse>(Operation::StreamExtend(request)).receipts.remove(0);
        }
    }

    /// The jobs that waiting requests have got since the last call.
    fn deliveries(&mut self) -> Vec<(String, Vec<Job>)> {
        let delivery = |event| match event {
            Event::Queue(queue::Event { event: Some(queue::event::Event::Delivered(it)) }) => {
                Some((it.request_id, of_queue(it.messages)))
            }
            Event::Stream(stream::Event { event: Some(stream::event::Event::Delivered(it)) }) => {
                Some((it.request_id, of_stream(it.deliveries)))
            }
            _ => None,
        };
        self.machine.take_events().into_iter().filter_map(delivery).collect()
    }

    fn dead(&mut self) -> BTreeSet<u64> {
        let jobs = if self.is_queue {
            let list = Query::QueueList(queue::ListRequest { dead: true, ..Default::default() });
            of_queue(self.machine.query::<queue::ListResponse>(self.id, list).unwrap().messages)
        } else {
            let list = Query::StreamListFailed(stream::ListFailedRequest {
                consumer: "c".into(),
                ..Default::default()
            });
            of_stream(self.machine.query::<stream::ListFailedResponse>(self.id, list).unwrap().messages)
        };
        numbers(&jobs).into_iter().collect()
    }

    fn outcomes(&mut self) -> DeliveryCounts {
        let outcomes = if self.is_queue {
            self.machine
                .query::<queue::LenResponse>(self.id, Query::QueueLen(Default::default()))
                .unwrap()
                .outcomes
        } else {
            let list = Query::StreamListConsumers(Default::default());
            self.machine.query::<stream::ListConsumersResponse>(self.id, list).unwrap().consumers[0].outcomes
        };
        outcomes.unwrap_or_default()
    }

    /// A worker takes jobs and crashes.
    fn crash(&mut self, worker: &str, count: u64) -> Vec<u64> {
        let jobs = self.take(worker, count);
        self.machine.advance_ms(TIMEOUT_MS);
        numbers(&jobs)
    }
}

#[derive(Default)]
struct Worker {
    restarts: u64,
    down_until: u64,
    request: Option<String>,
    /// The first ones run. Each has the ticks that it has run.
    held: Vec<(Job, u64)>,
}

#[derive(Clone, Copy, Debug)]
enum Naming {
    ByProcess,
    /// As in a container, where the process ID stays the same.
    ByHost,
    None,
}

#[derive(Debug)]
struct Plan {
    kind: PrimitiveKind,
    max_deliveries: u32,
    workers: usize,
    concurrency: usize,
    prefetch: usize,
    naming: Naming,
    jobs: u64,
    bad: BTreeSet<u64>,
    /// The longest job, in ticks.
    longest: u64,
    /// Whether jobs arrive faster than they finish, until the bad ones are dead.
    is_saturated: bool,
}

impl Plan {
    fn new(kind: PrimitiveKind, random: &mut SeededRandom) -> Self {
        let (jobs, spread) = (20 + random.below(20), random.pick(&[4, 20]).unwrap());
        Self {
            kind,
            max_deliveries: random.below(6) as u32,
            workers: 1 + random.below(3) as usize,
            concurrency: 1 + random.below(6) as usize,
            prefetch: random.below(8) as usize,
            naming: random.pick(&[Naming::ByProcess, Naming::ByHost, Naming::None]).unwrap(),
            jobs,
            bad: (0..=random.below(4)).map(|_| random.below(spread)).collect(),
            longest: random.pick(&[1, 3, 2 * TIMEOUT_TICKS]).unwrap(),
            is_saturated: random.one_in(4),
        }
    }
}

struct Run<'a> {
    plan: &'a Plan,
    source: Source,
    workers: Vec<Worker>,
    random: SeededRandom,
    done: BTreeSet<u64>,
    crashes: BTreeMap<u64, u32>,
}

impl Run<'_> {
    /// Returns the dead letters after all jobs have ended. Without a maximum of deliveries, returns the jobs that are left.
    fn finish(plan: &Plan, level: FeatureLevel, seed: u64) -> BTreeSet<u64> {
        let mut run = Run {
            plan,
            source: Source::new(plan.kind, level, plan.max_deliveries),
            workers: (0..plan.workers).map(|_| Worker::default()).collect(),
            random: SeededRandom::new(seed),
            done: BTreeSet::new(),
            crashes: BTreeMap::new(),
        };
        run.source.push(plan.jobs);
        for tick in 0..20_000 {
            (0..plan.workers).for_each(|worker| run.step(worker, tick));
            if run.random.one_in(200) {
                run.source.machine.change_leader_after_ms(TICK_MS);
            } else {
                run.source.machine.advance_ms(TICK_MS);
            }
            let dead = run.source.dead();
            let left = run.source.pushed - (run.done.len() + dead.len()) as u64;
            if plan.max_deliveries == 0 {
                if left == plan.bad.len() as u64 {
                    return (0..plan.jobs).filter(|job| !run.done.contains(job)).collect();
                }
            } else if plan.is_saturated && !plan.bad.is_subset(&dead) {
                run.source.push(50_u64.saturating_sub(left));
            } else if left == 0 {
                assert!(run.crashes.values().all(|crashes| *crashes <= plan.max_deliveries + 2), "{plan:?}");
                let DeliveryCounts { succeeded, dead: died, .. } = run.source.outcomes();
                let expected = (run.done.len() as u64, dead.len() as u64);
                assert!(level < FeatureLevel::LATEST || (succeeded, died) == expected, "{plan:?}");
                return dead;
            }
        }
        panic!("seed {seed}: the jobs do not end: {plan:?}, crashes {:?}", run.crashes);
    }

    fn hand_out(&mut self) {
        for (request, jobs) in self.source.deliveries() {
            let worker = self.workers.iter_mut().find(|it| it.request.as_ref() == Some(&request)).unwrap();
            worker.request = None;
            worker.held.extend(jobs.into_iter().map(|job| (job, 0)));
        }
    }

    fn step(&mut self, at: usize, tick: u64) {
        self.hand_out();
        let Self { plan, source, workers, random, done, crashes } = self;
        let worker = &mut workers[at];
        if tick < worker.down_until {
            return;
        }
        worker.held.iter_mut().take(plan.concurrency).for_each(|(_, ticks)| *ticks += 1);
        let has_ended = |(job, ticks): &(Job, u64)| *ticks > job.number * 7 % plan.longest;
        if let Some((job, _)) = worker.held.iter().find(|it| has_ended(it) && plan.bad.contains(&it.0.number))
        {
            *crashes.entry(job.number).or_default() += 1;
            // The node withdraws the request of a client that is gone.
            worker.request.take().into_iter().for_each(|request| source.withdraw(request));
            let down_until = tick + 1 + random.below(2 * TIMEOUT_TICKS);
            *worker = Worker { restarts: worker.restarts + 1, down_until, ..Worker::default() };
            return;
        }
        for (job, _) in worker.held.extract_if(.., |it| has_ended(it)) {
            assert!(done.insert(job.number), "{job:?} has succeeded twice: {plan:?}");
            source.acknowledge(&job);
        }
        worker
            .held
            .iter_mut()
            .filter(|(job, _)| (tick + job.number).is_multiple_of(3))
            .for_each(|(job, _)| source.extend(job));
        let free = plan.concurrency + plan.prefetch - worker.held.len();
        if worker.request.is_none() && free > 0 {
            let name = match plan.naming {
                Naming::ByProcess => format!("{at}:{}", worker.restarts),
                Naming::ByHost => format!("{at}:1"),
                Naming::None => String::new(),
            };
            match source.request(&name, free as u64, Some(3_600_000)) {
                Ok(jobs) => worker.held.extend(jobs.into_iter().map(|job| (job, 0))),
                Err(request) => worker.request = Some(request),
            }
        }
    }
}

#[test]
fn only_the_jobs_that_crash_their_workers_die_within_a_bound() {
    let mut harmed_before = 0;
    for (seed, kind) in (0..by_effort(20, 3_000)).flat_map(|seed| KINDS.map(|kind| (seed, kind))) {
        let plan = Plan::new(kind, &mut SeededRandom::new(seed));
        let dead = Run::finish(&plan, FeatureLevel::LATEST, seed);
        // No job runs alone on workers without a name, so a healthy one can die with a bad one.
        let can_harm = matches!(plan.naming, Naming::None) && plan.max_deliveries > 0;
        assert!(
            dead == plan.bad || (can_harm && dead.is_superset(&plan.bad)),
            "seed {seed}: {dead:?}, {plan:?}"
        );
        harmed_before += u64::from(
            seed < 5 && plan.max_deliveries > 0 && Run::finish(&plan, FeatureLevel(4), seed) != plan.bad,
        );
    }
    assert!(harmed_before > 0, "the search does not find the fault of feature level 4");
}

#[test]
fn bug_of_1000_jobs_only_the_5_that_crash_die() {
    for kind in KINDS {
        let plan = Plan {
            kind,
            max_deliveries: 3,
            workers: 2,
            concurrency: 8,
            prefetch: 12,
            naming: Naming::ByProcess,
            jobs: 1_000,
            bad: [0, 1, 300, 700, 999].into(),
            longest: 2,
            is_saturated: false,
        };
        assert_eq!(Run::finish(&plan, FeatureLevel::LATEST, 0), plan.bad, "{kind}");
    }
}

#[test]
fn first_redelivery_is_as_before_and_suspects_then_let_others_pass() {
    for kind in KINDS {
        let mut source = Source::new(kind, FeatureLevel::LATEST, 3);
        source.push(5);
        assert_eq!([source.crash("a", 3), source.crash("b", 3)], [[0, 1, 2]; 2], "{kind}");
        assert_eq!(numbers(&source.take("c", 9)), [3, 4, 0], "{kind}");
        source.push(1);
        assert_eq!(numbers(&source.take("c", 9)), [5], "{kind}: one suspect for each worker");
        assert_eq!(numbers(&source.take("d", 9)), [1], "{kind}");
    }
}

#[test]
fn job_that_times_out_alone_keeps_its_place_and_dies_at_its_maximum() {
    for kind in KINDS {
        let mut source = Source::new(kind, FeatureLevel::LATEST, 3);
        source.push(2);
        assert_eq!([(); 3].map(|()| source.crash("a", 1)), [[0]; 3], "{kind}");
        assert_eq!(source.dead(), [0].into(), "{kind}");
        assert_eq!(
            source.outcomes(),
            DeliveryCounts { timed_out: 3, dead: 1, ..Default::default() },
            "{kind}"
        );
    }
}

#[test]
fn shared_timeout_leaves_a_job_all_of_its_failures() {
    for kind in KINDS {
        let mut source = Source::new(kind, FeatureLevel::LATEST, 2);
        source.push(2);
        source.crash("a", 2);
        for dead in [BTreeSet::new(), [0].into()] {
            let jobs = source.take("b", 2);
            source.reject(jobs.iter().find(|job| job.number == 0).unwrap(), false, None);
            assert_eq!(source.dead(), dead, "{kind}");
        }
        assert_eq!(source.outcomes().failed, 2, "{kind}");
    }
}

#[test]
fn bug_job_that_is_postponed_by_0_goes_behind_the_others() {
    for kind in KINDS {
        let mut source = Source::new(kind, FeatureLevel::LATEST, 1);
        source.push(2);
        let order = [Some(0), Some(0), None, Some(0), None].map(|delay_ms| {
            let job = source.take("a", 1).remove(0);
            source.reject(&job, true, delay_ms);
            job.number
        });
        assert_eq!((order, source.outcomes()), ([0, 1, 0, 0, 1], DeliveryCounts::default()), "{kind}");
    }
}

#[test]
fn bug_job_that_ran_at_a_backup_keeps_its_deliveries_after_a_restore() {
    for kind in KINDS {
        let mut source = Source::new(kind, FeatureLevel::LATEST, 1);
        source.push(1);
        source.take("old", 1);
        let environment = source.machine.environment();
        crate::release_all(&mut source.machine.store, environment).unwrap();
        source.machine.advance_ms(TIMEOUT_MS);
        assert_eq!(source.crash("new", 1), [0], "{kind}");
        assert_eq!(source.dead(), [0].into(), "{kind}");
    }
}

#[test]
fn bug_suspect_withholds_nothing_from_workers_without_a_name_or_without_a_maximum() {
    for kind in KINDS {
        for (worker, max_deliveries) in [("", 3), ("a", 0)] {
            let mut source = Source::new(kind, FeatureLevel::LATEST, max_deliveries);
            source.push(1);
            let mut others: Vec<Job> = Vec::new();
            // Job 0 always times out while the worker has another job.
            for round in 1..=4 {
                assert_eq!(numbers(&source.take(worker, 1)), [0], "{kind} {worker:?} {round}");
                others.iter().for_each(|job| source.acknowledge(job));
                source.machine.advance_ms(TIMEOUT_MS / 2);
                source.push(1);
                others = source.take(worker, 1);
                assert_eq!(numbers(&others), [round], "{kind} {worker:?}");
                source.machine.advance_ms(TIMEOUT_MS / 2);
            }
            assert_eq!(source.dead().contains(&0), max_deliveries > 0, "{kind} {worker:?}");
        }
    }
}

#[test]
fn bug_suspect_waits_for_a_bounded_part_of_the_backlog() {
    for kind in KINDS {
        let mut source = Source::new(kind, FeatureLevel::LATEST, 3);
        source.push(1_100);
        assert_eq!([source.crash("a", 2), source.crash("b", 2)], [[0, 1]; 2], "{kind}");
        let before = (0..1_100).position(|_| {
            let job = source.take("c", 1).remove(0);
            source.acknowledge(&job);
            job.number < 2
        });
        assert_eq!(before, Some(1_000), "{kind}");
    }
}

#[test]
fn bug_suspect_with_a_ttl_waits_for_no_backlog() {
    let mut source = Source::new(PrimitiveKind::Queue, FeatureLevel::LATEST, 3);
    let options = queue::Options { max_deliveries: 3, default_ttl_ms: 60_000, ..Default::default() };
    source.machine.configure("q", OfType::Queue(options));
    source.push(4);
    assert_eq!([source.crash("a", 2), source.crash("b", 2)], [[0, 1]; 2]);
    assert_eq!(numbers(&source.take("c", 9)), [0, 2, 3]);
}
