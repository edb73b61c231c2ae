//! A `PartitionGroup` with all fields of this version.
//!
//! Programs build [`crate::PartitionGroupSpec`] and [`crate::PartitionGroupStatus`] field by field, so these cannot get more
//! fields. The types here add the later ones, and dereference to them.

use std::borrow::Cow;
use std::ops::{Deref, DerefMut};

use k8s_openapi::NamespaceResourceScope;
use kube::Resource;
use kube::core::ObjectMeta;
use serde::de::Error as _;
use serde::ser::SerializeStruct as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::Value;

pub use crate::partition_group::sets::{Placement, SET_PARTITIONS_MAX, SetsStatus};
use crate::partition_group::sets::{SetsSpec, SetsStatusField};
use crate::validation::{Finding, Path};

/// The custom resource.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct PartitionGroup {
    /// The name, the namespace and the labels.
    pub metadata: ObjectMeta,
    /// The desired state.
    pub spec: PartitionGroupSpec,
    /// The observed state.
    pub status: Option<PartitionGroupStatus>,
}

/// Desired state of the group.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct PartitionGroupSpec {
    /// The other fields.
    #[serde(flatten)]
    pub base: crate::PartitionGroupSpec,
    /// Number of sets that the partitions share. `None`: on Kubernetes, each partition has its own pods.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sets: Option<u32>,
    /// Whether the nodes of a set spread leadership evenly. `None` means that they do.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub balance_leaders: Option<bool>,
}

/// Observed state of the group.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
#[non_exhaustive]
pub struct PartitionGroupStatus {
    /// The other fields.
    #[serde(flatten)]
    pub base: crate::PartitionGroupStatus,
    /// Where the partitions live, if they share sets.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sets: Option<SetsStatus>,
}

impl PartitionGroup {
    /// A group without a namespace and a status.
    pub fn new(name: &str, spec: impl Into<PartitionGroupSpec>) -> Self {
        let metadata = ObjectMeta { name: Some(name.to_owned()), ..ObjectMeta::default() };
        Self { metadata, spec: spec.into(), status: None }
    }

    /// The group without the later fields.
    pub fn into_base(self) -> crate::PartitionGroup {
        crate::PartitionGroup {
            metadata: self.metadata,
            spec: self.spec.base,
            status: self.status.map(|it| it.base),
        }
    }

    /// Whether the spec sets one of the later fields.
    pub const fn has_later_fields(&self) -> bool {
        self.spec.sets.is_some() || self.spec.balance_leaders.is_some()
    }

    /// Decodes the later fields and the others separately: `flatten` would lose the path of an error.
    pub(crate) fn decode(value: &Value) -> Result<Self, Finding> {
        #[derive(Deserialize)]
        struct Later {
            spec: SetsSpec,
            status: Option<SetsStatusField>,
        }

        let failed = |error: serde_path_to_error::Error<serde_json::Error>| Finding {
            path: Path::parse(&error.path().to_string()),
            message: error.inner().to_string(),
        };
        let base: crate::PartitionGroup = serde_path_to_error::deserialize(value.clone()).map_err(failed)?;
        let Later { spec, status } = serde_path_to_error::deserialize(value).map_err(failed)?;
        let mut group = Self::from(base);
        (group.spec.sets, group.spec.balance_leaders) = (spec.sets, spec.balance_leaders);
        if let Some((status, later)) = group.status.as_mut().zip(status) {
            status.sets = later.sets;
        }
        Ok(group)
    }
}

impl<'de> Deserialize<'de> for PartitionGroup {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let failed = |Finding { path, message }| D::Error::custom(format!("{path}: {message}"));
        Self::decode(&Value::deserialize(from)?).map_err(failed)
    }
}

impl Serialize for PartitionGroup {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        let mut fields = to.serialize_struct("PartitionGroup", 4 + usize::from(self.status.is_some()))?;
        fields.serialize_field("apiVersion", crate::API_VERSION)?;
        fields.serialize_field("kind", &Self::kind(&()))?;
        fields.serialize_field("metadata", &self.metadata)?;
        fields.serialize_field("spec", &self.spec)?;
        if let Some(status) = &self.status {
            fields.serialize_field("status", status)?;
        }
        fields.end()
    }
}

impl Resource for PartitionGroup {
    type DynamicType = ();
    type Scope = NamespaceResourceScope;

    fn kind(of: &()) -> Cow<'_, str> {
        crate::PartitionGroup::kind(of)
    }

    fn group(of: &()) -> Cow<'_, str> {
        crate::PartitionGroup::group(of)
    }

    fn version(of: &()) -> Cow<'_, str> {
        crate::PartitionGroup::version(of)
    }

    fn plural(of: &()) -> Cow<'_, str> {
        crate::PartitionGroup::plural(of)
    }

    fn meta(&self) -> &ObjectMeta {
        &self.metadata
    }

    fn meta_mut(&mut self) -> &mut ObjectMeta {
        &mut self.metadata
    }
}

impl From<crate::PartitionGroup> for PartitionGroup {
    fn from(group: crate::PartitionGroup) -> Self {
        Self { metadata: group.metadata, spec: group.spec.into(), status: group.status.map(Into::into) }
    }
}

impl From<crate::PartitionGroupSpec> for PartitionGroupSpec {
    fn from(base: crate::PartitionGroupSpec) -> Self {
        Self { base, sets: None, balance_leaders: None }
    }
}

impl From<crate::PartitionGroupStatus> for PartitionGroupStatus {
    fn from(base: crate::PartitionGroupStatus) -> Self {
        Self { base, sets: None }
    }
}

macro_rules! dereference_to_base {
    ($($name:ident),*) => {$(
        impl Deref for $name {
            type Target = crate::$name;

            fn deref(&self) -> &Self::Target {
                &self.base
            }
        }

        impl DerefMut for $name {
            fn deref_mut(&mut self) -> &mut Self::Target {
                &mut self.base
            }
        }
    )*};
}

dereference_to_base!(PartitionGroupSpec, PartitionGroupStatus);
