//! Applies `spec.service` to the Services of a group.

use k8s_openapi::api::core::v1::Service;
use kube::ResourceExt as _;
use synod_api::v1alpha1::{PartitionGroupSpec, ServiceType};

pub(crate) fn apply(services: &mut [Service], of_group: &str, spec: &PartitionGroupSpec) {
    let Some(settings) = &spec.service else { return };
    // `Local` keeps the address of the client, for the NetworkPolicy and the audit log. But a load balancer then uses each
    // Kubernetes node that has any pod of the group, so all pods must serve all ports.
    let policy = if spec.etcd.is_none() || spec.partitions == 1 { "Local" } else { "Cluster" };
    for service in services {
        let is_of_group = service.name_any() == of_group;
        service.labels_mut().extend(settings.labels.clone());
        let annotations = if is_of_group { &settings.annotations } else { &settings.partition_annotations };
        service.annotations_mut().extend(annotations.clone());
        let Some(spec) = service.spec.as_mut().filter(|_| is_of_group) else { continue };
        match settings.service_type {
            ServiceType::NodePort => spec.type_ = Some("NodePort".to_owned()),
            ServiceType::LoadBalancer => {
                spec.type_ = Some("LoadBalancer".to_owned());
                spec.external_traffic_policy = Some(policy.to_owned());
            }
            _ => {}
        }
    }
}
