//! Tests of the Bloom filter.

use synod_effort::by_effort;
use synod_proto::bloom::v1::{
    AddRequest, AddResponse, ContainsRequest, ContainsResponse, InfoRequest, InfoResponse, MergeRequest,
    Options, Page,
};
use synod_proto::primitive::v1::command::Operation;
use synod_proto::primitive::v1::options::OfType;
use synod_proto::primitive::v1::query::Operation as Query;
use synod_proto::primitive::v1::{Create, Options as AnyOptions};
use synod_storage::state::StateRead as _;
use synod_types::{ErrorCode, PrimitiveId, PrimitiveKind};

use crate::features::sketch::tests::items;
use crate::testing::{Machine, described};

struct Bloom {
    machine: Machine,
    id: PrimitiveId,
}

impl Bloom {
    fn new(capacity: u64, errors_per_million: u32) -> Self {
        let mut machine = Machine::new();
        let (id, create) = described(PrimitiveKind::Bloom, "b");
        let of_type = Some(OfType::Bloom(Options { capacity, errors_per_million }));
        let create = Create { options: Some(AnyOptions { of_type }), ..create };
        machine.apply::<()>(id, Operation::Create(create)).unwrap();
        Self { machine, id }
    }

    fn add(&mut self, numbers: impl IntoIterator<Item = u64>) -> Result<Vec<bool>, ErrorCode> {
        let add = Operation::BloomAdd(AddRequest { primitive: None, items: items(numbers) });
        self.machine.apply::<AddResponse>(self.id, add).map(|response| response.added)
    }

    /// How many of the items are present.
    fn present(&mut self, numbers: std::ops::Range<u64>) -> usize {
        let mut present = 0;
        for start in numbers.clone().step_by(1_000) {
            let items = items(start..numbers.end.min(start + 1_000));
            let contains = Query::BloomContains(ContainsRequest { primitive: None, items });
            let response: ContainsResponse = self.machine.query(self.id, contains).unwrap();
            present += response.present.into_iter().filter(|present| *present).count();
        }
        present
    }

    fn info(&mut self) -> InfoResponse {
        self.machine.query(self.id, Query::BloomInfo(InfoRequest::default())).unwrap()
    }
}

#[test]
fn added_items_are_present_and_errors_stay_below_the_option() {
    let mut bloom = Bloom::new(0, 0);
    let (mut added, mut next) = (0, 0);
    for (items, probes) in [(10_000, by_effort(20_000, 1_000_000)), (100_000, by_effort(40_000, 200_000))] {
        while added < items {
            added += bloom.add(next..next + 100).unwrap().into_iter().filter(|added| *added).count();
            next += 100;
        }
        assert_eq!(bloom.present(0..next), usize::try_from(next).unwrap(), "no item is missing");
        let errors = bloom.present(1 << 40..(1 << 40) + probes);
        assert!(errors as f64 <= probes as f64 * 0.011, "{errors} of {probes} with {items} items");
        assert!(errors as f64 >= probes as f64 * 0.001, "the filter is larger than necessary");
    }
    let info = bloom.info();
    assert_eq!((info.items, info.capacity), (added as u64, 150_000));
    assert_eq!(info.errors_per_million, 10_000);
}

#[test]
fn add_returns_whether_each_item_is_new() {
    let mut bloom = Bloom::new(100, 1);
    assert_eq!(bloom.add([1, 2, 1]), Ok(vec![true, true, false]));
    bloom.machine.take_events();
    assert_eq!(bloom.add([2, 3]), Ok(vec![false, true]));
    assert_eq!(bloom.machine.take_events().len(), 1);
    assert_eq!(bloom.add([2, 3]), Ok(vec![false, false]));
    assert!(bloom.machine.take_events().is_empty(), "nothing has changed");
}

#[test]
fn full_filter_rejects_new_items() {
    let mut bloom = Bloom::new(1, 1);
    let items = (1 << 12) - 1;
    for start in (0..items).step_by(1_000) {
        let new = bloom.add(start..(start + 1_000).min(items)).unwrap();
        assert!(new.into_iter().all(|new| new));
    }
    assert_eq!(bloom.add([0, items]), Err(ErrorCode::ResourceExhausted));
    let expected = "the filter is full, with 4095 items: create another with a greater capacity";
    assert_eq!(bloom.machine.last_error(), expected);
    assert_eq!(bloom.add([0]), Ok(vec![false]));
}

#[test]
fn largest_options_are_accepted_and_one_item_needs_little_space() {
    let mut bloom = Bloom::new(10_000_000, 1);
    let before = bloom.machine.store.bytes();
    bloom.add([1]).unwrap();
    assert!(bloom.machine.store.bytes() < before + 300);
    assert!(bloom.info().bytes < 64 << 20);
}

#[test]
fn merge_continues_at_a_page_that_is_fuller_by_chance() {
    let mut bloom = Bloom::new(17_100, 1);
    assert_eq!(bloom.info().bytes, 65 << 10, "the second page has one block");
    let mut merge = |first_block, bits: Vec<u8>| {
        let options = Some(Options { capacity: 17_100, errors_per_million: 1 });
        let page = Some(Page { options, first_block, bits: bits.into() });
        bloom.machine.apply::<()>(bloom.id, Operation::BloomMerge(MergeRequest { primitive: None, page }))
    };
    for (block, slightly_fuller) in [(0, Err(ErrorCode::ResourceExhausted)), (64, Ok(()))] {
        merge(block, vec![0x0f; 1_024]).unwrap();
        assert_eq!(merge(block, vec![0x10; 200]), slightly_fuller);
        assert_eq!(merge(block, vec![0x30; 1_024]), Err(ErrorCode::ResourceExhausted));
    }
}
