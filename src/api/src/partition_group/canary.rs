//! `status.canary`: the group that tries a new image of the operator first.

use kube::KubeSchema;
use serde::{Deserialize, Serialize};

/// The state of the first partition that gets a new image of the operator.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct CanaryStatus {
    /// The image that partition 0 of this group gets before all other partitions of all groups.
    pub image: String,

    /// Whether all replicas of that partition have become ready with the image. Until then, the other groups wait.
    #[serde(default)]
    pub passed: bool,
}

impl CanaryStatus {
    /// The state for an image.
    pub fn new(image: impl Into<String>, passed: bool) -> Self {
        Self { image: image.into(), passed }
    }
}
