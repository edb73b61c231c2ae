//! The custom resource definitions.

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::{
    CustomResourceDefinition, JSON, JSONSchemaProps, JSONSchemaPropsOrArray, JSONSchemaPropsOrBool,
};
use kube::CustomResourceExt;
use serde_json::json;

use crate::v1alpha1::{GroupClient, PartitionGroup, Primitive};

/// The definitions of all custom resources. Later versions append theirs.
pub fn crds() -> Vec<CustomResourceDefinition> {
    vec![definition::<PartitionGroup>(), definition::<Primitive>(), definition::<GroupClient>()]
}

/// The definition of one custom resource, with a schema that Kubernetes accepts without warnings.
fn definition<K: CustomResourceExt>() -> CustomResourceDefinition {
    let mut crd = K::crd();
    for version in &mut crd.spec.versions {
        if let Some(schema) = version.schema.as_mut().and_then(|schema| schema.open_api_v3_schema.as_mut()) {
            conform(schema);
            if let Some(spec) = schema.properties.as_mut().and_then(|fields| fields.get_mut("spec")) {
                crate::size::allow_units(spec);
            }
            // Helm and Flux treat an object without a status as ready.
            if let Some(status) = schema.properties.as_mut().and_then(|fields| fields.get_mut("status")) {
                status.default = Some(JSON(json!({"observedGeneration": -1})));
            }
        }
    }
    crd
}

/// Adapts a derived schema to Kubernetes. Removes:
/// - formats that Kubernetes does not know: it prints a warning for each;
/// - `nullable` for optional fields: without it, Kubernetes treats `null` like a missing field;
/// - line breaks in descriptions: `kubectl explain` wraps lines itself.
fn conform(schema: &mut JSONSchemaProps) {
    schema.nullable = None;
    schema.description = schema.description.take().map(|text| unwrapped(&text));
    if schema.format.as_deref().is_some_and(|format| !KNOWN_FORMATS.contains(&format)) {
        schema.format = None;
    }
    for_each_child(schema, &mut conform);
}

/// Joins the lines of each paragraph.
fn unwrapped(text: &str) -> String {
    let paragraphs = text.split("\n\n");
    let joined: Vec<_> = paragraphs.map(|paragraph| paragraph.replace('\n', " ")).collect();
    joined.join("\n\n")
}

/// The formats in our schemas that Kubernetes knows.
const KNOWN_FORMATS: [&str; 4] = ["int32", "int64", "double", "date-time"];

fn for_each_child(schema: &mut JSONSchemaProps, visit: &mut dyn FnMut(&mut JSONSchemaProps)) {
    for property in schema.properties.iter_mut().flat_map(|properties| properties.values_mut()) {
        visit(property);
    }
    if let Some(JSONSchemaPropsOrBool::Schema(values)) = schema.additional_properties.as_mut() {
        visit(values);
    }
    match schema.items.as_mut() {
        Some(JSONSchemaPropsOrArray::Schema(item)) => visit(item),
        Some(JSONSchemaPropsOrArray::Schemas(items)) => items.iter_mut().for_each(visit),
        None => {}
    }
}
