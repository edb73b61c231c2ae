//! Turns the responses of watches into steps of a move, so that each change is added exactly once.

use std::collections::VecDeque;

use prost::Message as _;
use synod_proto::etcd::etcdserverpb::WatchResponse;
use synod_proto::etcd::mvccpb::KeyValue;
use synod_proto::keyspace::v1::import_request::Add;
use synod_proto::keyspace::v1::record::Item;
use synod_proto::keyspace::v1::{Move, Record};

use crate::commands::import::steps::STEP_RECORDS;

/// A revision, and the number of a change in it. It is the same on all members.
type Position = (i64, u64);

pub(super) struct Changes {
    /// The position of the last change of the current watch, and of all watches.
    seen: Position,
    newest: Position,
    /// All changes up to this revision were received.
    complete: i64,
    unsent: VecDeque<(Position, KeyValue)>,
    bytes: usize,
}

impl Changes {
    pub(super) const fn after(revision: i64) -> Self {
        Self {
            seen: (0, 0),
            newest: (revision, u64::MAX),
            complete: revision,
            unsent: VecDeque::new(),
            bytes: 0,
        }
    }

    /// A new watch can repeat changes. The error is a revision that is missing.
    pub(super) fn receive(&mut self, response: WatchResponse) -> Result<(), i64> {
        if response.created {
            self.seen = (0, 0);
        }
        self.complete = self.complete.max(completed_by(&response));
        for version in response.events.into_iter().filter_map(|event| event.kv) {
            let revision = version.mod_revision;
            self.seen = (revision, if revision == self.seen.0 { self.seen.1 + 1 } else { 0 });
            if revision.saturating_sub(1) > self.newest.0 {
                return Err(self.newest.0 + 1);
            }
            if self.seen > self.newest {
                self.newest = self.seen;
                self.bytes += bytes(&version);
                self.unsent.push_back((self.seen, version));
            }
        }
        Ok(())
    }

    /// Drops the changes that the move has, and returns whether the others fill a step.
    pub(super) fn fill_step(&mut self, progress: &Move, bytes_max: usize) -> bool {
        let next = (progress.revision + 1, progress.partial_versions);
        let added = self.unsent.partition_point(|(position, _)| *position < next);
        self.bytes -= self.unsent.drain(..added).map(|(_, version)| bytes(&version)).sum::<usize>();
        self.bytes >= bytes_max || self.unsent.len() >= STEP_RECORDS
    }

    /// The next step toward a revision, if there is anything to add.
    pub(super) fn step(&mut self, progress: &Move, target: i64, bytes_max: usize) -> Option<Add> {
        self.fill_step(progress, bytes_max);
        let (mut records, mut total) = (Vec::new(), 0);
        let (mut last, mut complete) = (progress.revision + 1, self.complete);
        for ((revision, _), version) in &self.unsent {
            total += bytes(version);
            if *revision > target
                || records.len() == STEP_RECORDS
                || (total > bytes_max && !records.is_empty())
            {
                complete = revision - 1;
                break;
            }
            last = *revision;
            records.push(Record { item: Some(Item::Version(version.clone())) });
        }
        let through_revision = if last <= complete { last } else { 0 };
        (through_revision != 0 || !records.is_empty()).then_some(Add { records, through_revision })
    }
}

/// The last revision that is complete after a response, or 0 if it has no events.
pub(super) fn completed_by(response: &WatchResponse) -> i64 {
    let last = response.events.last().and_then(|event| event.kv.as_ref());
    last.map_or(0, |last| last.mod_revision.saturating_sub(response.fragment.into()))
}

/// The size of a version in a step, at most.
pub(super) fn bytes(version: &KeyValue) -> usize {
    version.encoded_len() + 10
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use synod_proto::etcd::mvccpb::Event;

    use super::*;

    fn version(mod_revision: i64, number: u8) -> KeyValue {
        KeyValue { key: vec![number].into(), mod_revision, ..Default::default() }
    }

    fn response(versions: &[KeyValue], fragment: bool) -> WatchResponse {
        let events = versions.iter().map(|it| Event { kv: Some(it.clone()), ..Default::default() }).collect();
        WatchResponse { events, fragment, ..Default::default() }
    }

    /// Adds some records of a step, by the rules of `import.proto`.
    fn apply(add: &Add, count: usize, progress: &mut Move, copy: &mut Vec<KeyValue>) {
        for record in add.records.iter().take(count) {
            let Some(Item::Version(version)) = &record.item else { panic!("{record:?}") };
            if progress.partial_versions > 0 && version.mod_revision == progress.revision + 2 {
                (progress.revision, progress.partial_versions) = (progress.revision + 1, 0);
            }
            assert_eq!(version.mod_revision, progress.revision + 1);
            progress.partial_versions += 1;
            copy.push(version.clone());
        }
        if count >= add.records.len() && add.through_revision != 0 {
            assert!(add.through_revision == progress.revision + 1 && progress.partial_versions > 0);
            (progress.revision, progress.partial_versions) = (add.through_revision, 0);
        }
    }

    fn follow(sizes: Vec<u8>, actions: Vec<(u8, usize)>) {
        let history: Vec<KeyValue> = (2..)
            .zip(sizes)
            .flat_map(|(revision, size)| (0..size).map(move |it| version(revision, it)))
            .collect();
        let (mut progress, mut copy) = (Move { revision: 1, ..Default::default() }, Vec::new());
        let (mut changes, mut sent) = (Changes::after(1), 0);
        let calm = [(2, 3), (9, 3)].repeat(2 * history.len());
        for (action, count) in actions.into_iter().chain(calm) {
            if action == 0 {
                changes = Changes::after(progress.revision);
            }
            if action <= 1 {
                sent = history.partition_point(|it| it.mod_revision < changes.complete);
                changes.receive(WatchResponse { created: true, ..Default::default() }).unwrap();
            } else if action <= 5 {
                let end = history.len().min(sent + count);
                let fragment = history.get(end).is_some_and(|next| next.key[0] > 0 || action == 5);
                changes.receive(response(&history[sent..end], fragment)).unwrap();
                sent = end;
            } else {
                let target = progress.revision + i64::from(action - 5);
                if let Some(add) = changes.step(&progress, target, 60) {
                    apply(&add, count, &mut progress, &mut copy);
                }
                assert!((progress.revision, progress.partial_versions) <= (target, 0));
            }
        }
        assert_eq!(copy, history);
        assert_eq!((progress.revision, progress.partial_versions), (history.last().unwrap().mod_revision, 0));
    }

    proptest! {
        #[test]
        fn each_change_is_added_once_despite_fragments_new_watches_reruns_and_partial_steps(
            sizes in prop::collection::vec(1..7_u8, 1..12),
            actions in prop::collection::vec((0..10_u8, 1..7_usize), 0..80),
        ) {
            follow(sizes, actions);
        }
    }

    #[test]
    fn missing_revision_is_an_error() {
        assert_eq!(Changes::after(4).receive(response(&[version(5, 0), version(7, 0)], false)), Err(6));
    }
}
