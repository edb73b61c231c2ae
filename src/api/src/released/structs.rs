//! The structs that programs build field by field. They cannot get more fields.

use std::borrow::Cow;
use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{
    Affinity, EnvVar, LocalObjectReference, PodSecurityContext, ResourceRequirements, Toleration,
    TopologySpreadConstraint,
};
use k8s_openapi::api::networking::v1::NetworkPolicyPeer;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, ObjectMeta, Time};
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::{
    AccessType, AuditLevel, BackupSpec, BackupStatus, BootstrapSpec, CanaryStatus, Configuration, DataLoss,
    Durability, LogLevel, MemberRole, NetworkPolicyMode, PartitionPhase, ProtocolType, PullPolicy,
    ReadConfirmation, RestoredFrom, ServiceSpec, TlsType, UpdateType, VolumePolicy, v1alpha1,
};

/// Defines structs that have the encoding and the schema of the complete struct with their name, so nothing is derived twice.
/// `=>` names the conversion of a field. `lacks` lists the fields that only the complete struct has.
macro_rules! adapters {
    ($(
        $(#[$derive:meta])?
        $name:ident { $($field:ident: $type:ty $(=> $convert:path)?,)* } $(lacks($($later:ident),*))?;
    )*) => {$(
        #[doc = concat!("An earlier form of [`v1alpha1::", stringify!($name), "`], which has all fields.")]
        #[derive(Clone, Debug, PartialEq)]
        $(#[$derive])?
        pub struct $name {$(
            #[doc = concat!("As in [`v1alpha1::", stringify!($name), "`].")]
            pub $field: $type,
        )*}

        impl From<v1alpha1::$name> for $name {
            fn from(v1alpha1::$name { $($field,)* .. }: v1alpha1::$name) -> Self {
                $($(let $field = $convert($field);)?)*
                Self { $($field,)* }
            }
        }

        impl From<$name> for v1alpha1::$name {
            fn from($name { $($field,)* }: $name) -> Self {
                $($(let $field = $convert($field);)?)*
                Self { $($field,)* $($($later: Default::default(),)*)? }
            }
        }

        impl Serialize for $name {
            fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
                v1alpha1::$name::from(self.clone()).serialize(to)
            }
        }

        impl<'de> Deserialize<'de> for $name {
            fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
                v1alpha1::$name::deserialize(from).map(Self::from)
            }
        }

        impl JsonSchema for $name {
            fn inline_schema() -> bool {
                v1alpha1::$name::inline_schema()
            }

            fn schema_name() -> Cow<'static, str> {
                v1alpha1::$name::schema_name()
            }

            fn json_schema(generator: &mut SchemaGenerator) -> Schema {
                v1alpha1::$name::json_schema(generator)
            }
        }
    )*};
}

fn optional<A, B: From<A>>(value: Option<A>) -> Option<B> {
    value.map(B::from)
}

fn each<A, B: From<A>>(values: Vec<A>) -> Vec<B> {
    values.into_iter().map(B::from).collect()
}

adapters! {
    PartitionGroup {
        metadata: ObjectMeta,
        spec: PartitionGroupSpec => From::from,
        status: Option<PartitionGroupStatus> => optional,
    };

    PartitionGroupSpec {
        partitions: u32,
        replicas: u32,
        protocol: ProtocolSpec => From::from,
        durability: Option<Durability>,
        storage: StorageSpec => From::from,
        backup: Option<BackupSpec>,
        bootstrap: Option<BootstrapSpec>,
        limits: Option<LimitsSpec> => optional,
        security: SecuritySpec => From::from,
        etcd: Option<EtcdSpec> => optional,
        atomix_2019: Option<Atomix2019Spec> => optional,
        pod: Option<PodSpec> => optional,
        service: Option<ServiceSpec>,
        update_policy: UpdatePolicy => From::from,
        feature_level: Option<u32>,
        recovery: Vec<RecoverySpec> => each,
        paused: bool,
    } lacks(sets, balance_leaders, max_sets, common_metadata, hibernated, disruption_budgets);

    #[derive(Default, Eq)]
    UpdatePolicy {
        update_type: UpdateType,
    };

    #[derive(Default, Eq)]
    LimitsSpec {
        request_bytes: Option<u64>,
        key_bytes: Option<u64>,
        value_bytes: Option<u64>,
        transaction_operations: Option<u64>,
        sessions: Option<u64>,
        session_result_bytes: Option<u64>,
        session_results: Option<u64>,
        waiters: Option<u64>,
        history_changes: Option<u64>,
        history_bytes: Option<u64>,
        state_bytes: Option<u64>,
        object_bytes: Option<u64>,
    } lacks(message_bytes, application_bytes);

    #[derive(Default, Eq)]
    ProtocolSpec {
        protocol: ProtocolType,
        accept_quorum: Option<u32>,
        reads: Option<ReadConfirmation>,
        raft: Option<ProtocolOptions> => optional,
        log: Option<ProtocolOptions> => optional,
        paxos: Option<ProtocolOptions> => optional,
    };

    #[derive(Eq)]
    ProtocolOptions {
        heartbeat_ms: u32,
        election_timeout_ms: u32,
        snapshot_log_bytes: u64,
        log_tail_bytes: u64,
    };

    #[derive(Eq)]
    StorageSpec {
        size: String,
        storage_class_name: Option<String>,
        labels: BTreeMap<String, String>,
        annotations: BTreeMap<String, String>,
        when_deleted: VolumePolicy,
        when_scaled: VolumePolicy,
        restore_from: Option<String>,
    } lacks(when_node_lost);

    #[derive(Default)]
    SecuritySpec {
        tls: TlsSpec => From::from,
        access: AccessType,
        audit: AuditLevel,
        clients: Option<Vec<NetworkPolicyPeer>>,
        network_policy: NetworkPolicyMode,
    } lacks(revoked);

    #[derive(Default, Eq)]
    TlsSpec {
        tls_type: TlsType,
        secret_name: Option<String>,
    };

    #[derive(Eq)]
    EtcdSpec {
        keyspace: String,
        history_hours: u32,
        progress_interval_ms: Option<u32>,
        allowed_origins: Option<Vec<String>>,
    } lacks(access, tls_secret_name, plain_text, advertise_urls, public_member_list, await_import, revisions_by_clock);

    #[derive(Default, Eq)]
    Atomix2019Spec {};

    #[derive(Default)]
    PodSpec {
        image: Option<String>,
        image_pull_policy: Option<PullPolicy>,
        log_level: Option<LogLevel>,
        image_pull_secrets: Vec<LocalObjectReference>,
        resources: Option<ResourceRequirements>,
        labels: BTreeMap<String, String>,
        annotations: BTreeMap<String, String>,
        env: Vec<EnvVar>,
        node_selector: BTreeMap<String, String>,
        affinity: Option<Affinity>,
        tolerations: Vec<Toleration>,
        topology_spread_constraints: Vec<TopologySpreadConstraint>,
        priority_class_name: Option<String>,
        service_account_name: Option<String>,
        security_context: Option<PodSecurityContext>,
    };

    #[derive(Eq)]
    RecoverySpec {
        partition: u32,
        survivor: String,
        accept_data_loss: DataLoss,
    };

    #[derive(Default)]
    PartitionGroupStatus {
        observed_generation: Option<i64>,
        applied_generation: Option<i64>,
        adopted_from: Option<String>,
        conditions: Vec<Condition>,
        canary: Option<CanaryStatus>,
        replicas: u32,
        selector: String,
        ready_partitions: u32,
        members: u32,
        ready_members: u32,
        summary: StatusSummary => From::from,
        fault_tolerance: String,
        version: Option<String>,
        feature_level: Option<u32>,
        ca_pem: Option<String>,
        backup: Option<BackupStatus>,
        restored_from: Option<RestoredFrom>,
        partitions: Vec<PartitionStatus> => each,
        configurations: Vec<Configuration>,
    } lacks(sets, restore, progress, service, revoked_users);

    #[derive(Default, Eq)]
    StatusSummary {
        partitions: String,
        members: String,
    };

    PartitionStatus {
        id: u32,
        phase: PartitionPhase,
        leader: Option<String>,
        term: u64,
        members: Vec<MemberStatus> => each,
        bootstrapped_at: Option<Time>,
        recovered_from: Option<String>,
    };

    #[derive(Eq)]
    MemberStatus {
        id: String,
        node: String,
        role: MemberRole,
        ready: bool,
        lag: u64,
        version: Option<String>,
        endpoint: Option<String>,
        message: Option<String>,
    };
}
