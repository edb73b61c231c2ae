//! End-to-end tests on a real Kubernetes cluster: Synod is installed with its chart and used from pods.
//!
//! `tests/e2e/run` builds and installs everything, then runs these tests. It uses the cluster of `KUBECONFIG`, or
//! starts one. Each test has its own namespace, so it can run alone and repeatedly. Some tests run side by side.
//! Those that disturb the operator or a Kubernetes node have the cluster for themselves.

mod access;
mod advice;
mod atomix;
mod backup;
mod clients;
mod datastore;
mod etcd_move;
mod helm;
mod hibernation;
mod history;
mod installations;
mod kubectl;
mod learner;
mod lifecycle;
mod local;
mod maintenance;
mod many_objects;
mod node_failures;
#[path = "../external/apiserver/objects.rs"]
mod objects;
mod operator;
mod pages;
mod placement;
mod plugin;
mod primitives;
mod protocols;
mod quorum;
mod reconciliation;
mod restored_namespace;
mod sample;
mod scale;
mod security;
mod sets;
mod settings;
mod shortage;
mod terminal;
mod turn;
mod tutorial;
mod unreadable;
mod verdicts;
mod volumes;
mod workload;

/// The group that most tests use: three partitions of three replicas.
const SAMPLE: &str = include_str!("../../config/samples/partitiongroup.yaml");

/// The sample primitives.
const PRIMITIVES: &str = include_str!("../../config/samples/primitive.yaml");

/// A group of one partition.
const SMALL: &str = "
apiVersion: synod.dev/v1alpha1
kind: PartitionGroup
metadata: {name: small}
spec:
  partitions: 1
  storage: {whenDeleted: Retain}
";

/// A group of one replica, which starts quickly.
const SINGLE: &str = "
apiVersion: synod.dev/v1alpha1
kind: PartitionGroup
metadata: {name: single}
spec:
  partitions: 1
  replicas: 1
";
