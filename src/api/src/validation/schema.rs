//! Schemas in the form that the validation uses. Only the keywords of our custom resources are supported.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde::de::IgnoredAny;

/// The schema of a value.
#[derive(Debug)]
pub(crate) enum Node {
    /// An object with fixed fields.
    Object { fields: BTreeMap<String, Node>, required: Vec<String> },
    /// A map with arbitrary keys.
    Map { values: Box<Node>, entries_max: Option<usize> },
    /// A list.
    List { items: Box<Node>, items_max: Option<usize>, unique: Unique },
    /// A string. If `allowed` is not empty, the string must be one of its items. Lengths are in characters.
    Text { allowed: Vec<String>, length_min: usize, length_max: Option<usize> },
    /// An integer.
    Integer { min: Option<i64>, max: Option<i64> },
    /// An integer, or a string with a unit. A rule checks the bounds of the string.
    Size { min: Option<i64>, max: Option<i64> },
    /// `true` or `false`.
    Boolean,
    /// An integer or a string.
    IntegerOrText,
    /// Any value.
    Any,
}

/// Which duplicates a list rejects.
#[derive(Debug)]
pub(crate) enum Unique {
    /// No duplicates are rejected.
    No,
    /// Equal items.
    Items,
    /// Items with equal values in these fields.
    By(Vec<String>),
}

/// The keywords of a custom resource definition. Parsing fails on any other keyword, because it could restrict values.
#[derive(Deserialize, Default)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
pub(crate) struct Schema {
    r#type: Option<String>,
    properties: BTreeMap<String, Schema>,
    additional_properties: Option<Box<Schema>>,
    required: Vec<String>,
    items: Option<Box<Schema>>,
    r#enum: Vec<String>,
    minimum: Option<i64>,
    maximum: Option<i64>,
    pattern: Option<String>,
    min_length: usize,
    max_length: Option<usize>,
    max_items: Option<usize>,
    max_properties: Option<usize>,
    #[serde(rename = "x-kubernetes-int-or-string")]
    int_or_string: bool,
    #[serde(rename = "x-kubernetes-list-type")]
    list_type: Option<String>,
    #[serde(rename = "x-kubernetes-list-map-keys")]
    list_map_keys: Vec<String>,

    // These do not restrict the structure.
    #[serde(rename = "title")]
    _title: IgnoredAny,
    #[serde(rename = "description")]
    _description: IgnoredAny,
    #[serde(rename = "default")]
    _default: IgnoredAny,
    #[serde(rename = "format")]
    _format: IgnoredAny,
    #[serde(rename = "x-kubernetes-validations")]
    _validations: IgnoredAny,
}

/// The schema of a whole object: the schema of its custom resource, `apiVersion`, `kind` and `metadata`.
pub(crate) fn object_of(schema: Schema) -> Result<Node, String> {
    let Node::Object { mut fields, mut required } = compile(schema, "")? else {
        return Err("the schema of a custom resource must be an object".to_owned());
    };
    fields.extend([("apiVersion", text()), ("kind", text()), ("metadata", metadata())].map(named));
    required.push("metadata".to_owned());
    Ok(Node::Object { fields, required })
}

/// The schema of `metadata` (`ObjectMeta` in the Kubernetes API), which custom resource definitions do not contain.
fn metadata() -> Node {
    let map = || Node::Map { values: Box::new(text()), entries_max: None };
    let list = |items| Node::List { items: Box::new(items), items_max: None, unique: Unique::No };
    let integer = || Node::Integer { min: None, max: None };
    let fields = [
        ("annotations", map()),
        ("creationTimestamp", text()),
        ("deletionGracePeriodSeconds", integer()),
        ("deletionTimestamp", text()),
        ("finalizers", list(text())),
        ("generateName", text()),
        ("generation", integer()),
        ("labels", map()),
        ("managedFields", Node::Any),
        ("name", text()),
        ("namespace", text()),
        ("ownerReferences", list(Node::Any)),
        ("resourceVersion", text()),
        ("selfLink", text()),
        ("uid", text()),
    ];
    Node::Object { fields: fields.map(named).into(), required: vec!["name".to_owned()] }
}

fn named((name, node): (&str, Node)) -> (String, Node) {
    (name.to_owned(), node)
}

const fn text() -> Node {
    Node::Text { allowed: Vec::new(), length_min: 0, length_max: None }
}

fn compile(schema: Schema, path: &str) -> Result<Node, String> {
    match schema.pattern.as_deref() {
        None => {}
        Some(crate::size::PATTERN) if schema.int_or_string => {
            return Ok(Node::Size { min: schema.minimum, max: schema.maximum });
        }
        Some(_) => return Err(format!("schema of {path}: only sizes can have a pattern")),
    }
    if schema.int_or_string {
        return Ok(Node::IntegerOrText);
    }
    match schema.r#type.as_deref() {
        Some("object") => object(schema, path),
        Some("array") => list(schema, path),
        Some("string") => Ok(Node::Text {
            allowed: schema.r#enum,
            length_min: schema.min_length,
            length_max: schema.max_length,
        }),
        Some("integer") => Ok(Node::Integer { min: schema.minimum, max: schema.maximum }),
        Some("boolean") => Ok(Node::Boolean),
        other => Err(format!("schema of {path}: type {other:?} is not supported")),
    }
}

fn object(schema: Schema, path: &str) -> Result<Node, String> {
    if let Some(values) = schema.additional_properties {
        return Ok(Node::Map {
            values: Box::new(compile(*values, path)?),
            entries_max: schema.max_properties,
        });
    }
    let mut fields = BTreeMap::new();
    for (name, field) in schema.properties {
        let node = compile(field, &format!("{path}.{name}"))?;
        fields.insert(name, node);
    }
    Ok(Node::Object { fields, required: schema.required })
}

fn list(schema: Schema, path: &str) -> Result<Node, String> {
    let items =
        schema.items.ok_or_else(|| format!("schema of {path}: a list must have a schema for its items"))?;
    let unique = match schema.list_type.as_deref() {
        Some("set") => Unique::Items,
        Some("map") => Unique::By(schema.list_map_keys),
        _ => Unique::No,
    };
    Ok(Node::List { items: Box::new(compile(*items, path)?), items_max: schema.max_items, unique })
}
