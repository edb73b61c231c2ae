//! Reads manifests into the earlier forms of a `PartitionGroup`. [`v1alpha1::manifest`] describes the files.

use std::fmt;
use std::path::Path;

use kube::core::ObjectMeta;

use super::{PartitionGroup, latest};
#[doc(hidden)]
pub use crate::internal::parse_value;
pub use crate::v1alpha1::manifest::{
    DOCUMENT_BYTES_MAX, Diagnostic, FILE_BYTES_MAX, ManifestError, Severity, deserialize,
};
use crate::v1alpha1::{self, manifest as complete};
use crate::{Location, Primitive};

/// A custom resource. A group has the earliest form that keeps all of its fields.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub enum Object {
    /// A `PartitionGroup` without later fields.
    PartitionGroup(Box<PartitionGroup>),
    /// A `Primitive`.
    Primitive(Box<Primitive>),
    /// A `PartitionGroup` with [fields about sets](latest).
    LatestPartitionGroup(Box<latest::PartitionGroup>),
    /// A `PartitionGroup` with fields that both earlier forms lack.
    CompletePartitionGroup(Box<v1alpha1::PartitionGroup>),
    /// A `GroupClient`.
    GroupClient(Box<v1alpha1::GroupClient>),
}

impl Object {
    /// The group with all of its fields.
    ///
    /// # Errors
    /// The object, if it is of another kind, or has fields that the result would lack.
    pub fn into_group(self) -> Result<latest::PartitionGroup, Self> {
        match self {
            Self::PartitionGroup(group) => Ok((*group).into()),
            Self::LatestPartitionGroup(group) => Ok(*group),
            other => Err(other),
        }
    }

    /// The kind, with the spelling of manifests.
    pub fn kind(&self) -> &'static str {
        match self {
            Self::Primitive(_) => "Primitive",
            Self::GroupClient(_) => "GroupClient",
            _ => "PartitionGroup",
        }
    }

    /// The namespace. Defaults to `default`.
    pub fn namespace(&self) -> &str {
        self.metadata().namespace.as_deref().unwrap_or(synod_types::DEFAULT_NAMESPACE)
    }

    /// The name.
    pub fn name(&self) -> &str {
        self.metadata().name.as_deref().unwrap_or_default()
    }

    fn metadata(&self) -> &ObjectMeta {
        match self {
            Self::PartitionGroup(group) => &group.metadata,
            Self::Primitive(primitive) => &primitive.metadata,
            Self::LatestPartitionGroup(group) => &group.metadata,
            Self::CompletePartitionGroup(group) => &group.metadata,
            Self::GroupClient(client) => &client.metadata,
        }
    }

    fn of(object: complete::Object) -> Self {
        let group = match object {
            complete::Object::PartitionGroup(group) => group,
            complete::Object::Primitive(primitive) => return Self::Primitive(primitive),
            complete::Object::GroupClient(client) => return Self::GroupClient(client),
        };
        let earlier = latest::PartitionGroup::from((*group).clone());
        if v1alpha1::PartitionGroup::from(earlier.clone()) != *group {
            Self::CompletePartitionGroup(group)
        } else if earlier.has_later_fields() {
            Self::LatestPartitionGroup(Box::new(earlier))
        } else {
            Self::PartitionGroup(Box::new(earlier.into_base()))
        }
    }
}

impl fmt::Display for Object {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}/{}", self.kind(), self.namespace(), self.name())
    }
}

/// An object and its location.
#[derive(Clone, Debug, PartialEq)]
pub struct Manifest {
    /// The start of the document.
    pub location: Location,
    /// The object, with defaults.
    pub object: Object,
}

/// The objects of some files, with errors, warnings and notes.
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct Report {
    /// The valid objects. Do not use them if the report [has errors](Self::has).
    pub manifests: Vec<Manifest>,
    /// The messages, in the order of the files and their documents.
    pub diagnostics: Vec<Diagnostic>,
}

impl Report {
    /// Whether there is a message with this severity.
    pub fn has(&self, severity: Severity) -> bool {
        self.diagnostics.iter().any(|diagnostic| diagnostic.severity == severity)
    }
}

fn manifests(all: Vec<complete::Manifest>) -> Vec<Manifest> {
    all.into_iter().map(|it| Manifest { location: it.location, object: Object::of(it.object) }).collect()
}

fn report(report: complete::Report) -> Report {
    Report { manifests: manifests(report.manifests), diagnostics: report.diagnostics }
}

/// As [`v1alpha1::manifest::read`].
pub fn read(source: &str, bytes: &[u8]) -> Result<Vec<Manifest>, ManifestError> {
    complete::read(source, bytes).map(manifests)
}

/// As [`v1alpha1::manifest::read_files`].
pub fn read_files<P: AsRef<Path>>(
    paths: impl IntoIterator<Item = P>,
) -> Result<Vec<Manifest>, ManifestError> {
    complete::read_files(paths).map(manifests)
}

/// As [`v1alpha1::manifest::check`].
pub fn check(source: &str, bytes: &[u8]) -> Report {
    report(complete::check(source, bytes))
}

/// As [`v1alpha1::manifest::check_paths`].
pub fn check_paths<P: AsRef<Path>>(paths: impl IntoIterator<Item = P>) -> Report {
    report(complete::check_paths(paths))
}
