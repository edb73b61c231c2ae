//! Validation of objects against the schema of their custom resource, without an API server.
//!
//! The steps are those of the API server, in the same order:
//! 1. Remove `null` from optional fields.
//! 2. Check the structure: unknown fields, types, required fields and ranges.
//! 3. Set defaults.
//! 4. Evaluate the CEL rules, unless the structure is so invalid that they would only repeat its problems.
//!
//! Invariants:
//! - The schema that [`crate::crds`] returns is the only source. No rule is defined twice.
//! - Validation fails closed: if a schema has a keyword that this module does not support, every object is rejected,
//!   and a test fails.
//! - The size of the object bounds time and memory. At most [`PROBLEMS_MAX`] problems are reported.

mod cel;
mod metadata;
mod path;
mod schema;
mod structure;
mod suggest;

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::sync::OnceLock;

use kube_cel::{CompiledSchema, apply_defaults, compile_schema};
use serde::de::DeserializeOwned;
use serde::{Deserialize as _, Serialize};
use serde_json::Value;

pub(crate) use path::{Path, Step};
use schema::{Node, Schema};
use structure::Walk;
pub(crate) use structure::described;
pub(crate) use suggest::{nearest, one_of, quoted};

use crate::Problem;
use crate::v1alpha1::{GroupClient, PartitionGroup, Primitive};

/// Maximum number of problems reported for one object.
pub(crate) const PROBLEMS_MAX: usize = 50;

/// A validation error.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Finding {
    pub(crate) path: Path,
    pub(crate) message: String,
}

impl From<Finding> for Problem {
    fn from(finding: Finding) -> Self {
        Self::new(finding.path.to_string(), finding.message)
    }
}

/// The schema of a custom resource, in the forms that the validation steps need.
pub(crate) struct Rules {
    node: Node,
    json: Value,
    cel: CompiledSchema,
}

/// A custom resource that can be validated.
pub(crate) trait Kind: Serialize + DeserializeOwned {
    /// The rules of this kind, compiled once per process; or why its schema cannot be used.
    fn rules() -> &'static Result<Rules, String>;
}

macro_rules! kinds {
    ($($kind:ty: $definition:literal),*) => {$(
        impl Kind for $kind {
            fn rules() -> &'static Result<Rules, String> {
                static RULES: OnceLock<Result<Rules, String>> = OnceLock::new();
                RULES.get_or_init(|| Rules::from_definition(include_str!($definition)))
            }
        }

        impl $kind {
            /// Validates this object by the same rules as the API server. Returns the problems in the order of the
            /// fields, or an empty list if the object is valid.
            pub fn validate(&self) -> Vec<Problem> {
                validate(self, None)
            }

            /// Like [`Self::validate`], but also rejects changes from `old` to immutable fields.
            pub fn validate_update(&self, old: &Self) -> Vec<Problem> {
                validate(self, Some(old))
            }
        }
    )*};
}
kinds!(
    PartitionGroup: "../../../../crds/partitiongroups.yaml",
    Primitive: "../../../../crds/primitives.yaml",
    GroupClient: "../../../../crds/groupclients.yaml"
);

impl Rules {
    /// Reads the rules from a custom resource definition in YAML.
    fn from_definition(definition: &str) -> Result<Self, String> {
        let unreadable =
            |error: &dyn std::fmt::Display| format!("invalid custom resource definition: {error}");
        let mut definition: Value = serde_yaml::from_str(definition).map_err(|error| unreadable(&error))?;
        let json = definition
            .pointer_mut("/spec/versions/0/schema/openAPIV3Schema")
            .map(Value::take)
            .ok_or_else(|| unreadable(&"it has no schema"))?;
        let schema = Schema::deserialize(&json).map_err(|error| unreadable(&error))?;
        Ok(Self { node: schema::object_of(schema)?, cel: compile_schema(&json), json })
    }

    /// Removes every `null`. Returns warnings about those in the spec: `kubectl` itself writes some in the metadata.
    pub(crate) fn drop_nulls(&self, object: &mut Value) -> Vec<Finding> {
        let mut walk = Walk::default();
        structure::drop_nulls(&self.node, object, &mut walk);
        let spec = Step::Key("spec".to_owned());
        let in_spec = walk.finish().0.into_iter().filter(|finding| finding.path.0.first() == Some(&spec));
        in_spec.take(PROBLEMS_MAX).collect()
    }

    /// Returns the object without `null` and with defaults, or all its problems.
    pub(crate) fn check(&self, mut object: Value, old: Option<&Value>) -> Result<Value, Vec<Finding>> {
        self.drop_nulls(&mut object);
        let mut walk = Walk::default();
        walk.check(&self.node, &object);
        metadata::check(&object, &mut walk);
        let (mut findings, blocked) = walk.finish();
        let has_status = object.get("status").is_some();
        let mut object = apply_defaults(&self.json, &object);
        // The default status is for objects that an API server stores.
        if !has_status && let Some(fields) = object.as_object_mut() {
            fields.remove("status");
        }
        if !blocked {
            let known: BTreeSet<_> = findings.iter().map(|finding| finding.path.clone()).collect();
            let mut broken = cel::evaluate(&self.cel, &object, old, known.is_empty());
            broken.retain(|finding| !known.contains(&finding.path));
            findings.append(&mut broken);
        }
        if findings.is_empty() {
            return Ok(object);
        }
        findings.sort();
        findings.truncate(PROBLEMS_MAX);
        Err(findings)
    }
}

fn validate<K: Kind>(object: &K, old: Option<&K>) -> Vec<Problem> {
    let checked = K::rules().as_ref().map_err(Clone::clone).and_then(|rules| {
        let object = serde_json::to_value(object).map_err(|error| error.to_string())?;
        let old = old.map(serde_json::to_value).transpose().map_err(|error| error.to_string())?;
        Ok(rules.check(object, old.as_ref()))
    });
    match checked {
        Ok(Ok(_)) => Vec::new(),
        Ok(Err(findings)) => findings.into_iter().map(Problem::from).collect(),
        Err(fault) => vec![Problem::new("", fault)],
    }
}
