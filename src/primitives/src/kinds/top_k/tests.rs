//! Tests of the list of the most frequent items.

use std::collections::BTreeSet;

use bytes::Bytes;
use synod_effort::by_effort;
use synod_proto::primitive::v1::command::Operation;
use synod_proto::primitive::v1::options::OfType;
use synod_proto::primitive::v1::query::Operation as Query;
use synod_proto::primitive::v1::{Create, Options};
use synod_proto::top_k::v1 as wire;
use synod_types::{ErrorCode, PrimitiveId, PrimitiveKind};

use crate::features::sketch::Numbers;
use crate::features::sketch::tests::items;
use crate::testing::{Machine, described};

struct TopK {
    machine: Machine,
    id: PrimitiveId,
}

impl TopK {
    fn new(k: u32) -> Self {
        let mut machine = Machine::new();
        let (id, create) = described(PrimitiveKind::TopK, "t");
        let of_type = Some(OfType::TopK(wire::Options { k, ..Default::default() }));
        machine
            .apply::<()>(id, Operation::Create(Create { options: Some(Options { of_type }), ..create }))
            .unwrap();
        Self { machine, id }
    }

    fn add(&mut self, items: Vec<Bytes>) -> Result<Vec<Bytes>, ErrorCode> {
        self.add_counted(items, Vec::new())
    }

    fn add_counted(&mut self, items: Vec<Bytes>, counts: Vec<u32>) -> Result<Vec<Bytes>, ErrorCode> {
        let add = Operation::TopKAdd(wire::AddRequest { primitive: None, items, counts });
        self.machine.apply::<wire::AddResponse>(self.id, add).map(|response| response.expelled)
    }

    fn list(&mut self) -> Vec<(Bytes, u32)> {
        let list = Query::TopKList(wire::ListRequest::default());
        let response: wire::ListResponse = self.machine.query(self.id, list).unwrap();
        response.items.into_iter().map(|counted| (counted.item, counted.count)).collect()
    }
}

/// Random numbers from 1 on, where n is about n^1.1 times as rare as 1.
fn zipf(count: usize) -> impl Iterator<Item = u64> {
    let mut sum = 0.0;
    let sums: Vec<f64> = (1..=50_000)
        .map(|number| {
            sum += f64::from(number).powf(-1.1);
            sum
        })
        .collect();
    let mut random = Numbers::seeded(7);
    (0..count).map(move |_| {
        let at = random.below(1 << 53) as f64 / (1_u64 << 53) as f64 * sum;
        sums.partition_point(|sum| *sum < at) as u64 + 1
    })
}

#[test]
fn list_has_the_most_frequent_items_of_a_skewed_stream() {
    for k in [10, 100].into_iter().take(by_effort(1, 2)) {
        let (mut top, mut left) = (TopK::new(k), BTreeSet::new());
        let stream: Vec<_> = zipf(by_effort(50_000, 150_000)).collect();
        for some in stream.chunks(1_000) {
            let listed: BTreeSet<_> = top.list().into_iter().map(|(item, _)| item).collect();
            left.extend(top.add(items(some.iter().copied())).unwrap());
            let now: BTreeSet<_> = top.list().into_iter().map(|(item, _)| item).collect();
            assert!(listed.difference(&now).all(|item| left.contains(item)), "expelled items are returned");
        }
        let list = top.list();
        assert_eq!(list.len(), usize::try_from(k).unwrap());
        let mut counts = std::collections::BTreeMap::new();
        stream.iter().for_each(|number| *counts.entry(*number).or_insert(0) += 1);
        let mut expected: Vec<_> = counts.into_iter().map(|(number, count)| (count, number)).collect();
        expected.sort_unstable_by(|one, other| other.cmp(one));
        expected.truncate(list.len());
        let expected: BTreeSet<_> =
            items(expected.into_iter().map(|(_, number)| number)).into_iter().collect();
        let found = list.iter().filter(|(item, _)| expected.contains(item)).count();
        assert!(found * 100 >= list.len() * 95, "{found} of {k}");
        assert!(list.is_sorted_by(|(one, more), (other, less)| (less, one) < (more, other)), "{list:?}");
    }
}

#[test]
fn item_with_a_higher_count_replaces_the_last_one() {
    let mut top = TopK::new(2);
    let (a, b, c) = (Bytes::from("a"), Bytes::from("b"), Bytes::from("c"));
    assert_eq!(top.add(vec![b.clone(), a.clone(), b.clone(), c.clone()]), Ok(vec![]));
    assert_eq!(top.list(), [(b.clone(), 2), (a.clone(), 1)]);
    assert_eq!(top.add(vec![c.clone()]), Ok(vec![a.clone()]));
    assert_eq!(top.list(), [(b.clone(), 2), (c.clone(), 2)]);
    let query = Query::TopKQuery(wire::QueryRequest { primitive: None, items: vec![a, c], unlisted: false });
    assert_eq!(top.machine.query(top.id, query), Ok(wire::QueryResponse { counts: vec![0, 2] }));
}

#[test]
fn items_are_added_with_counts() {
    let mut top = TopK::new(2);
    let items = || ["a", "b", "c"].map(Bytes::from).to_vec();
    assert_eq!(top.add_counted(items(), vec![40_000, 0, 7]), Ok(vec![]));
    assert_eq!(top.list(), [(Bytes::from("a"), 40_000), (Bytes::from("c"), 7)]);
    assert_eq!(top.add_counted(items(), vec![0, 8, 2]), Ok(vec![Bytes::from("c"), Bytes::from("b")]));
    for counts in [vec![1], vec![100_000, 1, 0]] {
        assert_eq!(top.add_counted(items(), counts), Err(ErrorCode::Invalid));
    }
}

#[test]
fn frequent_item_takes_the_cells_of_rare_ones() {
    let mut machine = Machine::new();
    let (id, create) = described(PrimitiveKind::TopK, "t");
    let of_type = Some(OfType::TopK(wire::Options { k: 2, width: 1, depth: 1, decay_percent: 90 }));
    let create = Create { options: Some(Options { of_type }), ..create };
    machine.apply::<()>(id, Operation::Create(create)).unwrap();
    let mut top = TopK { machine, id };
    top.add_counted(vec!["rare".into()], vec![10]).unwrap();
    top.add_counted(vec!["frequent".into()], vec![1_000]).unwrap();
    let (first, count) = top.list().remove(0);
    assert!(first == "frequent" && (900..1_000).contains(&count), "{count}");
}

#[test]
fn empty_and_long_items_are_rejected() {
    let mut top = TopK::new(1);
    assert_eq!(top.add(vec![Bytes::new()]), Err(ErrorCode::Invalid));
    assert_eq!(top.add(vec![vec![0; 1_025].into()]), Err(ErrorCode::Invalid));
    assert_eq!(top.add(vec![vec![0; 1_024].into()]), Ok(vec![]));
}
