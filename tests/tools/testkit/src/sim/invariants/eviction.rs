//! A cache evicts no more entries than its limit requires, and holds that limit when writes have ended.

use prost::Message;
use synod_proto::log::v1::proposal::Body;
use synod_proto::primitive::v1::command::Operation;
use synod_proto::primitive::v1::query::Operation as Read;
use synod_proto::primitive::v1::{Command, EvictResponse, StatsResponse};
use synod_replica::machine::Machine;

use super::super::caches::{ENTRIES_MAX, HASH, MAP};
use super::super::committed_log::Committed;
use super::Violation;

/// Checks a committed entry. Returns the number of evicted entries.
pub(in crate::sim) fn check(machine: &Machine, committed: &Committed<'_>) -> Result<u64, Violation> {
    let mut total = 0;
    for (proposal, outcome) in committed.proposals.iter().zip(&committed.effects.outcomes) {
        let (Some(Body::Command(command)), Ok(response), 0) =
            (&proposal.body, &outcome.result, proposal.session_id)
        else {
            continue;
        };
        let command: Command = decode(command)?;
        if !matches!(command.operation, Some(Operation::Evict(_))) {
            continue;
        }
        let EvictResponse { evicted } = decode(response)?;
        total += evicted;
        // Nothing else removes entries of these caches.
        for (cache, entries) in sizes(machine)? {
            if cache == command.primitive && evicted > 0 && entries < ENTRIES_MAX {
                let what = format!("{command:?} has left {entries} entries, but {ENTRIES_MAX} fit");
                return Err(Violation::new("eviction", what));
            }
        }
    }
    Ok(total)
}

/// A cache that exceeds its limit.
pub(in crate::sim) fn crowded(machine: &Machine) -> Result<Option<String>, Violation> {
    let crowded = sizes(machine)?.into_iter().find(|(_, entries)| *entries > ENTRIES_MAX);
    Ok(crowded.map(|(cache, entries)| format!("cache {cache} has {entries} entries")))
}

/// The ID and the number of entries of each cache that exists.
fn sizes(machine: &Machine) -> Result<Vec<(u64, u64)>, Violation> {
    let mut sizes = Vec::new();
    for query in
        [MAP.query(Read::MapStats(Default::default())), HASH.query(Read::HashStats(Default::default()))]
    {
        if let Ok(stats) = synod_primitives::query(machine.store(), machine.query_environment(), &query)? {
            sizes.push((query.primitive, decode::<StatsResponse>(&stats)?.entries));
        }
    }
    Ok(sizes)
}

fn decode<M: Message + Default>(bytes: &bytes::Bytes) -> Result<M, Violation> {
    M::decode(bytes.clone()).map_err(|error| Violation::new("eviction", error.to_string()))
}
