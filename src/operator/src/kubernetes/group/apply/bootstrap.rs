//! Storage of the bootstrap configuration of a partition in an immutable ConfigMap.
//!
//! Creating the ConfigMap is the decision: if two operators decide concurrently, the API server accepts only one of
//! them. The ConfigMap is deleted with the group, so a new group of the same name is bootstrapped again. It does not
//! use data on volumes that were kept, because the data directory contains the UID of the group.

use std::collections::BTreeMap;
use std::fmt::Debug;

use k8s_openapi::api::core::v1::ConfigMap;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use kube::api::{ObjectMeta, PostParams};
use kube::{Api, Client};
use synod_api::v1alpha1::CommonMetadata;
use synod_api::{labels, names};
use synod_controller::membership::BootstrapConfiguration;
use synod_types::PartitionId;

use crate::kubernetes::apply::api_message;
use crate::kubernetes::common_metadata;

/// Entry of the ConfigMap with the configuration.
const KEY: &str = "bootstrap.json";

/// The key that release `cd5f0c6` used. The ConfigMap is immutable, so it keeps this key.
const FIRST_KEY: &str = "genesis.json";

/// Stores the bootstrap configurations of one group.
pub(crate) struct BootstrapStore<'a> {
    pub(crate) client: &'a Client,
    pub(crate) namespace: &'a str,
    pub(crate) group: &'a str,
    pub(crate) owner: &'a OwnerReference,
    pub(crate) common: &'a CommonMetadata,
}

/// A bootstrap configuration could not be saved or read.
#[derive(Debug, thiserror::Error)]
pub(crate) enum BootstrapError {
    #[error("cannot save the bootstrap configuration of partition {partition}: {}", api_message(source))]
    WriteFailed {
        partition: PartitionId,
        #[source]
        source: kube::Error,
    },
    #[error("cannot read the bootstrap configuration of partition {partition}: {problem}")]
    Unreadable { partition: PartitionId, problem: String },
    #[error("cannot serialize the bootstrap configuration of partition {partition}: {source}")]
    Json {
        partition: PartitionId,
        #[source]
        source: serde_json::Error,
    },
}

impl BootstrapStore<'_> {
    /// Saves the configuration of a partition unless one exists. Returns the stored configuration.
    pub(crate) async fn create_or_read(
        &self,
        partition: PartitionId,
        configuration: &BootstrapConfiguration,
    ) -> Result<BootstrapConfiguration, BootstrapError> {
        let failed = |source| BootstrapError::WriteFailed { partition, source };
        let name = names::partition(self.group, partition);
        let text = serde_json::to_string_pretty(configuration)
            .map_err(|source| BootstrapError::Json { partition, source })?;
        let mut config_map = ConfigMap {
            metadata: ObjectMeta {
                name: Some(name.clone()),
                labels: Some(labels::of_partition(self.group, partition)),
                owner_references: Some(vec![self.owner.clone()]),
                ..ObjectMeta::default()
            },
            data: Some(BTreeMap::from([(KEY.to_owned(), text)])),
            immutable: Some(true),
            ..ConfigMap::default()
        };
        common_metadata::add_recorded(&mut config_map.metadata, self.common);
        let api: Api<ConfigMap> = Api::namespaced(self.client.clone(), self.namespace);
        let parameters = PostParams {
            field_manager: Some(names::PARTITION_GROUP_FIELD_MANAGER.to_owned()),
            ..PostParams::default()
        };
        match api.create(&parameters, &config_map).await {
            Ok(_) => Ok(configuration.clone()),
            Err(kube::Error::Api(status)) if status.code == 409 => {
                let existing = api.get(&name).await.map_err(failed)?;
                let is_owned = existing
                    .metadata
                    .owner_references
                    .iter()
                    .flatten()
                    .any(|owner| owner.uid == self.owner.uid);
                if !is_owned {
                    let problem = format!(
                        "ConfigMap \"{name}\" exists and does not belong to this group: delete it, or create the \
                         group under another name"
                    );
                    return Err(BootstrapError::Unreadable { partition, problem });
                }
                read_configuration(&existing)
                    .map_err(|problem| BootstrapError::Unreadable { partition, problem })
            }
            Err(error) => Err(failed(error)),
        }
    }
}

/// Reads the configuration from a ConfigMap.
pub(crate) fn read_configuration(config_map: &ConfigMap) -> Result<BootstrapConfiguration, String> {
    let text = config_map.data.as_ref().and_then(|data| data.get(KEY).or(data.get(FIRST_KEY)));
    let text = text.ok_or_else(|| format!("the ConfigMap of the partition has no entry \"{KEY}\""))?;
    serde_json::from_str(text)
        .map_err(|error| format!("the ConfigMap of the partition has an invalid entry \"{KEY}\": {error}"))
}

#[cfg(test)]
mod tests {
    use synod_types::Limits;

    use super::*;

    #[test]
    fn read_configuration_accepts_the_entry_of_cd5f0c6() {
        let text = r#"{"founders": [{"id": 5, "node": "n", "peerAddress": "n:5680", "clientAddress": "n:5678"}],
            "partitions": 3, "slots": 32766, "limits": {"sessionResults": 10000}, "bornMs": 7}"#;
        let data = Some(BTreeMap::from([("genesis.json".to_owned(), text.to_owned())]));
        let read = read_configuration(&ConfigMap { data, ..ConfigMap::default() }).unwrap();
        assert_eq!((read.initial_members[0].id.get(), read.bootstrapped_ms), (5, 7));
    }

    #[test]
    fn read_configuration_rejects_missing_and_invalid_entries() {
        let config_map = |data: Option<&str>| ConfigMap {
            data: data.map(|text| BTreeMap::from([(KEY.to_owned(), text.to_owned())])),
            ..ConfigMap::default()
        };
        let configuration = BootstrapConfiguration::new(Vec::new(), 3, &Limits::default(), 7).unwrap();
        let text = serde_json::to_string(&configuration).unwrap();
        assert_eq!(read_configuration(&config_map(Some(&text))), Ok(configuration));
        assert!(read_configuration(&config_map(None)).unwrap_err().contains("no entry"));
        assert!(read_configuration(&config_map(Some("{}"))).unwrap_err().contains("invalid entry"));
    }
}
