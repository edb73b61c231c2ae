//! The last term of each election. In a group, the term is 0 without a leader, but clients of Atomix expect that it stays.
//!
//! A gateway stores each term before it reports it: in decimal, in the map [`MAP`] of the application. The key is the name of the
//! election, so both are on the same partition. This layout is PERSISTED.

use bytes::Bytes;
use tonic::{Code, Status};

/// The name of the map.
pub(crate) const MAP: &str = "atomix-terms";

/// How often a term is written if other writes interfere.
const ATTEMPTS_MAX: usize = 10;

/// The entry of one election.
pub(crate) trait Entry: Sync {
    /// The value and the version, if the entry exists.
    fn get(&self) -> impl Future<Output = Result<Option<(Bytes, u64)>, Status>> + Send;

    /// Replaces a version, or creates the entry.
    fn put(&self, value: Bytes, version: Option<u64>) -> impl Future<Output = Result<(), Status>> + Send;
}

fn parse(value: &[u8]) -> u64 {
    str::from_utf8(value).ok().and_then(|text| text.parse().ok()).unwrap_or(0)
}

/// The highest term that is known to be stored.
#[derive(Clone, Copy, Default)]
pub(crate) struct LastTerm(pub(crate) u64);

impl LastTerm {
    /// Read it before the election. Afterwards, it might be the term of a later leader.
    pub(crate) async fn read(entry: &impl Entry) -> Result<Self, Status> {
        Ok(Self(entry.get().await?.map_or(0, |(value, _)| parse(&value))))
    }

    /// The number that a client gets for a term of the group.
    pub(crate) async fn report(&mut self, entry: &impl Entry, term: u64) -> u64 {
        if term > self.0 {
            self.0 = term;
            // The request of the client was executed, so it must not fail.
            if let Err(status) = Box::pin(store(entry, term)).await {
                tracing::warn!(term, error = status.message(), "cannot store the term of an election");
            }
        }
        if term == 0 { self.0 } else { term }
    }
}

async fn store(entry: &impl Entry, term: u64) -> Result<(), Status> {
    let mut stored = Ok(());
    for _ in 0..ATTEMPTS_MAX {
        let found = entry.get().await?;
        if found.as_ref().is_some_and(|(value, _)| parse(value) >= term) {
            return Ok(());
        }
        stored = entry.put(term.to_string().into(), found.map(|(_, version)| version)).await;
        let is_final =
            |status: &Status| matches!(status.code(), Code::PermissionDenied | Code::ResourceExhausted);
        if stored.as_ref().err().is_none_or(is_final) {
            break;
        }
    }
    stored
}
