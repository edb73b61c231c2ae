//! A `PartitionGroup` with the fields about sets, but no later ones. [`v1alpha1::PartitionGroup`] has all fields.
//!
//! The types here add these fields to [`crate::PartitionGroupSpec`] and [`crate::PartitionGroupStatus`], and
//! dereference to them.

use std::ops::{Deref, DerefMut};

use kube::core::ObjectMeta;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::v1alpha1;
pub use crate::v1alpha1::{Placement, SET_PARTITIONS_MAX, SetsStatus};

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
}

impl<'de> Deserialize<'de> for PartitionGroup {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        v1alpha1::manifest::deserialize::<D, v1alpha1::PartitionGroup>(from).map(Self::from)
    }
}

impl Serialize for PartitionGroup {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        v1alpha1::PartitionGroup::from(self.clone()).serialize(to)
    }
}

impl From<v1alpha1::PartitionGroup> for PartitionGroup {
    fn from(v1alpha1::PartitionGroup { metadata, spec, status }: v1alpha1::PartitionGroup) -> Self {
        Self {
            metadata,
            spec: PartitionGroupSpec {
                sets: spec.sets,
                balance_leaders: spec.balance_leaders,
                base: spec.into(),
            },
            status: status.map(|mut it| PartitionGroupStatus { sets: it.sets.take(), base: it.into() }),
        }
    }
}

impl From<PartitionGroup> for v1alpha1::PartitionGroup {
    fn from(PartitionGroup { metadata, spec, status }: PartitionGroup) -> Self {
        let PartitionGroupSpec { base, sets, balance_leaders } = spec;
        Self {
            metadata,
            spec: v1alpha1::PartitionGroupSpec { sets, balance_leaders, ..base.into() },
            status: status.map(|it| v1alpha1::PartitionGroupStatus { sets: it.sets, ..it.base.into() }),
        }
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
