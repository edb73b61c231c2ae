//! Tests of what all probabilistic types have in common.

use bytes::Bytes;
use synod_proto::primitive::v1::command::Operation;
use synod_proto::primitive::v1::event::Event;
use synod_proto::primitive::v1::options::OfType;
use synod_proto::primitive::v1::{
    Create, CreateResponse, Delete, DeleteResponse, ExpireRequest, ExpireResponse, Options,
};
use synod_proto::{bloom, count_min, hyperloglog, t_digest, top_k};
use synod_types::{ErrorCode, PrimitiveId, PrimitiveKind};

use super::Numbers;
use crate::testing::{Machine, described};

const TYPES: [PrimitiveKind; 5] = [
    PrimitiveKind::Bloom,
    PrimitiveKind::HyperLogLog,
    PrimitiveKind::CountMin,
    PrimitiveKind::TopK,
    PrimitiveKind::TDigest,
];

/// The items with these numbers.
pub(crate) fn items(numbers: impl IntoIterator<Item = u64>) -> Vec<Bytes> {
    numbers.into_iter().map(|number| Bytes::copy_from_slice(&number.to_le_bytes())).collect()
}

/// A command that adds some items out of many.
fn add(kind: PrimitiveKind, random: &mut Numbers) -> Operation {
    let numbers: Vec<_> = (0..500).map(|_| random.below(100) * random.below(1_000)).collect();
    let items = items(numbers.iter().copied());
    let primitive = None;
    match kind {
        PrimitiveKind::Bloom => Operation::BloomAdd(bloom::v1::AddRequest { primitive, items }),
        PrimitiveKind::HyperLogLog => {
            Operation::HyperloglogAdd(hyperloglog::v1::AddRequest { primitive, items })
        }
        PrimitiveKind::CountMin => {
            let increment = |item| count_min::v1::Increment { item, count: Some(3) };
            let increments = items.into_iter().map(increment).collect();
            Operation::CountMinIncrement(count_min::v1::IncrementRequest { primitive, increments })
        }
        PrimitiveKind::TopK => {
            Operation::TopKAdd(top_k::v1::AddRequest { primitive, items, counts: Vec::new() })
        }
        _ => {
            let values = numbers.into_iter().map(|number| number as f64 / 7.0).collect();
            Operation::TDigestAdd(t_digest::v1::AddRequest { primitive, values, counts: Vec::new() })
        }
    }
}

fn is_deletion(event: &Event) -> bool {
    match event {
        Event::Bloom(event) => event.deleted,
        Event::Hyperloglog(event) => event.deleted,
        Event::CountMin(event) => event.deleted,
        Event::TopK(event) => event.deleted,
        Event::TDigest(event) => event.deleted,
        other => panic!("{other:?}"),
    }
}

#[test]
fn replicas_agree_on_large_sketches_even_after_a_snapshot_restore() {
    for kind in TYPES {
        let mut one = Machine::new();
        let primitive = one.create(kind, "s");
        let mut random = Numbers::seeded(1);
        for _ in 0..40 {
            one.apply::<()>(primitive, add(kind, &mut random)).unwrap();
        }
        let mut other = one.restored();
        assert_eq!(one.hash(), other.hash());
        for _ in 0..40 {
            let command = add(kind, &mut random);
            one.apply::<()>(primitive, command.clone()).unwrap();
            other.apply::<()>(primitive, command).unwrap();
        }
        assert_eq!(one.hash(), other.hash(), "{kind}");
    }
}

#[test]
fn sketch_is_created_on_first_use_and_deleted_completely() {
    for kind in TYPES {
        let mut machine = Machine::new();
        let primitive = machine.create_on_first_use(kind, "s");
        for _ in 0..40 {
            machine.apply::<()>(primitive, add(kind, &mut Numbers::seeded(1))).unwrap();
        }
        assert!(!machine.take_events().iter().any(is_deletion));
        let deleted = machine.apply(primitive, Operation::Delete(Delete {}));
        assert_eq!(deleted, Ok(DeleteResponse { deleted: true }));
        assert!(matches!(&*machine.take_events(), [event] if is_deletion(event)), "{kind}");
        machine.advance_ms(0);
        assert!(machine.is_empty(), "{kind}");
    }
}

#[test]
fn too_many_items_are_rejected() {
    let mut machine = Machine::new();
    let primitive = machine.create(PrimitiveKind::Bloom, "s");
    let request = |count| bloom::v1::AddRequest { primitive: None, items: items(0..count) };
    machine.apply::<()>(primitive, Operation::BloomAdd(request(1_000))).unwrap();
    let rejected = machine.apply::<()>(primitive, Operation::BloomAdd(request(1_001)));
    assert_eq!(rejected, Err(ErrorCode::Invalid));
}

fn configure(machine: &mut Machine, kind: PrimitiveKind, options: OfType) -> Result<PrimitiveId, ErrorCode> {
    let (primitive, create) = described(kind, "s");
    let create = Create { options: Some(Options { of_type: Some(options) }), ..create };
    machine.apply::<CreateResponse>(primitive, Operation::Create(create)).map(|_| primitive)
}

/// Options that differ from the defaults.
fn options(kind: PrimitiveKind) -> Option<OfType> {
    Some(match kind {
        PrimitiveKind::Bloom => OfType::Bloom(bloom::v1::Options { capacity: 5, ..Default::default() }),
        PrimitiveKind::CountMin => {
            OfType::CountMin(count_min::v1::Options { width: 5, ..Default::default() })
        }
        PrimitiveKind::TopK => OfType::TopK(top_k::v1::Options { k: 5, ..Default::default() }),
        PrimitiveKind::TDigest => OfType::TDigest(t_digest::v1::Options { compression: 50 }),
        PrimitiveKind::HyperLogLog => OfType::Hyperloglog(hyperloglog::v1::Options { precision: 16 }),
        _ => return None,
    })
}

fn defaults(kind: PrimitiveKind) -> OfType {
    match kind {
        PrimitiveKind::Bloom => OfType::Bloom(Default::default()),
        PrimitiveKind::CountMin => OfType::CountMin(Default::default()),
        PrimitiveKind::TopK => OfType::TopK(Default::default()),
        PrimitiveKind::HyperLogLog => OfType::Hyperloglog(Default::default()),
        _ => OfType::TDigest(Default::default()),
    }
}

#[test]
fn options_are_fixed_once_there_is_data() {
    for (kind, changed) in TYPES.into_iter().filter_map(|kind| Some((kind, options(kind)?))) {
        let mut machine = Machine::new();
        configure(&mut machine, kind, defaults(kind)).unwrap();
        let primitive = configure(&mut machine, kind, changed.clone()).unwrap();
        machine.apply::<()>(primitive, add(kind, &mut Numbers::seeded(1))).unwrap();
        assert_eq!(configure(&mut machine, kind, defaults(kind)), Err(ErrorCode::Invalid), "{kind}");
        assert!(machine.last_error().starts_with("the options cannot change"), "{}", machine.last_error());
        assert_eq!(configure(&mut machine, kind, changed), Ok(primitive));
    }
}

fn expire(machine: &mut Machine, kind: PrimitiveKind, primitive: PrimitiveId, ttl_ms: Option<u64>) {
    let request = ExpireRequest { primitive: None, ttl_ms };
    let command = match kind {
        PrimitiveKind::Bloom => Operation::BloomExpire(request),
        PrimitiveKind::HyperLogLog => Operation::HyperloglogExpire(request),
        PrimitiveKind::CountMin => Operation::CountMinExpire(request),
        PrimitiveKind::TopK => Operation::TopKExpire(request),
        _ => Operation::TDigestExpire(request),
    };
    let _: ExpireResponse = machine.apply(primitive, command).unwrap();
}

#[test]
fn data_expires_once_and_the_options_stay() {
    for kind in TYPES {
        let mut machine = Machine::new();
        let primitive = match options(kind) {
            Some(options) => configure(&mut machine, kind, options).unwrap(),
            None => machine.create(kind, "s"),
        };
        let empty = machine.hash();
        let add = |machine: &mut Machine| {
            machine.apply::<()>(primitive, add(kind, &mut Numbers::seeded(1))).unwrap();
        };
        expire(&mut machine, kind, primitive, Some(100));
        add(&mut machine);
        expire(&mut machine, kind, primitive, Some(500));
        assert_eq!(machine.advance_ms(499), 0, "{kind}: the last TTL counts");
        machine.take_events();
        machine.advance_ms(1);
        assert!(matches!(&*machine.take_events(), [event] if is_deletion(event)), "{kind}");
        machine.advance_ms(0);
        assert_eq!(machine.hash(), empty, "{kind}");

        add(&mut machine);
        expire(&mut machine, kind, primitive, Some(100));
        expire(&mut machine, kind, primitive, None);
        assert_eq!(machine.advance_ms(1_000), 0, "{kind}");
        expire(&mut machine, kind, primitive, Some(0));
        machine.advance_ms(0);
        assert_eq!(machine.hash(), empty, "{kind}: removed at once");
    }
}

#[test]
fn unused_sketch_with_a_ttl_disappears() {
    for kind in TYPES {
        let mut machine = Machine::new();
        let primitive = machine.create_on_first_use(kind, "s");
        expire(&mut machine, kind, primitive, Some(100));
        assert!(!machine.is_empty());
        assert_eq!(machine.advance_ms(100), 1);
        assert!(machine.is_empty(), "{kind}");
    }
}

#[test]
fn options_out_of_bounds_are_rejected() {
    let mut machine = Machine::new();
    let capacity = bloom::v1::Options { capacity: 10_000_001, errors_per_million: 0 };
    let errors = bloom::v1::Options { capacity: 0, errors_per_million: 250_001 };
    let cells = count_min::v1::Options { width: 100_000, depth: 3 };
    let k = top_k::v1::Options { k: 1_001, ..Default::default() };
    let decay = top_k::v1::Options { decay_percent: 96, ..Default::default() };
    for (kind, options) in [
        (PrimitiveKind::Bloom, OfType::Bloom(capacity)),
        (PrimitiveKind::Bloom, OfType::Bloom(errors)),
        (PrimitiveKind::CountMin, OfType::CountMin(cells)),
        (PrimitiveKind::TopK, OfType::TopK(k)),
        (PrimitiveKind::TopK, OfType::TopK(decay)),
        (PrimitiveKind::TDigest, OfType::TDigest(t_digest::v1::Options { compression: 501 })),
    ] {
        assert_eq!(configure(&mut machine, kind, options), Err(ErrorCode::Invalid), "{kind}");
    }
    assert!(machine.is_empty());
}
