//! Tests over all types: what has ended takes no space, and leases end in time.

use synod_effort::by_effort;
use synod_proto::primitive::v1::command::Operation;
use synod_proto::primitive::v1::query::Operation as Query;
use synod_proto::primitive::v1::{Delete, ExpireRequest};
use synod_proto::samples::{SeededRandom, typical};
use synod_proto::{keyspace, lock, queue, stream};
use synod_storage::state::StateRead as _;
use synod_types::{FeatureLevel, PrimitiveId, PrimitiveKind, SessionId};

use crate::is_registered;
use crate::testing::Machine;

const HOUR_MS: u64 = 3_600_000;

/// The command that ends the data of typical writes, unless the end of their session or a timer does. Also the number of
/// records that stay until the primitive is deleted: two for its name, and one for the numbers that it has issued.
fn ending(kind: PrimitiveKind) -> (Option<Operation>, u64) {
    use PrimitiveKind::*;
    let ttl = ExpireRequest { primitive: None, ttl_ms: Some(100) };
    match kind {
        Lock | Semaphore | Election | Objects => (None, 0),
        Counter => (Some(Operation::CounterExpire(ttl)), 0),
        List => (Some(Operation::ListExpire(ttl)), 0),
        Bloom => (Some(Operation::BloomExpire(ttl)), 0),
        HyperLogLog => (Some(Operation::HyperloglogExpire(ttl)), 0),
        CountMin => (Some(Operation::CountMinExpire(ttl)), 0),
        TopK => (Some(Operation::TopKExpire(ttl)), 0),
        TDigest => (Some(Operation::TDigestExpire(ttl)), 0),
        Value => (Some(Operation::ValueDelete(Default::default())), 0),
        Queue => (Some(Operation::QueueClear(Default::default())), 0),
        Keyspace => (Some(Operation::Delete(Delete {})), 0),
        Map => (Some(Operation::MapClear(Default::default())), 2),
        Set => (Some(Operation::SetClear(Default::default())), 2),
        Hash => (Some(Operation::HashClear(Default::default())), 2),
        MultiMap => (Some(Operation::MultimapClear(Default::default())), 2),
        IndexedMap => (Some(Operation::IndexedMapClear(Default::default())), 3),
        Stream => (Some(Operation::StreamPurge(Default::default())), 3),
    }
}

#[test]
fn state_of_every_type_returns_to_its_baseline_with_new_names_keys_and_sessions() {
    for kind in PrimitiveKind::ALL {
        let (mut machine, mut random) = (Machine::new(), SeededRandom::new(kind.number().into()));
        let (end, kept) = ending(kind);
        for name in 0..by_effort(2, 20_u64) {
            let id = machine.create_on_first_use(kind, &format!("p{name}"));
            for _ in 0..2 {
                let first = machine.index.get() + 1;
                machine.session = SessionId(first);
                for number in first..=first + random.below(150) {
                    machine.apply::<()>(id, typical::commands(kind, number).0).unwrap();
                }
                if let Some(end) = &end {
                    machine.apply::<()>(id, end.clone()).unwrap();
                }
                machine.end_session(SessionId(first));
                machine = machine.restored();
                machine.advance_ms(2 * HOUR_MS);
                assert_eq!(machine.store.len(), kept, "{kind}");
            }
            machine.apply::<()>(id, Operation::Delete(Delete {})).unwrap();
            assert!(machine.is_empty(), "{kind}");
        }
    }
}

#[test]
fn counter_ends_only_with_its_ttl_and_only_if_its_first_use_has_created_it() {
    let expire = |ttl_ms| Operation::CounterExpire(ExpireRequest { primitive: None, ttl_ms: Some(ttl_ms) });
    for (level, is_declared, command, stays) in [
        (4, false, expire(0), false),
        (4, false, expire(100), false),
        (4, false, expire(101), true),
        (4, false, Operation::CounterSet(Default::default()), true),
        (4, true, expire(100), true),
        (3, false, expire(100), true),
    ] {
        let mut machine = Machine::new();
        machine.level = FeatureLevel(level);
        let id = machine.create_on_first_use(PrimitiveKind::Counter, "c");
        if is_declared {
            machine.create(PrimitiveKind::Counter, "c");
        }
        machine.apply::<()>(id, command.clone()).unwrap();
        machine.advance_ms(100);
        assert_eq!(is_registered(&machine.store, id), Ok(stays), "{level} {is_declared} {command:?}");
    }
}

/// A time that a client must renew.
struct Lease {
    name: &'static str,
    length_ms: u64,
    commands: Vec<Operation>,
    probe: fn(&mut Machine, PrimitiveId) -> bool,
}

impl Lease {
    fn start(&self, level: FeatureLevel) -> (Machine, PrimitiveId) {
        let mut machine = Machine::new();
        machine.level = level;
        let id = machine.create_on_first_use(self.commands[0].kind().unwrap(), "p");
        for command in &self.commands {
            // A lock delay begins with the end of a session.
            let has_delay = matches!(command, Operation::LockAcquire(acquire) if acquire.lock_delay_ms > 0);
            machine.session = SessionId(has_delay.into());
            machine.apply::<()>(id, command.clone()).unwrap();
        }
        machine.end_session(SessionId(1));
        (machine, id)
    }

    fn lasts(&self, machine: &Machine, id: PrimitiveId) -> bool {
        (self.probe)(&mut machine.copy(), id)
    }
}

fn exists(machine: &mut Machine, id: PrimitiveId) -> bool {
    is_registered(&machine.store, id).unwrap()
}

fn fetch(request_id: &str) -> Operation {
    let (request_id, consumer) = (request_id.to_owned(), "c".to_owned());
    Operation::StreamFetch(stream::v1::FetchRequest { request_id, consumer, count: 1, ..Default::default() })
}

fn leases() -> [Lease; 7] {
    let length_ms = 600_000;
    let write = |kind| typical::commands(kind, 0).0;
    let acquire = |lease_ms, lock_delay_ms| {
        Operation::LockAcquire(lock::v1::AcquireRequest {
            request_id: "r".into(),
            mode: lock::v1::Mode::Write.into(),
            lease_ms,
            lock_delay_ms,
            ..Default::default()
        })
    };
    let consume = |inactive_ms| {
        let options = Some(stream::v1::ConsumerOptions {
            acknowledgment_wait_ms: length_ms,
            inactive_ms,
            ..Default::default()
        });
        Operation::StreamCreateConsumer(stream::v1::CreateConsumerRequest {
            name: "c".into(),
            options,
            ..Default::default()
        })
    };
    let grant = keyspace::v1::GrantLeaseRequest { id: 1, ttl_ms: length_ms, ..Default::default() };
    let receive =
        queue::v1::ReceiveRequest { request_id: "r".into(), visibility_ms: length_ms, ..Default::default() };
    [
        Lease { name: "lock", length_ms, commands: vec![acquire(Some(length_ms), 0)], probe: exists },
        Lease { name: "lock delay", length_ms, commands: vec![acquire(None, length_ms)], probe: exists },
        Lease {
            name: "upload",
            length_ms: HOUR_MS,
            commands: vec![write(PrimitiveKind::Objects)],
            probe: exists,
        },
        Lease {
            name: "keyspace",
            length_ms,
            commands: vec![Operation::KeyspaceGrantLease(grant)],
            probe: |machine, id| {
                let get = keyspace::v1::GetLeaseRequest { id: 1, ..Default::default() };
                machine.query::<()>(id, Query::KeyspaceGetLease(get)).is_ok()
            },
        },
        Lease {
            name: "visibility",
            length_ms,
            commands: vec![write(PrimitiveKind::Queue), Operation::QueueReceive(receive)],
            probe: |machine, id| {
                let len = Query::QueueLen(Default::default());
                machine.query::<queue::v1::LenResponse>(id, len).unwrap().received == 1
            },
        },
        Lease {
            name: "acknowledgment wait",
            length_ms,
            commands: vec![write(PrimitiveKind::Stream), consume(None), fetch("first")],
            probe: |machine, id| {
                machine.apply::<stream::v1::FetchResponse>(id, fetch("next")).unwrap().deliveries.is_empty()
            },
        },
        Lease {
            name: "consumer",
            length_ms,
            commands: vec![consume(Some(length_ms))],
            probe: |machine, id| machine.apply::<()>(id, fetch("next")).is_ok(),
        },
    ]
}

/// The wall clocks are wrong, so no time passes for the holder while log time skips.
#[test]
fn every_lease_lasts_its_length_and_at_most_a_grace_longer_under_new_leaders_and_wrong_clocks() {
    for lease in leases() {
        for seed in 0..by_effort(8, 500_u64) {
            let (mut machine, id) = lease.start(FeatureLevel(3 + u32::from(seed.is_multiple_of(2))));
            machine.level = FeatureLevel::LATEST;
            let (mut random, mut left_ms) = (SeededRandom::new(seed), lease.length_ms - 1);
            while left_ms > 0 {
                match random.below(3) {
                    0 => machine.skip_ms(random.below(2 * lease.length_ms)),
                    _ => machine.change_leader_after_ms(0),
                };
                let step_ms = (lease.length_ms / 12 + random.below(lease.length_ms / 6)).min(left_ms);
                machine = machine.restored();
                machine.advance_ms(step_ms);
                left_ms -= step_ms;
                assert!(lease.lasts(&machine, id), "{}, seed {seed}: {left_ms} ms early", lease.name);
            }
            machine.advance_ms(5_000);
            assert!(!lease.lasts(&machine, id), "{}, seed {seed}", lease.name);
        }
    }
}

#[test]
fn lease_that_is_nearly_over_gets_a_grace_but_restarts_at_level_3_and_after_a_recovery() {
    for lease in leases() {
        for (level, is_recovered, left_ms) in
            [(4, false, 5_000), (3, false, lease.length_ms), (4, true, lease.length_ms)]
        {
            let (mut machine, id) = lease.start(FeatureLevel(level));
            machine.advance_ms(lease.length_ms - 2);
            if is_recovered {
                let environment = machine.environment();
                crate::engine::recovery::skip_numbers(&mut machine.store, environment, 1).unwrap();
            }
            machine.change_leader_after_ms(1);
            // An upgrade must not take back what the holder was told.
            machine.level = FeatureLevel::LATEST;
            machine.change_leader_after_ms(0);
            machine.advance_ms(left_ms - 1);
            assert!(lease.lasts(&machine, id), "{} {level} {is_recovered}", lease.name);
            machine.advance_ms(1);
            assert!(!lease.lasts(&machine, id), "{} {level} {is_recovered}", lease.name);
        }
    }
}
