//! `queue len`: returns the numbers of messages, and the age of the oldest ready one.

use synod_proto::queue::v1::{LenRequest, LenResponse};
use synod_storage::state::KeyRange;

use super::record::{Header, MIDDLE, Stored};
use super::suspects::FIRST_SUSPECT;
use crate::engine::context::{Outcome, View, decode};
use crate::engine::query::Execute;
use crate::records::keys::{self, Record};

/// How many messages of each priority and end determine the age. The first ones might have just returned.
const EXAMINED: usize = 8;

impl Execute for LenRequest {
    type Response = LenResponse;

    fn execute(&self, view: &View<'_>) -> Outcome<LenResponse> {
        let header = Header::read(view)?;
        let Header { ready, delayed, received, dead, waiting, retrying, outcomes, .. } = header;
        let (paused, suspects) = (header.is_paused(), header.separation.map_or(0, |it| it.suspects));
        // Without this time, no message has one.
        let is_known = ready > 0 && header.timed_since_ms > 0;
        let since_ms = is_known.then(|| ready_since_ms(view, &header)).transpose()?;
        let oldest_ready_age_ms =
            since_ms.map(|since_ms| view.environment.wall_ms().saturating_sub(since_ms));
        Ok(LenResponse {
            ready,
            delayed,
            received,
            dead,
            waiting,
            retrying,
            oldest_ready_age_ms,
            outcomes,
            paused,
            suspects,
        })
    }
}

/// Each priority grows from [`MIDDLE`] toward both ends, so its oldest messages are there.
fn ready_since_ms(view: &View<'_>, header: &Header) -> Outcome<u64> {
    let contents = view.within(header.contents);
    let (mut oldest_ms, mut next) = (u64::MAX, Some(0_u8));
    while let Some(from) = next
        && let Some(rank) = contents.item_from(&[from])?.and_then(|(place, _)| place.first().copied())
    {
        let key = |order| keys::data(contents.primitive, Record::Item, &keys::tagged(rank, order));
        let front = contents.store.scan_back(contents.table, KeyRange::between(key(0), key(MIDDLE)));
        let back = contents.store.scan(contents.table, KeyRange::between(key(MIDDLE), key(u64::MAX)));
        let suspects = KeyRange::between(key(FIRST_SUSPECT), key(u64::MAX));
        let suspects = header.has_suspects().then(|| contents.store.scan(contents.table, suspects).take(1));
        for pair in front.take(EXAMINED).chain(back.take(EXAMINED)).chain(suspects.into_iter().flatten()) {
            let message: Stored = decode(pair?.1, "message")?;
            oldest_ms = oldest_ms.min(message.since_ms().unwrap_or(header.timed_since_ms));
        }
        next = rank.checked_add(1);
    }
    Ok(oldest_ms)
}
