//! The custom resource `PartitionGroup`: N partitions with R replicas each.
#![expect(unreachable_pub, reason = "the derive of the schema repeats each struct inside a function")]

mod atomix_2019;
mod backup;
mod backup_rules;
mod backup_status;
mod canary;
mod configuration;
mod etcd;
mod etcd_rules;
mod limits;
mod metadata;
mod pod;
mod progress;
mod protocol;
mod recovery;
mod rules;
mod security;
mod service;
mod sets;
mod spec;
mod status;
mod storage;

pub use atomix_2019::Atomix2019Spec;
pub use backup::{
    BackupSpec, BootstrapSpec, CredentialsSpec, CredentialsType, EncryptionSpec, FromBackupSpec, LATEST,
    StoreSpec,
};
pub use backup_status::{BackupGap, BackupStatus, RestoreStatus, RestoredFrom, Verification};
pub use canary::CanaryStatus;
pub use configuration::Configuration;
pub use etcd::{EtcdAccess, EtcdSpec};
pub use limits::LimitsSpec;
pub use metadata::CommonMetadata;
pub use pod::{LogLevel, PodSpec, PullPolicy};
pub use progress::ProgressStatus;
pub use protocol::{ProtocolOptions, ProtocolSpec, ProtocolType, ReadConfirmation};
pub use recovery::{DataLoss, RecoverySpec};
pub use security::{AccessType, AuditLevel, NetworkPolicyMode, Revocation, SecuritySpec, TlsSpec, TlsType};
pub use service::{ServiceSpec, ServiceType};
pub use sets::{Placement, SET_PARTITIONS_MAX, SetsStatus};
pub use spec::{
    Durability, MEMBERS_MAX, PARTITIONS_MAX, PartitionGroup, PartitionGroupSpec, REPLICAS_MAX, UpdatePolicy,
    UpdateType,
};
pub use status::{
    MemberRole, MemberStatus, PartitionGroupStatus, PartitionPhase, PartitionStatus, StatusSummary,
};
pub use storage::{StorageSpec, VolumePolicy};

#[cfg(test)]
mod tests;
