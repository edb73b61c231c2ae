//! The names of objects. Numbers have a fixed width, so that listings are in their order.

use super::messages::{Hash, Pack};

const DISCARDED: &str = "-discarded-";

/// The name and size of an object in a store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Object {
    pub(crate) name: String,
    pub(crate) bytes: u64,
}

/// The objects of one partition.
#[derive(Clone, Debug)]
pub(crate) struct Folder {
    pub(crate) id: String,
    pub(crate) partition: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Head,
    Base,
    Segment,
    Pack,
}

/// The name and size of a base or a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Piece {
    pub(crate) timeline: u64,
    /// The log entry before the first one of a segment. For a base, the same as `last`.
    pub(crate) after: u64,
    pub(crate) last: u64,
    /// As in the header.
    pub(crate) time_ms: u64,
    /// The term of the leader. So two leaders never use the same name.
    pub(crate) term: u64,
    pub(crate) bytes: u64,
}

impl Folder {
    pub(crate) fn dir(&self, kind: Kind) -> String {
        let kind = match kind {
            Kind::Head => "heads",
            Kind::Base => "bases",
            Kind::Segment => "log",
            Kind::Pack => "packs",
        };
        format!("{}/{}/{kind}", self.id, self.partition)
    }

    pub(crate) fn head(&self, timeline: u64) -> String {
        format!("{}/{timeline:013}", self.dir(Kind::Head))
    }

    /// The mark that the branch which ends with a timeline is discarded, unless it is written after a time.
    pub(crate) fn discarded(&self, timeline: u64, until_ms: u64) -> String {
        format!("{}{DISCARDED}{until_ms}", self.head(timeline))
    }

    /// The timeline and the time in such a mark.
    pub(crate) fn parse_discarded(object: &Object) -> Option<(u64, u64)> {
        let (timeline, until_ms) = object.name.rsplit('/').next()?.split_once(DISCARDED)?;
        Some((timeline.parse().ok()?, until_ms.parse().ok()?))
    }

    pub(crate) fn object(&self, piece: &Piece) -> Object {
        let Piece { timeline, after, last, time_ms, term, bytes } = *piece;
        let dir = self.dir(if after == last { Kind::Base } else { Kind::Segment });
        Object { name: format!("{dir}/{timeline:013}-{after:016}-{last:016}-{time_ms:013}-{term}"), bytes }
    }

    /// A name just before those of the segments that follow an entry.
    pub(crate) fn before_segments(&self, timeline: u64, after: u64) -> String {
        format!("{}/{timeline:013}-{after:016}", self.dir(Kind::Segment))
    }

    pub(crate) fn pack(&self, pack: &Pack) -> Object {
        let name = format!("{}/{:013}-{:032x}", self.dir(Kind::Pack), pack.time_ms, pack.digest.get());
        Object { name, bytes: pack.bytes }
    }

    /// `None` for a foreign file.
    pub(crate) fn parse_pack(&self, object: &Object) -> Option<Pack> {
        let (time_ms, digest) = object.name.rsplit('/').next()?.split_once('-')?;
        let digest = Hash::new(u128::from_str_radix(digest, 16).ok()?);
        let pack = Pack { time_ms: time_ms.parse().ok()?, digest, bytes: object.bytes };
        (self.pack(&pack) == *object).then_some(pack)
    }

    /// The timeline of a head. `None` for a foreign file.
    pub(crate) fn parse_head(&self, object: &Object) -> Option<u64> {
        let timeline = object.name.rsplit('/').next()?.parse().ok()?;
        (self.head(timeline) == object.name).then_some(timeline)
    }

    /// `None` for a foreign file.
    pub(crate) fn parse(&self, object: &Object) -> Option<Piece> {
        let mut numbers = object.name.rsplit('/').next()?.split('-').map(str::parse);
        let mut next = || numbers.next()?.ok();
        let (timeline, after, last, time_ms, term) = (next()?, next()?, next()?, next()?, next()?);
        let piece = Piece { timeline, after, last, time_ms, term, bytes: object.bytes };
        (after <= last && self.object(&piece) == *object).then_some(piece)
    }
}

pub(crate) fn verification_dir(id: &str) -> String {
    format!("{id}/verified")
}

pub(crate) fn verification(id: &str) -> String {
    format!("{}/last", verification_dir(id))
}

/// How a backup relates to those of other groups with the same name. All is in the name, so no key is needed to read it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Mark {
    /// When this backup began, the first partition of the one with this ID ended at this time.
    Follows(String, u64),
    /// All marks `Follows` were written.
    Complete,
    /// This backup is discarded, unless its first partition is written after this time.
    Discarded(u64),
}

impl Mark {
    pub(crate) fn dir(id: &str) -> String {
        format!("{id}/ancestry")
    }

    pub(crate) fn name(&self, id: &str) -> String {
        let dir = Self::dir(id);
        match self {
            Self::Follows(other, until_ms) => format!("{dir}/follows-{until_ms}-{other}"),
            Self::Complete => format!("{dir}/complete"),
            Self::Discarded(until_ms) => format!("{dir}/discarded-{until_ms}"),
        }
    }

    pub(crate) fn parse(object: &Object) -> Option<Self> {
        match Vec::from_iter(object.name.rsplit('/').next()?.splitn(3, '-'))[..] {
            ["follows", until_ms, other] => Some(Self::Follows(other.to_owned(), until_ms.parse().ok()?)),
            ["complete"] => Some(Self::Complete),
            ["discarded", until_ms] => Some(Self::Discarded(until_ms.parse().ok()?)),
            _ => None,
        }
    }
}
