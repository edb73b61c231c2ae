//! The fields of the custom resources, and the values of the chart.

use std::path::Path;

use serde_json::Value;
use synod_tests::interface::{BOUNDS, Interface, sources};

#[test]
fn resource_fields_of_the_last_release_exist() {
    let mut interface = Interface::default();
    for file in sources().join("crds").read_dir().unwrap() {
        let crd = read(&file.unwrap().path());
        let names = &crd["spec"]["names"];
        for version in items(&crd["spec"]["versions"]).filter(|version| version["served"] == true) {
            let name = format!("{}/{}", text(&crd["metadata"]["name"]), text(&version["name"]));
            let aliases = items(&names["shortNames"]).chain(items(&names["categories"]));
            interface.add(&name, aliases.chain([&names["kind"]]).map(|name| format!("name={}", text(name))));
            let subresources = members(&version["subresources"]);
            interface.add(&name, subresources.map(|(name, _)| format!("subresource={name}")));
            let schema = &version["schema"]["openAPIV3Schema"];
            describe(
                &format!("{}/{} ", text(&names["kind"]), text(&version["name"])),
                schema,
                schema,
                &mut interface,
            );
        }
    }
    interface.check("resources");
}

#[test]
fn chart_values_of_the_last_release_exist() {
    let chart = sources().join("charts/synod");
    let mut interface = Interface::default();
    let schema = read(&chart.join("values.schema.json"));
    describe("", &schema, &schema, &mut interface);
    defaults("", &read(&chart.join("values.yaml")), &mut interface);
    interface.check("chart");
}

/// Adds the field at `path` and all fields below it.
fn describe(path: &str, schema: &Value, root: &Value, interface: &mut Interface) {
    if let Some(reference) = schema["$ref"].as_str() {
        describe(path, root.pointer(reference.trim_start_matches('#')).unwrap(), root, interface);
    }
    let item = if path.is_empty() || path.ends_with(' ') { format!("{path}.") } else { path.to_owned() };
    let types = items(&schema["type"]).chain(Some(&schema["type"]).filter(|name| name.is_string()));
    interface.add(&item, types.map(text));
    if schema["x-kubernetes-int-or-string"] == true {
        interface.add(&item, ["integer", "string"].map(str::to_owned));
    }
    interface.add(&item, items(&schema["enum"]).map(|value| format!("allows={}", text(value))));
    interface.add(&item, items(&schema["required"]).map(|field| format!("requires={}", text(field))));
    let bounds = BOUNDS.iter().filter_map(|name| Some(format!("{name}={}", schema[name].as_f64()?)));
    interface.add(&item, bounds);
    for (name, field) in members(&schema["properties"]) {
        describe(&format!("{path}.{name}"), field, root, interface);
    }
    for (keyword, suffix) in [("items", "[]"), ("additionalProperties", ".*")] {
        if schema[keyword].is_object() {
            describe(&format!("{path}{suffix}"), &schema[keyword], root, interface);
        }
    }
}

/// Adds the keys of `values.yaml`.
fn defaults(path: &str, values: &Value, interface: &mut Interface) {
    for (name, value) in members(values) {
        let path = format!("{path}.{name}");
        defaults(&path, value, interface);
        interface.add(path, ["default".to_owned()]);
    }
}

/// The first document of a file. Only the admission policy has a second one.
fn read(path: &Path) -> Value {
    let text = std::fs::read_to_string(path).unwrap();
    serde::Deserialize::deserialize(serde_yaml::Deserializer::from_str(&text).next().unwrap()).unwrap()
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn members(object: &Value) -> impl Iterator<Item = (&String, &Value)> {
    object.as_object().into_iter().flatten()
}

fn text(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}
