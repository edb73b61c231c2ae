//! The spec of a `Primitive`.

use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use synod_types::DEFAULT_APPLICATION;

use super::PrimitiveStatus;
use super::options::*;
use super::rules::{
    application_is_immutable, group_is_immutable, group_name_is_valid, has_no_control_characters,
    kind_is_immutable, length_in_bytes_is_valid, name_is_immutable, options_are_of_kind,
};

/// Desired state of the primitive.
#[derive(CustomResource, KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[kube(
    group = "synod.dev",
    version = "v1alpha1",
    kind = "Primitive",
    plural = "primitives",
    shortname = "prim",
    category = "synod",
    namespaced,
    status = "PrimitiveStatus",
    derive = "PartialEq",
    doc = "A Primitive creates a map, queue, lock or another primitive in a PartitionGroup. It is optional: clients also create primitives on first use.",
    printcolumn(
        name = "Group",
        type_ = "string",
        json_path = ".spec.group",
        description = "PartitionGroup that contains the primitive"
    ),
    printcolumn(
        name = "Kind",
        type_ = "string",
        json_path = ".spec.kind",
        description = "Type of the primitive"
    ),
    printcolumn(
        name = "Ready",
        type_ = "string",
        json_path = r#".status.conditions[?(@.type=="Ready")].status"#,
        description = "Whether the primitive exists as declared"
    ),
    printcolumn(
        name = "Reason",
        type_ = "string",
        json_path = r#".status.conditions[?(@.type=="Ready")].reason"#,
        description = "Reason for the value of Ready"
    ),
    printcolumn(
        name = "Age",
        type_ = "date",
        json_path = ".metadata.creationTimestamp",
        description = "Time since the object was created"
    ),
    printcolumn(
        name = "Application",
        type_ = "string",
        json_path = ".spec.application",
        description = "Application that the primitive belongs to",
        priority = 1
    ),
    printcolumn(
        name = "Deletion",
        type_ = "string",
        json_path = ".spec.deletionPolicy",
        description = "Whether the primitive is kept when the object is deleted",
        priority = 1
    ),
    printcolumn(
        name = "Message",
        type_ = "string",
        json_path = r#".status.conditions[?(@.type=="Ready")].message"#,
        description = "Description of the state, and what to do if there is a problem",
        priority = 1
    ),
    validation = name_is_immutable(),
    validation = options_are_of_kind("map", "Map"),
    validation = options_are_of_kind("hash", "Hash"),
    validation = options_are_of_kind("keyspace", "Keyspace"),
    validation = options_are_of_kind("stream", "Stream"),
    validation = options_are_of_kind("bloom", "Bloom"),
    validation = options_are_of_kind("countMin", "CountMin"),
    validation = options_are_of_kind("topK", "TopK"),
    validation = options_are_of_kind("tDigest", "TDigest"),
    validation = options_are_of_kind("multiMap", "MultiMap"),
    validation = options_are_of_kind("list", "List"),
    validation = options_are_of_kind("queue", "Queue"),
    validation = options_are_of_kind("semaphore", "Semaphore"),
    validation = options_are_of_kind("counter", "Counter"),
    validation = options_are_of_kind("set", "Set"),
    validation = options_are_of_kind("indexedMap", "IndexedMap"),
    validation = options_are_of_kind("hyperloglog", "HyperLogLog"),
    validation = options_are_of_kind("objects", "Objects")
)]
#[serde(rename_all = "camelCase")]
pub struct PrimitiveSpec {
    /// Name of the PartitionGroup that contains the primitive, in the same namespace. Immutable.
    #[schemars(length(min = 1, max = crate::names::GROUP_NAME_MAX))]
    #[x_kube(validation = group_name_is_valid(), validation = group_is_immutable())]
    pub group: String,

    /// Type of the primitive: `Counter`, `Value`, `Map`, `MultiMap`, `Hash`, `Set`, `List`, `IndexedMap`, `Queue`,
    /// `Keyspace`, `Stream`, `Bloom`, `HyperLogLog`, `CountMin`, `TopK`, `TDigest`, `Objects`, `Lock`, `Semaphore` or `Election`.
    /// Immutable.
    #[x_kube(validation = kind_is_immutable())]
    pub kind: PrimitiveKind,

    /// Application that the primitive belongs to. Clients of the same application share its primitives. 1 to 255 bytes
    /// without control characters. Defaults to `default`. Immutable.
    #[serde(default = "default_application")]
    #[schemars(length(min = 1, max = crate::names::PRIMITIVE_NAME_BYTES_MAX))]
    #[x_kube(
        validation = length_in_bytes_is_valid(),
        validation = has_no_control_characters(),
        validation = application_is_immutable()
    )]
    pub application: String,

    /// Name of the primitive for clients. 1 to 255 bytes without control characters. Defaults to `metadata.name`.
    /// Immutable.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = crate::names::PRIMITIVE_NAME_BYTES_MAX))]
    #[x_kube(validation = length_in_bytes_is_valid(), validation = has_no_control_characters())]
    pub name: Option<String>,

    /// Whether to keep the primitive when this object is deleted. `Retain`: keep it with its data. `Delete`: delete
    /// it with its data. Defaults to Retain.
    #[serde(default)]
    pub deletion_policy: DeletionPolicy,

    /// Options of a `Keyspace`. Without this field, an existing keyspace keeps its options.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keyspace: Option<KeyspaceOptions>,

    /// Options of a `Map`. Without this field, an existing map keeps its options.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub map: Option<CacheOptions>,

    /// Options of a `Hash`. Without this field, an existing hash keeps its options.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hash: Option<CacheOptions>,

    /// Options of a `Stream`. Without this field, an existing stream keeps its options.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stream: Option<StreamOptions>,

    /// Options of a `Bloom`. They cannot change after the first item was added.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bloom: Option<BloomOptions>,

    /// Options of a `CountMin`. They cannot change after the first item was added.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub count_min: Option<CountMinOptions>,

    /// Options of a `TopK`. They cannot change after the first item was added.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub top_k: Option<TopKOptions>,

    /// Options of a `TDigest`. They cannot change after the first value was added.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub t_digest: Option<TDigestOptions>,

    /// Options of a `MultiMap`. Without this field, an existing primitive keeps its options.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub multi_map: Option<MultiMapOptions>,

    /// Options of a `List`. Without this field, an existing primitive keeps its options.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub list: Option<ListOptions>,

    /// Options of a `Queue`. Without this field, an existing primitive keeps its options.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub queue: Option<QueueOptions>,

    /// Options of a `Semaphore`. Without this field, an existing primitive keeps its options.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub semaphore: Option<SemaphoreOptions>,

    /// Options of a `Counter`. Without this field, an existing primitive keeps its options.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub counter: Option<CounterOptions>,

    /// Options of a `Set`. Without this field, an existing primitive keeps its options.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub set: Option<SetOptions>,

    /// Options of an `IndexedMap`. Without this field, an existing primitive keeps its options.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub indexed_map: Option<IndexedMapOptions>,

    /// Options of a `HyperLogLog`. They cannot change after the first item was added.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hyperloglog: Option<HyperLogLogOptions>,

    /// Options of `Objects`. Without this field, an existing primitive keeps its options.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub objects: Option<ObjectsOptions>,
}

impl Primitive {
    /// The name of the primitive for clients: `spec.name`, or the name of the object.
    pub fn primitive_name(&self) -> &str {
        let of_object = || self.metadata.name.as_deref().unwrap_or_default();
        self.spec.name.as_deref().unwrap_or_else(of_object)
    }
}

/// Declares the types, and their conversions from and to those of `synod_types`.
macro_rules! kinds {
    ($($(#[doc = $doc:tt])* $Kind:ident,)+) => {
        /// The type of a primitive, with the spelling of manifests.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema)]
        pub enum PrimitiveKind {
            $($(#[doc = $doc])* $Kind,)+
        }

        impl From<PrimitiveKind> for synod_types::PrimitiveKind {
            fn from(kind: PrimitiveKind) -> Self {
                match kind { $(PrimitiveKind::$Kind => Self::$Kind,)+ }
            }
        }

        impl From<synod_types::PrimitiveKind> for PrimitiveKind {
            fn from(kind: synod_types::PrimitiveKind) -> Self {
                match kind { $(synod_types::PrimitiveKind::$Kind => Self::$Kind,)+ }
            }
        }
    };
}

kinds! {
    /// A 64-bit signed number.
    Counter,
    /// One versioned byte string.
    Value,
    /// A map from strings to byte strings, distributed over all partitions by key.
    Map,
    /// A set of strings, distributed over all partitions by element.
    Set,
    /// A read-write lock with fencing tokens.
    Lock,
    /// A leader election.
    Election,
    /// A map from strings to sets of strings, distributed over all partitions by key.
    MultiMap,
    /// A map from strings to small maps, distributed over all partitions by key.
    Hash,
    /// A sequence of byte strings.
    List,
    /// A map whose entries also have a permanent index.
    IndexedMap,
    /// A queue of byte strings, which are delivered until they are acknowledged.
    Queue,
    /// A number of permits, with fencing tokens.
    Semaphore,
    /// Byte keys in order, with their history.
    Keyspace,
    /// A log of messages with subjects, which consumers read at their own pace.
    Stream,
    /// A set of items that can only be tested, in a few bits for each.
    Bloom,
    /// The estimated number of different items.
    HyperLogLog,
    /// The estimated count of each item.
    CountMin,
    /// The most frequent items.
    TopK,
    /// The estimated distribution of numbers.
    TDigest,
    /// Large byte strings under names.
    Objects,
}

/// Whether to keep a primitive when its object is deleted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum DeletionPolicy {
    /// Keep the primitive with its data.
    #[default]
    Retain,
    /// Delete the primitive with its data.
    Delete,
}

fn default_application() -> String {
    DEFAULT_APPLICATION.to_owned()
}
