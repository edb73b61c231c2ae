//! The options of primitives, from their specs.

use synod_api::v1alpha1::{EvictionPolicy, EvictionSpec, StreamOptions, StreamRetention};
use synod_proto::primitive::v1::eviction::Policy;
use synod_proto::primitive::v1::options::OfType;
use synod_proto::primitive::v1::{CollectionOptions, Eviction, Options, TtlOptions};
use synod_proto::{
    bloom, count_min, hash, hyperloglog, keyspace, map, queue, semaphore, stream, t_digest, top_k,
};

/// The options in the spec of a primitive.
pub fn options_of(primitive: &synod_api::v1alpha1::Primitive) -> Option<Options> {
    let spec = &primitive.spec;
    // The CRD allows only the options of the kind.
    let options = [
        spec.keyspace.map(|options| {
            OfType::Keyspace(keyspace::v1::Options {
                history: options.history,
                max_age_ms: options.max_age_ms,
            })
        }),
        spec.map.map(|options| OfType::Map(map::v1::Options { eviction: options.eviction.map(eviction) })),
        spec.hash.map(|options| OfType::Hash(hash::v1::Options { eviction: options.eviction.map(eviction) })),
        spec.stream.as_ref().map(|options| OfType::Stream(stream_options(options))),
        spec.bloom.map(|options| {
            let (capacity, errors_per_million) = (options.capacity.into(), options.errors_per_million);
            OfType::Bloom(bloom::v1::Options { capacity, errors_per_million })
        }),
        spec.count_min.map(|options| {
            OfType::CountMin(count_min::v1::Options { width: options.width, depth: options.depth })
        }),
        spec.top_k.map(|options| {
            let synod_api::v1alpha1::TopKOptions { k, width, depth, decay_percent } = options;
            OfType::TopK(top_k::v1::Options { k, width: width.unwrap_or(0), depth, decay_percent })
        }),
        spec.t_digest
            .map(|options| OfType::TDigest(t_digest::v1::Options { compression: options.compression })),
        spec.multi_map.map(|it| OfType::Multimap(collection(it.max_len, it.default_ttl_ms))),
        spec.counter.map(|it| OfType::Counter(TtlOptions { default_ttl_ms: it.default_ttl_ms })),
        spec.set.map(|it| OfType::Set(TtlOptions { default_ttl_ms: it.default_ttl_ms })),
        spec.indexed_map.map(|it| OfType::IndexedMap(collection(it.max_len, it.default_ttl_ms))),
        spec.hyperloglog
            .map(|options| OfType::Hyperloglog(hyperloglog::v1::Options { precision: options.precision })),
        spec.list.map(|it| OfType::List(collection(it.max_len, it.default_ttl_ms))),
        spec.objects.map(|it| OfType::Objects(collection(it.max_len, it.default_ttl_ms))),
        spec.queue.map(|synod_api::v1alpha1::QueueOptions { max_len, default_ttl_ms, max_deliveries }| {
            OfType::Queue(queue::v1::Options {
                max_len,
                default_ttl_ms,
                max_deliveries,
                ..Default::default()
            })
        }),
        spec.semaphore.map(|options| OfType::Semaphore(semaphore::v1::Options { limit: options.limit })),
    ];
    options.into_iter().flatten().next().map(|options| Options { of_type: Some(options) })
}

const fn collection(max_len: u64, default_ttl_ms: u64) -> CollectionOptions {
    CollectionOptions { max_len, default_ttl_ms }
}

fn stream_options(options: &StreamOptions) -> stream::v1::Options {
    let retention = match options.retention {
        StreamRetention::Limits => stream::v1::Retention::Limits,
        StreamRetention::Interest => stream::v1::Retention::Interest,
        StreamRetention::WorkQueue => stream::v1::Retention::WorkQueue,
    };
    stream::v1::Options {
        subjects: options.subjects.clone(),
        retention: retention.into(),
        max_messages: options.max_messages,
        max_bytes: options.max_bytes,
        max_messages_per_subject: options.max_messages_per_subject,
        max_age_ms: options.max_age_ms,
        max_message_bytes: options.max_message_bytes,
        max_consumers: options.max_consumers,
        reject_new: options.reject_new,
        discard_old: options.discard_old,
        duplicate_window_ms: options.duplicate_window_ms,
    }
}

fn eviction(EvictionSpec { max_entries, max_bytes, policy, default_ttl_ms }: EvictionSpec) -> Eviction {
    let policy = match policy {
        EvictionPolicy::LeastRecentlyUsed => Policy::LeastRecentlyUsed,
        EvictionPolicy::LeastFrequentlyUsed => Policy::LeastFrequentlyUsed,
        EvictionPolicy::Oldest => Policy::Oldest,
    };
    Eviction {
        max_entries: max_entries.unwrap_or(0),
        max_bytes: max_bytes.unwrap_or(0),
        policy: policy.into(),
        default_ttl_ms: default_ttl_ms.unwrap_or(0),
    }
}

#[cfg(test)]
mod tests {
    use prost::Message as _;
    use serde_json::json;
    use synod_types::PrimitiveKind;

    use super::*;

    /// Options of a type must not exist only on the wire, or be dropped between the spec and the wire.
    #[test]
    fn options_of_every_type_can_be_declared() {
        let has_options = |kind: &PrimitiveKind| {
            let mut empty = Vec::new();
            prost::encoding::message::encode(kind.number() * 100, &(), &mut empty);
            Options::decode(&*empty).unwrap().of_type.is_some()
        };
        let mut on_wire: Vec<_> = PrimitiveKind::ALL.into_iter().filter(has_options).collect();

        let crd = serde_json::to_value(&synod_api::crds()[1]).unwrap();
        let schema = &crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"];
        let declare = |field: &String| {
            let mut spec = json!({"group": "sample", "kind": "Map"});
            let required = schema["properties"][field]["required"].as_array().into_iter().flatten();
            spec[field] = required
                .map(|name| (name.as_str().unwrap().to_owned(), json!(1)))
                .collect::<serde_json::Map<_, _>>()
                .into();
            let primitive = synod_api::v1alpha1::Primitive::new("name", serde_json::from_value(spec).ok()?);
            options_of(&primitive)?.of_type?.kind()
        };
        let mut declared: Vec<_> =
            schema["properties"].as_object().unwrap().keys().filter_map(declare).collect();
        on_wire.sort_by_key(|kind| kind.number());
        declared.sort_by_key(|kind| kind.number());
        assert!(on_wire.len() > 10);
        assert_eq!(declared, on_wire);
    }
}
