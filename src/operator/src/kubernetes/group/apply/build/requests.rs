//! Default resource requests. The kubelet evicts pods without requests first, and gives them the least CPU time.

use std::collections::BTreeMap;
use std::sync::Arc;

use k8s_openapi::api::core::v1::{LimitRange, ResourceRequirements};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use synod_api::v1alpha1::PartitionGroupSpec;

const REQUESTS: [(&str, &str); 2] = [("cpu", "50m"), ("memory", "128Mi")];

/// The spec with default requests, unless it sets resources. A resource that a LimitRange of the namespace defaults gets
/// none: it would replace that default, and could violate the range. The API server gives a default to each resource
/// whose range for containers has a bound.
pub(crate) fn with_default_requests(
    spec: &PartitionGroupSpec,
    limit_ranges: &[Arc<LimitRange>],
) -> PartitionGroupSpec {
    let has_default = |resource: &str| {
        let mut ranges = limit_ranges.iter().flat_map(|range| &range.spec).flat_map(|spec| &spec.limits);
        ranges.any(|range| range.default_request.as_ref().is_some_and(|it| it.contains_key(resource)))
    };
    let missing = REQUESTS.into_iter().filter(|(resource, _)| !has_default(resource));
    let requests: BTreeMap<_, _> =
        missing.map(|(resource, amount)| (resource.to_owned(), Quantity(amount.to_owned()))).collect();
    let mut spec = spec.clone();
    if !requests.is_empty() {
        let default = ResourceRequirements { requests: Some(requests), ..ResourceRequirements::default() };
        spec.pod.get_or_insert_default().resources.get_or_insert(default);
    }
    spec
}
