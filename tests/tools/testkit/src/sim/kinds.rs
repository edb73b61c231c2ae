//! The list of all primitive types, with the way in which tests use and check each of them.

use bytes::Bytes;
use synod_proto::primitive::v1::CollectionOptions;
use synod_proto::primitive::v1::options::OfType;
use synod_proto::primitive::v1::query::Operation as Read;
use synod_proto::{bloom, count_min, map, set, t_digest};
use synod_types::PrimitiveKind;

use super::invariants::contents::{self, NewModel};
use super::operations::KEYS;

/// The profile of a primitive type. A new type needs a file in `invariants/contents`, and a line here.
pub fn profile(kind: PrimitiveKind) -> Profile {
    use PrimitiveKind as Kind;
    match kind {
        Kind::Counter => Profile::of_histories(|| vec![Read::CounterGet(Default::default())]),
        Kind::Value => Profile::of_histories(|| vec![Read::ValueGet(Default::default())]),
        Kind::Map => Profile::of_histories(map_reads),
        Kind::Set => Profile::of_histories(set_reads),
        Kind::Lock => Profile::of_histories(|| vec![Read::LockGet(Default::default())]).in_session(),
        Kind::Election => Profile::of_histories(|| vec![Read::ElectionGet(Default::default())]).in_session(),
        Kind::MultiMap => contents::multimap::profile(),
        Kind::Hash => contents::hash::profile(),
        Kind::List => contents::list::profile(),
        Kind::IndexedMap => contents::indexed_map::profile(),
        Kind::Queue => contents::queue::profile(),
        Kind::Semaphore => contents::semaphore::profile(),
        // Its model is a recording of etcd, in `tests/system/etcd`.
        Kind::Keyspace => Profile::default(),
        Kind::Stream => Profile { reads: Some(stream_reads), ..contents::stream::profile() },
        Kind::Bloom => Profile::of_histories(bloom_reads)
            .with_options(OfType::Bloom(bloom::v1::Options { capacity: 2, errors_per_million: 0 })),
        Kind::HyperLogLog => contents::hyperloglog::profile(),
        Kind::CountMin => Profile::of_histories(|| vec![Read::CountMinQuery(Default::default())])
            .with_options(OfType::CountMin(count_min::v1::Options { width: 4, depth: 2 })),
        Kind::TopK => contents::top_k::profile(),
        Kind::TDigest => Profile::of_histories(|| vec![Read::TDigestInfo(Default::default())])
            .with_options(OfType::TDigest(t_digest::v1::Options { compression: 20 })),
        Kind::Objects => contents::objects::profile(),
    }
}

/// The types that have a model for the linearizability checker.
pub fn modeled() -> impl Iterator<Item = PrimitiveKind> {
    PrimitiveKind::ALL.into_iter().filter(|kind| profile(*kind).reads.is_some())
}

/// The way in which tests use and check a primitive type.
#[derive(Default)]
pub struct Profile {
    /// The options of primitives that are created explicitly: limits that the workload reaches.
    pub options: Option<OfType>,
    /// Whether commands can have an expected version, and the model knows it.
    pub has_versions: bool,
    /// Whether the workload sends all commands in a session.
    pub(super) needs_session: bool,
    /// Reads that together cover the whole state, if the type has a model for the linearizability checker.
    pub(super) reads: Option<fn() -> Vec<Read>>,
    /// Creates the model of the contents, if the type has one.
    pub(super) contents: Option<NewModel>,
}

impl Profile {
    /// Whether the simulator compares the type with a model of its contents.
    pub const fn has_contents_model(&self) -> bool {
        self.contents.is_some()
    }

    fn of_histories(reads: fn() -> Vec<Read>) -> Self {
        Self { reads: Some(reads), ..Self::default() }
    }

    pub(super) fn with_options(self, options: OfType) -> Self {
        Self { options: Some(options), ..self }
    }

    pub(super) fn with_versions(self) -> Self {
        Self { has_versions: true, ..self }
    }

    pub(super) fn in_session(self) -> Self {
        Self { needs_session: true, ..self }
    }
}

/// Options with this maximum length, and a default TTL that ends during a run.
pub(super) const fn collection(max_len: u64) -> CollectionOptions {
    CollectionOptions { max_len, default_ttl_ms: 2_000 }
}

fn map_reads() -> Vec<Read> {
    KEYS.map(|key| Read::MapGet(map::v1::GetRequest { key: key.to_owned(), ..Default::default() })).into()
}

fn set_reads() -> Vec<Read> {
    KEYS.map(|key| Read::SetContains(set::v1::ContainsRequest { primitive: None, element: key.to_owned() }))
        .into()
}

fn stream_reads() -> Vec<Read> {
    vec![Read::StreamInfo(Default::default()), Read::StreamList(Default::default())]
}

fn bloom_reads() -> Vec<Read> {
    // The frequent items of the samples.
    let items = ["", "0", "1", "2", "same"].map(Bytes::from).to_vec();
    vec![Read::BloomContains(bloom::v1::ContainsRequest { primitive: None, items })]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_type_has_a_model_and_only_its_own_options() {
        for kind in PrimitiveKind::ALL {
            let profile = profile(kind);
            let has_model = profile.reads.is_some() || profile.has_contents_model();
            assert!(has_model || kind == PrimitiveKind::Keyspace, "{kind}");
            assert!(profile.options.is_none_or(|options| options.kind() == Some(kind)), "{kind}");
        }
    }
}
