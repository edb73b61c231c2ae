//! Reads the changes of a keyspace in whole revisions. The replica returns a large revision in pages, so that no step is long.

use bytes::Bytes;
use prost::Message as _;
use synod_proto::etcd::mvccpb::Event;
use synod_proto::keyspace::v1::{ChangesRequest, ChangesResponse};

/// Size of the previous values of one revision from which on its events have none.
const PREVIOUS_BYTES_MAX: usize = 32 << 20;

/// Whole revisions with their events, and the response that they end with. That has no changes.
pub type WholeRevisions<T> = (Vec<(i64, Vec<T>)>, ChangesResponse);

/// Reads at least one revision if there is one, and ends at the end of a revision. Converts the events page by page.
///
/// # Errors
/// Those of `read`.
pub async fn read_whole_revisions<T, E, F: Future<Output = Result<ChangesResponse, E>>>(
    request: ChangesRequest,
    read: impl Fn(ChangesRequest) -> F,
    convert: impl Fn(Event) -> T,
) -> Result<WholeRevisions<T>, E> {
    let after = request.after_revision.max(0);
    let mut begun = Begun::default();
    loop {
        let mut page = read(ChangesRequest { first_change: Some(begun.next), ..request.clone() }).await?;
        if begun.next > 0 && !begun.is_continued_by(&page, after) {
            // The response to the first request reports what has happened.
            begun = Begun::default();
            continue;
        }
        let (changes, next) = (std::mem::take(&mut page.changes), std::mem::take(&mut page.next_change));
        let is_within_first = next > 0 && page.through_revision <= after;
        let mut whole = Vec::new();
        for change in changes {
            if change.revision == after.saturating_add(1) {
                begun.add(change.events, &convert);
            } else if change.revision <= page.through_revision {
                whole.push((change.revision, change.events.into_iter().map(&convert).collect()));
            }
        }
        if is_within_first {
            (begun.next, begun.first_write_index) = (next, page.first_write_index);
            continue;
        }
        if !begun.events.is_empty() {
            whole.insert(0, (after.saturating_add(1), begun.events));
        }
        return Ok((whole, page));
    }
}

/// The events of the first revision that were read so far.
struct Begun<T> {
    events: Vec<T>,
    previous_bytes: usize,
    next: u32,
    first_write_index: u64,
}

impl<T> Default for Begun<T> {
    fn default() -> Self {
        Self { events: Vec::new(), previous_bytes: 0, next: 0, first_write_index: 0 }
    }
}

impl<T> Begun<T> {
    /// Between two pages, the keyspace can be compacted or deleted, and the replica can restart with an older state.
    const fn is_continued_by(&self, page: &ChangesResponse, after: i64) -> bool {
        page.first_write_index == self.first_write_index
            && page.revision > after
            && page.compacted_revision <= after.saturating_add(1)
    }

    fn add(&mut self, events: Vec<Event>, convert: impl Fn(Event) -> T) {
        for mut event in events {
            if self.previous_bytes > PREVIOUS_BYTES_MAX {
                event.prev_kv = None;
                // A decoded key keeps the whole buffer of its page.
                event.kv.iter_mut().for_each(|kv| kv.key = Bytes::copy_from_slice(&kv.key));
            }
            self.previous_bytes += event.prev_kv.as_ref().map_or(0, |previous| previous.encoded_len());
            self.events.push(convert(event));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::future::ready;

    use futures::FutureExt as _;
    use synod_proto::etcd::mvccpb::KeyValue;
    use synod_proto::keyspace::v1::Revision;

    use super::*;

    /// The number of changes of the revisions from 2 on.
    const SIZES: [u32; 5] = [1, 9, 7, 1, 4];

    /// A page of `max` changes. A filter selects those with an even number.
    fn page(request: &ChangesRequest, max: u32) -> ChangesResponse {
        let mut page = ChangesResponse { through_revision: 6, revision: 6, ..Default::default() };
        let all = (2..).zip(SIZES).flat_map(|(revision, size)| (0..size).map(move |it| (revision, it)));
        let first = (request.after_revision + 1, request.first_change.unwrap());
        for (passed, (revision, number)) in (0..).zip(all.filter(|change| *change >= first)) {
            if passed == max {
                (page.through_revision, page.next_change) = (revision - 1, number);
                break;
            }
            if number % 2 == 0 {
                if page.changes.last().is_none_or(|last| last.revision != revision) {
                    page.changes.push(Revision { revision, events: Vec::new() });
                }
                let kv = Some(KeyValue { version: number.into(), ..Default::default() });
                page.changes.last_mut().unwrap().events.push(Event { kv, ..Default::default() });
            }
        }
        page
    }

    fn read(after_revision: i64, page: impl Fn(ChangesRequest) -> ChangesResponse) -> WholeRevisions<i64> {
        let request = ChangesRequest { after_revision, ..Default::default() };
        let read = |request| ready(Ok::<_, ()>(page(request)));
        read_whole_revisions(request, read, |event| event.kv.unwrap().version)
            .now_or_never()
            .unwrap()
            .unwrap()
    }

    #[test]
    fn revisions_are_whole_with_any_size_of_pages() {
        let even = |size| Vec::from_iter((0..i64::from(size)).step_by(2));
        let expected = Vec::from_iter((2..).zip(SIZES.map(even)));
        for max in 1..25 {
            let (mut found, mut after) = (Vec::new(), 0);
            while after < 6 {
                let (revisions, end) = read(after, |request| page(&request, max));
                assert!(end.through_revision > after && end.next_change == 0, "{max}: {end:?}");
                found.extend(revisions);
                after = end.through_revision;
            }
            assert_eq!(found, expected, "{max}");
        }
    }

    #[test]
    fn compaction_between_two_pages_returns_no_part_of_the_revision() {
        let reads = Cell::new(0);
        let compacted =
            ChangesResponse { through_revision: 6, revision: 6, compacted_revision: 5, ..Default::default() };
        let found =
            read(2, |it| if reads.replace(reads.get() + 1) < 2 { page(&it, 3) } else { compacted.clone() });
        assert_eq!(found, (Vec::new(), compacted));
    }
}
