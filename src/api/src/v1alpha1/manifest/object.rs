//! Converts a value to a custom resource.

use std::fmt;

use serde_json::Value;

use crate::v1alpha1::{GroupClient, PartitionGroup, Primitive, PrimitiveKind};
use crate::validation::{Finding, Kind, Path, Step, described, nearest, one_of, quoted};
use crate::{API_VERSION, GROUP};

/// A custom resource.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub enum Object {
    /// A `PartitionGroup`.
    PartitionGroup(Box<PartitionGroup>),
    /// A `Primitive`.
    Primitive(Box<Primitive>),
    /// A `GroupClient`.
    GroupClient(Box<GroupClient>),
}

/// Converts a value to an object of one kind, and adds warnings.
type Reader = fn(Value, &mut Vec<Finding>) -> Result<Object, Vec<Finding>>;

/// The kinds, with the spelling of manifests.
const KINDS: [(&str, Reader); 3] = [
    ("PartitionGroup", |value, warnings| {
        let group: PartitionGroup = convert(value, warnings)?;
        if let Some(message) = group.spec.feature_level_warning() {
            warnings.push(Finding { path: Path::parse("spec.featureLevel"), message });
        }
        Ok(Object::PartitionGroup(Box::new(group)))
    }),
    ("Primitive", |mut value, warnings| {
        respell_type(&mut value, warnings);
        convert(value, warnings).map(Box::new).map(Object::Primitive)
    }),
    ("GroupClient", |value, warnings| convert(value, warnings).map(Box::new).map(Object::GroupClient)),
];

impl Object {
    /// The group.
    ///
    /// # Errors
    /// The object, if it is of another kind.
    pub fn into_group(self) -> Result<PartitionGroup, Self> {
        match self {
            Self::PartitionGroup(group) => Ok(*group),
            other => Err(other),
        }
    }

    /// The kind, with the spelling of manifests.
    pub fn kind(&self) -> &'static str {
        match self {
            Self::PartitionGroup(_) => "PartitionGroup",
            Self::Primitive(_) => "Primitive",
            Self::GroupClient(_) => "GroupClient",
        }
    }

    /// The namespace. Defaults to `default`.
    pub fn namespace(&self) -> &str {
        let namespace = match self {
            Self::PartitionGroup(group) => &group.metadata.namespace,
            Self::Primitive(primitive) => &primitive.metadata.namespace,
            Self::GroupClient(client) => &client.metadata.namespace,
        };
        namespace.as_deref().unwrap_or(synod_types::DEFAULT_NAMESPACE)
    }

    /// The name.
    pub fn name(&self) -> &str {
        let name = match self {
            Self::PartitionGroup(group) => &group.metadata.name,
            Self::Primitive(primitive) => &primitive.metadata.name,
            Self::GroupClient(client) => &client.metadata.name,
        };
        name.as_deref().unwrap_or_default()
    }

    /// The kind, namespace and name, which identify the object.
    pub(super) fn identity(&self) -> (&'static str, String, String) {
        (self.kind(), self.namespace().to_owned(), self.name().to_owned())
    }
}

impl fmt::Display for Object {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}/{}", self.kind(), self.namespace(), self.name())
    }
}

/// The items of a `List`, or of a list of one kind as the API server returns it.
pub(super) fn items(value: &Value) -> Option<&[Value]> {
    value.get("kind")?.as_str().filter(|kind| kind.to_ascii_lowercase().ends_with("list"))?;
    match value.get("items")? {
        Value::Null => Some(&[]),
        items => items.as_array().map(Vec::as_slice),
    }
}

/// The kind and name of an object that is not meant for Synod: neither its API group nor its kind is one of this crate.
pub(super) fn foreign(value: &Value) -> Option<String> {
    let (version, kind) = (value.get("apiVersion")?.as_str()?, value.get("kind")?.as_str()?);
    let is_own = version.split('/').next().is_some_and(|group| group.eq_ignore_ascii_case(GROUP))
        // Another API group can have a kind with this general name.
        || KINDS.iter().any(|(own, _)| *own != "GroupClient" && is_spelling_of(own, kind));
    let name = value.pointer("/metadata/name").and_then(Value::as_str);
    let name = name.map(|name| format!(" named {}", quoted(name))).unwrap_or_default();
    (!is_own).then(|| format!("an object of kind {}{name}", quoted(kind)))
}

/// Reads an object, and adds warnings.
pub(super) fn read(value: &Value, warnings: &mut Vec<Finding>) -> Result<Object, Vec<Finding>> {
    let (kind, reader) = dispatch(value)?;
    let mut value = value.clone();
    respell(&mut value, "kind", kind, warnings);
    reader(value, warnings)
}

/// Whether a text is a kind in any letter case, or with dashes as on the command line.
fn is_spelling_of(kind: &str, written: &str) -> bool {
    written.replace(['-', '_'], "").eq_ignore_ascii_case(kind)
}

/// Corrects the spelling of the kind in a field. Kubernetes does not do this, so it is worth a warning.
fn respell(object: &mut Value, field: &str, kind: &str, warnings: &mut Vec<Finding>) {
    let pointer = format!("/{}", field.replace('.', "/"));
    let Some(Value::String(written)) = object.pointer_mut(&pointer) else { return };
    if written != kind && is_spelling_of(kind, written) {
        let message = format!("read {} as {kind}: Kubernetes accepts only this spelling", quoted(written));
        warnings.push(Finding { path: Path::parse(field), message });
        kind.clone_into(written);
    }
}

fn respell_type(primitive: &mut Value, warnings: &mut Vec<Finding>) {
    for kind in synod_types::PrimitiveKind::ALL {
        respell(primitive, "spec.kind", &format!("{:?}", PrimitiveKind::from(kind)), warnings);
    }
}

/// The kind and the reader for the `apiVersion` and `kind` of a value.
fn dispatch(value: &Value) -> Result<(&'static str, Reader), Vec<Finding>> {
    if !value.is_object() {
        let message = format!(
            "expected an object with apiVersion, kind, metadata and spec, found {}",
            described(value)
        );
        return Err(vec![Finding { path: Path::default(), message }]);
    }
    let mut findings = Vec::new();
    match value.get("apiVersion") {
        Some(Value::String(version)) if version == API_VERSION => {}
        other => findings.push(at("apiVersion", other, &format!("use {API_VERSION}"))),
    }
    let written = value.get("kind").and_then(Value::as_str).unwrap_or_default();
    match KINDS.into_iter().find(|(kind, _)| is_spelling_of(kind, written)) {
        Some(found) if findings.is_empty() => return Ok(found),
        Some(_) => {}
        None => {
            let kinds = KINDS.map(|(kind, _)| kind);
            let advice = match nearest(written, kinds.into_iter()) {
                Some(meant) => format!("did you mean {meant}? Use {}", one_of(kinds)),
                None => format!("use {}", one_of(kinds)),
            };
            findings.push(at("kind", value.get("kind"), &advice));
        }
    }
    Err(findings)
}

/// A finding about `apiVersion` or `kind`.
fn at(field: &str, found: Option<&Value>, advice: &str) -> Finding {
    let message = match found {
        None | Some(Value::Null) => format!("required, but missing: {advice}"),
        Some(Value::String(text)) => format!("unknown {field} {}: {advice}", quoted(text)),
        Some(other) => format!("invalid type: {}, expected a string: {advice}", described(other)),
    };
    Finding { path: Path(vec![Step::Key(field.to_owned())]), message }
}

/// Validates a value and converts it to an object.
fn convert<K: Kind>(value: Value, warnings: &mut Vec<Finding>) -> Result<K, Vec<Finding>> {
    serde_path_to_error::deserialize(check::<K>(value, warnings)?).map_err(|error| {
        vec![Finding { path: Path::parse(&error.path().to_string()), message: error.inner().to_string() }]
    })
}

/// Validates a value, and returns it with its defaults.
fn check<K: Kind>(mut value: Value, warnings: &mut Vec<Finding>) -> Result<Value, Vec<Finding>> {
    let fault = |message: String| vec![Finding { path: Path::default(), message }];
    let rules = K::rules().as_ref().map_err(|message| fault(message.clone()))?;
    warnings.extend(rules.drop_nulls(&mut value));
    let mut checked = rules.check(value, None)?;
    // Files cannot set the status.
    if let Some(fields) = checked.as_object_mut() {
        fields.remove("status");
    }
    Ok(checked)
}
