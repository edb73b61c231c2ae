//! `spec.atomix2019`: the protocol of Atomix clients of 2019.

use kube::KubeSchema;
use serde::{Deserialize, Serialize};

/// The protocol of Atomix clients of 2019, on port 5677 of the replicas.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Atomix2019Spec {}
