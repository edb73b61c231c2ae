//! Tests of the tree.

use proptest::prelude::*;
use synod_effort::{by_effort, variable_or};
use synod_proto::primitive::v1::command::Operation;
use synod_proto::{hash, list, multimap};
use synod_storage::state::StateRead as _;
use synod_types::{PrimitiveId, PrimitiveKind};

use super::*;
use crate::testing::Machine;

/// Runs a test with access to an empty store, at increasing indexes.
fn with_context(test: impl FnOnce(&mut Context<'_>)) -> Machine {
    let mut machine = Machine::new();
    machine.index.0 = 7;
    let (environment, mut changes) = (machine.environment(), Vec::new());
    test(&mut Context::new(&mut machine.store, environment, PrimitiveId(9), &mut changes));
    machine
}

fn element(key: &[u8], value: u8, bytes: usize) -> Element {
    let (key, value) = (Bytes::copy_from_slice(key), Bytes::from(vec![value; bytes]));
    Element { key, value, version: 1, deadline_ms: None }
}

fn all(tree: &Tree, view: &View<'_>) -> Vec<Element> {
    let mut found = Vec::new();
    loop {
        let mut page = Page::new(7);
        tree.fill(view, Place::Position(found.len() as u64), &mut page).unwrap();
        found.append(&mut page.items);
        if !page.more {
            return found;
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(by_effort(16, 256)))]

    #[test]
    fn tree_ordered_by_position_is_a_sequence(
        edits in prop::collection::vec((0u8..8, any::<prop::sample::Index>(), 1usize..900), 1..250),
    ) {
        let machine = with_context(|context| {
            let (mut tree, mut model) = (Tree::default(), Vec::new());
            for (number, (kind, at, bytes)) in edits.into_iter().enumerate() {
                let at = at.index(model.len() + 1);
                let place = Place::Position(at as u64);
                let new = element(b"", number as u8, bytes);
                match kind {
                    0 | 1 if at < model.len() => {
                        assert_eq!(tree.remove(context, place).unwrap(), Some(model.remove(at)));
                    }
                    2 if at < model.len() => {
                        let previous = tree.put(context, place, new.clone()).unwrap();
                        assert_eq!(previous, Some(std::mem::replace(&mut model[at], new)));
                    }
                    _ => {
                        tree.insert(context, place, new.clone()).unwrap();
                        model.insert(at, new);
                    }
                }
                assert_eq!(tree.len(), model.len() as u64);
            }
            let view = context.view();
            assert_eq!(all(&tree, &view), model);
            for (at, expected) in model.iter().enumerate() {
                assert_eq!(tree.get(&view, Place::Position(at as u64)).unwrap().as_ref(), Some(expected));
            }
            assert_eq!(tree.get(&view, Place::Position(model.len() as u64)).unwrap(), None);
            tree.discard(context).unwrap();
        });
        prop_assert!(machine.store.is_empty(), "no node is left behind");
    }

    #[test]
    fn tree_ordered_by_key_is_a_sorted_map(
        edits in prop::collection::vec((any::<bool>(), 0u8..60, 1usize..300, prop::option::of(0u64..9)), 1..250),
    ) {
        with_context(|context| {
            let (mut tree, mut model) = (Tree::default(), std::collections::BTreeMap::new());
            for (removes, key, bytes, deadline_ms) in edits {
                let place = Place::Key(&[key]);
                if removes {
                    assert_eq!(tree.remove(context, place).unwrap(), model.remove(&key));
                } else {
                    let new = Element { deadline_ms, ..element(&[key], key, bytes) };
                    assert_eq!(tree.put(context, place, new.clone()).unwrap(), model.insert(key, new));
                }
                let first = model.values().filter_map(|element| element.deadline_ms).min();
                assert_eq!(tree.first_deadline(), first.map(LogTime));
                let found = tree.get(&context.view(), Place::FirstDeadline).unwrap();
                assert_eq!(found.and_then(|element| element.deadline_ms), first);
            }
            let view = context.view();
            assert!(all(&tree, &view).iter().eq(model.values()));
            for key in 0..60 {
                assert_eq!(tree.get(&view, Place::Key(&[key])).unwrap().as_ref(), model.get(&key));
                let mut page = Page::new(1);
                tree.fill(&view, Place::Key(&[key]), &mut page).unwrap();
                assert_eq!(page.items.first(), model.range(key..).next().map(|(_, element)| element));
            }
        });
    }
}

/// The memory that an owner needs for many small elements.
#[test]
fn small_elements_need_less_than_twice_their_size() {
    const ELEMENTS: u64 = 20_000;
    let machine = with_context(|context| {
        let mut tree = Tree::default();
        for number in 0..ELEMENTS {
            let key = format!("{:032}", number.wrapping_mul(0x9e37_79b9_7f4a_7c15));
            let value = Element { key: key.into_bytes().into(), version: 1 << 30, ..Element::default() };
            tree.put(context, Place::Key(&value.key.clone()), value).unwrap();
        }
        assert_eq!(tree.len(), ELEMENTS);
    });
    let bytes = machine.store.bytes();
    assert!(bytes < 2 * 32 * ELEMENTS, "{bytes} bytes");
}

/// Fills a list, and one key of a hash and of a multimap, with elements of 32 bytes. Ascending order is the worst case: it
/// leaves all nodes half full.
fn check_memory_of_collections(elements: u64) {
    for kind in [PrimitiveKind::List, PrimitiveKind::Hash, PrimitiveKind::MultiMap] {
        let mut machine = Machine::new();
        // Real versions are large numbers.
        machine.index.0 = 1 << 60;
        let id = machine.create(kind, "large");
        for first in (0..elements).step_by(100) {
            let (key, texts) = ("key".to_owned(), (first..first + 100).map(|number| format!("{number:032}")));
            let field = |mut value: String| hash::v1::Field {
                name: value.split_off(16),
                value: value.into(),
                version: 0,
            };
            let command = match kind {
                PrimitiveKind::List => Operation::ListInsert(list::v1::InsertRequest {
                    values: texts.map(Bytes::from).collect(),
                    ..Default::default()
                }),
                PrimitiveKind::Hash => Operation::HashSet(hash::v1::SetRequest {
                    key,
                    fields: texts.map(field).collect(),
                    ..Default::default()
                }),
                _ => Operation::MultimapAdd(multimap::v1::AddRequest {
                    key,
                    values: texts.collect(),
                    ..Default::default()
                }),
            };
            machine.apply::<()>(id, command).unwrap();
            machine.take_changes();
        }
        let bytes = machine.store.bytes();
        eprintln!("{kind}: {bytes} bytes for {elements} elements");
        assert!((32 * elements..=2 * 32 * elements).contains(&bytes), "{kind}");
    }
}

/// `SYNOD_ELEMENTS` sets the number of elements, a multiple of 100.
#[test]
fn collections_need_at_most_twice_the_size_of_their_elements() {
    let elements = variable_or("SYNOD_ELEMENTS", 2_000, 20_000);
    check_memory_of_collections(elements);
}

#[test]
fn trim_keeps_exactly_the_range_and_sweeps_free_the_rest() {
    for keep in [0usize..1, 1..299, 101..180, 299..300] {
        let machine = with_context(|context| {
            let (mut tree, model) =
                (Tree::default(), Vec::from_iter((0..300).map(|at| element(b"", at as u8, 900))));
            for new in &model {
                tree.insert(context, Place::Position(tree.len()), new.clone()).unwrap();
            }
            tree.trim(context, keep.start as u64..keep.end as u64).unwrap();
            assert_eq!(tree.sweep(context).unwrap(), keep.len() < 100, "much work needs several steps");
            while tree.sweep(context).unwrap() {}
            assert_eq!(all(&tree, &context.view()), model[keep.clone()]);
            for _ in keep {
                tree.remove(context, Place::Position(0)).unwrap().unwrap();
            }
        });
        assert!(machine.is_empty());
    }
}
