//! The recent [fencing tokens](super::fences) of a primitive with many locks, in two generations. A write moves its token to the current
//! one. When that is full, the previous one is forgotten.

use synod_proto::primitive::v1::FenceGuard;
use synod_storage::state::Blob;
use synod_types::PastFeature;

use crate::engine::context::{Context, Outcome, View};
use crate::records::keys::Record;

/// The number of tokens in a full generation. All replicas must use the same number.
const GENERATION: u64 = 2_000;

/// Set in the number of the contents, so that it is no index. The bit above is not set, so it is no ID of a primitive.
const CONTENTS_BIT: u64 = 1 << 62;

/// The tags are persisted: they and their meaning never change. The size is fixed, so a full partition accepts known locks.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(super) struct Window {
    /// The [contents](crate::records::contents) with the tokens, by generation and lock.
    #[prost(fixed64, required, tag = "1")]
    pub(super) contents: u64,
    /// No forgotten token is greater.
    #[prost(fixed64, required, tag = "2")]
    pub(super) floor: u64,
    #[prost(message, required, tag = "3")]
    previous: Generation,
    #[prost(message, required, tag = "4")]
    current: Generation,
}

#[derive(Clone, Copy, PartialEq, prost::Message)]
struct Generation {
    /// The index at which it began.
    #[prost(fixed64, required, tag = "1")]
    since: u64,
    #[prost(fixed64, required, tag = "2")]
    tokens: u64,
    #[prost(fixed64, required, tag = "3")]
    greatest: u64,
}

impl Generation {
    const fn new(since: u64) -> Self {
        Self { since, tokens: 0, greatest: 0 }
    }

    fn subkey(self, lock: u64) -> Vec<u8> {
        [self.since.to_be_bytes(), lock.to_be_bytes()].concat()
    }
}

impl Window {
    pub(super) fn new(view: &View<'_>) -> Self {
        let index = view.environment.index.get();
        // A move guards two primitives at one index.
        let contents = CONTENTS_BIT | ((view.primitive.get() ^ index) % CONTENTS_BIT);
        Self { contents, floor: 0, previous: Generation::new(0), current: Generation::new(index) }
    }

    pub(super) fn read(view: &View<'_>) -> Outcome<Option<Self>> {
        if view.environment.replays_before(PastFeature::UnlimitedGuards) {
            return Ok(None);
        }
        view.read(Record::Fence, b"", "window of fencing tokens")
    }

    /// Whether it has the tokens of all writes after an index.
    pub(super) const fn has_all_after(self, index: u64) -> bool {
        index >= self.previous.since
    }

    /// The stored token of a lock.
    pub(super) fn find(self, view: &View<'_>, lock: u64) -> Outcome<Option<Blob>> {
        let tokens = view.within(self.contents);
        Ok(match tokens.get(Record::Fence, &self.current.subkey(lock))? {
            None => tokens.get(Record::Fence, &self.previous.subkey(lock))?,
            found => found,
        })
    }

    /// Stores a token, and the window.
    pub(super) fn insert(
        mut self,
        context: &mut Context<'_>,
        guard: &FenceGuard,
        stored: &[u8],
    ) -> Outcome<()> {
        let (mut tokens, subkey) = (context.within(self.contents), self.current.subkey(guard.lock));
        if tokens.view().get(Record::Fence, &subkey)?.is_none() {
            tokens.delete(Record::Fence, &self.previous.subkey(guard.lock))?;
            self.current.tokens += 1;
        }
        tokens.put(Record::Fence, &subkey, stored)?;
        self.current.greatest = self.current.greatest.max(guard.fence);
        if self.current.tokens >= GENERATION {
            tokens.discard(Record::Fence, &self.previous.since.to_be_bytes())?;
            self.floor = self.floor.max(self.previous.greatest);
            (self.previous, self.current) = (self.current, Generation::new(tokens.environment.index.get()));
        }
        Ok(context.write(Record::Fence, b"", &self)?)
    }
}
