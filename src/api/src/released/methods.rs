//! The methods and traits of the earlier structs.

use std::borrow::Cow;

use k8s_openapi::NamespaceResourceScope;
use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use kube::core::object::{HasSpec, HasStatus};
use kube::core::{ApiResource, ObjectMeta};
use kube::{CustomResourceExt, Resource};
use synod_types::{FeatureLevel, Limits, PartitionId};

use super::{
    EtcdSpec, LimitsSpec, PartitionGroup, PartitionGroupSpec, PartitionGroupStatus, ProtocolOptions,
    ProtocolSpec, StorageSpec, latest,
};
use crate::{FromBackupSpec, Problem, ProtocolType, v1alpha1};

macro_rules! resources {
    ($($group:ty),*) => {$(
        impl $group {
            /// As [`v1alpha1::PartitionGroup::validate`].
            pub fn validate(&self) -> Vec<Problem> {
                v1alpha1::PartitionGroup::from(self.clone()).validate()
            }

            /// As [`v1alpha1::PartitionGroup::validate_update`].
            pub fn validate_update(&self, old: &Self) -> Vec<Problem> {
                v1alpha1::PartitionGroup::from(self.clone()).validate_update(&old.clone().into())
            }
        }

        impl Resource for $group {
            type DynamicType = ();
            type Scope = NamespaceResourceScope;

            fn kind(of: &()) -> Cow<'_, str> {
                v1alpha1::PartitionGroup::kind(of)
            }

            fn group(of: &()) -> Cow<'_, str> {
                v1alpha1::PartitionGroup::group(of)
            }

            fn version(of: &()) -> Cow<'_, str> {
                v1alpha1::PartitionGroup::version(of)
            }

            fn plural(of: &()) -> Cow<'_, str> {
                v1alpha1::PartitionGroup::plural(of)
            }

            fn meta(&self) -> &ObjectMeta {
                &self.metadata
            }

            fn meta_mut(&mut self) -> &mut ObjectMeta {
                &mut self.metadata
            }
        }
    )*};
}

resources!(PartitionGroup, latest::PartitionGroup);

impl PartitionGroup {
    /// A group without a namespace and a status.
    pub fn new(name: &str, spec: PartitionGroupSpec) -> Self {
        v1alpha1::PartitionGroup::new(name, spec.into()).into()
    }
}

/// The definition has all fields, so a program that installs it removes none from the stored groups.
impl CustomResourceExt for PartitionGroup {
    fn crd() -> CustomResourceDefinition {
        v1alpha1::PartitionGroup::crd()
    }

    fn crd_name() -> &'static str {
        v1alpha1::PartitionGroup::crd_name()
    }

    fn api_resource() -> ApiResource {
        v1alpha1::PartitionGroup::api_resource()
    }

    fn shortnames() -> &'static [&'static str] {
        v1alpha1::PartitionGroup::shortnames()
    }
}

impl HasSpec for PartitionGroup {
    type Spec = PartitionGroupSpec;

    fn spec(&self) -> &Self::Spec {
        &self.spec
    }

    fn spec_mut(&mut self) -> &mut Self::Spec {
        &mut self.spec
    }
}

impl HasStatus for PartitionGroup {
    type Status = PartitionGroupStatus;

    fn status(&self) -> Option<&Self::Status> {
        self.status.as_ref()
    }

    fn status_mut(&mut self) -> &mut Option<Self::Status> {
        &mut self.status
    }
}

impl PartitionGroupSpec {
    /// The limits of each partition: the values that the spec sets, and the defaults for the others.
    pub fn limits(&self) -> Limits {
        self.complete().limits()
    }

    /// The highest feature level to which partitions can be raised, if there is one.
    pub fn feature_level_max(&self) -> Option<FeatureLevel> {
        self.complete().feature_level_max()
    }

    /// The backup from which the group starts, if there is one.
    pub fn backup_to_restore(&self) -> Option<&FromBackupSpec> {
        Some(&self.bootstrap.as_ref()?.from_backup)
    }

    /// The settings for etcd clients, if the partition has their keyspace.
    pub fn etcd_of(&self, partition: PartitionId) -> Option<&EtcdSpec> {
        self.complete().etcd_of(partition).and(self.etcd.as_ref())
    }

    fn complete(&self) -> v1alpha1::PartitionGroupSpec {
        self.clone().into()
    }
}

impl PartitionGroupStatus {
    /// Computes all totals from `partitions`. `expected` is the number of partitions in the spec.
    pub fn count(&mut self, expected: u32) {
        let mut status = v1alpha1::PartitionGroupStatus::from(std::mem::take(self));
        status.count(expected);
        *self = status.into();
    }
}

impl LimitsSpec {
    /// The limits that are set, and the defaults for the others.
    pub fn resolve(self) -> Limits {
        v1alpha1::LimitsSpec::from(self).resolve()
    }
}

impl ProtocolSpec {
    /// The options of the selected protocol, if the spec has any.
    pub const fn options(&self) -> Option<&ProtocolOptions> {
        match self.protocol {
            ProtocolType::Raft => self.raft.as_ref(),
            ProtocolType::Log => self.log.as_ref(),
            ProtocolType::Paxos => self.paxos.as_ref(),
        }
    }
}

impl Default for ProtocolOptions {
    fn default() -> Self {
        v1alpha1::ProtocolOptions::default().into()
    }
}

impl Default for StorageSpec {
    fn default() -> Self {
        v1alpha1::StorageSpec::default().into()
    }
}
