//! A driver that was written against a release: it knows only the released inputs, effects and methods.

#![allow(deprecated)]

use std::sync::Arc;

use synod_proto::stream::v1 as stream;
use synod_protocol::Role;
use synod_storage::disk::{Disk as _, SimDisk};
use synod_storage::state::{ChunkDir, FileThresholds};

use super::payloads::{create_consumer, fetch, payload, payloads};
use super::*;
use crate::{Effect, Input, Replica};

struct Driver {
    replica: Replica,
    now: Monotonic,
    disk: SimDisk,
    stream: PrimitiveId,
}

impl Driver {
    /// The leader of a partition at level 3, with an empty stream.
    fn start() -> Self {
        let (disk, mut bootstrap) = (SimDisk::new(1), bootstrap_configuration(Limits::default()));
        bootstrap.configuration.feature_level = FeatureLevel(3);
        let dir = ChunkDir::new(Arc::new(disk.clone()), "/chunks".into(), FileThresholds::SMALLEST);
        let mut store = MemoryStore::with_chunks_in(dir);
        bootstrap.write(&mut store).unwrap();
        let machine = Machine::load(Box::new(store), History::default(), Features::default()).unwrap();
        let (now, start) =
            (Monotonic::from_nanos(1), Start { snapshot: bootstrap.metadata(), ..Start::default() });
        let raft = Box::new(Raft::new(now, MEMBER, raft::Options::default(), start).unwrap());
        let replica = Replica::new(now, MEMBER, Options::default(), raft, machine, bootstrap.metadata(), 0);
        let kind = PrimitiveKind::Stream;
        let mut driver = Self { replica, now, disk, stream: PrimitiveId::of("default", kind, "s") };
        driver.run(ms(5_000));
        assert_eq!(driver.replica.leadership().role, Role::Leader);
        let create =
            Create { application: "default".into(), kind: kind.number(), name: "s".into(), options: None };
        driver.propose(Operation::Create(create)).unwrap();
        driver
    }

    fn run(&mut self, duration: Duration) {
        let end = self.now + duration;
        while self.now < end {
            self.now = self.replica.deadline().max(self.now + ms(1));
            self.step(Input::Tick);
        }
    }

    /// Passes an input, completes all writes to the disk, and returns the other effects.
    fn step(&mut self, input: Input) -> Vec<Effect> {
        self.replica.handle(self.now, input);
        let (mut effects, mut others) = (self.replica.flush_writes(self.now), Vec::new());
        effects.extend(self.replica.flush(self.now));
        for effect in effects {
            others.extend(match effect {
                Effect::Persist(persist) => self.step(Input::Persisted(persist.token)),
                Effect::SaveSnapshot(job) => self.step(Input::SnapshotSaved(job.metadata, Ok(1))),
                other => vec![other],
            });
        }
        others
    }

    fn propose(&mut self, operation: Operation) -> Result<Bytes, ErrorCode> {
        let propose = Propose { command: command(self.stream, operation), ..Default::default() };
        let request = Request { tag: 7, body: Some(request::Body::Propose(propose)) };
        let reply = self.step(Input::Request(CLIENT, request)).into_iter().find_map(|effect| match effect {
            Effect::Reply { client: CLIENT, tag: 7, body, .. } => Some(body),
            _ => None,
        });
        match reply {
            Some(reply::Body::Result(result)) => Ok(result),
            Some(reply::Body::Error(error)) => Err(ErrorCode::from_number(error.code)),
            other => panic!("not a result: {other:?}"),
        }
    }

    fn publish(&mut self, number: u8) -> Result<Bytes, ErrorCode> {
        let message =
            stream::NewMessage { subject: "a".into(), payload: payload(number), ..Default::default() };
        self.propose(Operation::StreamPublish(stream::PublishRequest {
            messages: vec![message],
            ..Default::default()
        }))
    }
}

#[test]
fn fetch_returns_payloads_from_files() {
    let mut driver = Driver::start();
    driver.propose(create_consumer("c", Vec::new())).unwrap();
    for number in 0..8 {
        driver.publish(number).unwrap();
    }
    assert!(driver.disk.list("/chunks".as_ref()).unwrap().len() >= 2);
    assert_eq!(payloads(driver.propose(fetch("c")).unwrap()), [payload(0), payload(1)]);
}

#[test]
fn recorded_entries_stay_until_they_are_taken_or_recording_ends() {
    let mut driver = Driver::start();
    for number in 0..2 {
        driver.replica.record_entries(true);
        driver.publish(number).unwrap();
    }
    let recorded = driver.replica.take_recorded();
    assert_eq!((recorded.len(), recorded[1].state_hash), (2, driver.replica.status().state_hash));
    assert!(driver.replica.take_recorded().is_empty());
    driver.publish(2).unwrap();
    driver.replica.record_entries(false);
    driver.publish(3).unwrap();
    assert!(driver.replica.take_recorded().is_empty());
}

#[test]
fn free_space_decides_whether_a_write_is_accepted() {
    let mut driver = Driver::start();
    driver.replica.set_free_bytes(0);
    driver.run(ms(7_000));
    assert_eq!(driver.publish(0), Err(ErrorCode::ResourceExhausted));
    driver.replica.set_free_bytes(u64::MAX);
    driver.publish(0).unwrap();
}

#[test]
fn wall_clock_reaches_the_log() {
    let mut driver = Driver::start();
    let before = driver.replica.machine().query_environment().wall_ms();
    driver.replica.set_wall_clock(driver.now, before + 3_600_000);
    driver.publish(0).unwrap();
    assert!(driver.replica.machine().query_environment().wall_ms() >= before + 3_600_000);
}

#[test]
fn requested_snapshot_is_saved_and_answered() {
    let mut driver = Driver::start();
    let effects = driver.step(Input::Admin(5, Admin::Snapshot));
    assert!(effects.iter().any(|effect| matches!(effect, Effect::AdminReply(5, Ok(_)))));
    assert_eq!(driver.replica.status().snapshot, driver.replica.commit());
}
