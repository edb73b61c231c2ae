//! The manifests in the files that the user passes to `synod dev`.

use std::collections::BTreeSet;
use std::path::PathBuf;

use synod_api::v1alpha1::manifest::{self, Manifest, Object, Severity};
use synod_api::v1alpha1::{PartitionGroup, Primitive, TlsType};
use synod_api::{Location, Problem};
use synod_controller::service::GroupKey;
use synod_types::DEFAULT_NAMESPACE;

use super::state::key_of;
use super::{StartError, console};

/// The manifest that is used without files.
pub(crate) const SAMPLE: &str = include_str!("../../../config/samples/partitiongroup.yaml");

/// The groups and primitives in the files.
#[derive(Debug, Default)]
pub(crate) struct Manifests {
    /// The groups with their locations in the files.
    pub(crate) groups: Vec<(Location, PartitionGroup)>,
    /// The primitives with their locations in the files.
    pub(crate) primitives: Vec<(Location, Primitive)>,
}

impl Manifests {
    /// Reads the files, or the built-in sample if there are none. Prints warnings and notes.
    pub(crate) fn read(files: &[PathBuf]) -> Result<Self, StartError> {
        let report = if files.is_empty() {
            manifest::check("the built-in group", SAMPLE.as_bytes())
        } else {
            manifest::check_paths(files)
        };
        let mut errors = Vec::new();
        for diagnostic in report.diagnostics {
            match diagnostic.severity {
                Severity::Error => errors.push(diagnostic.problem),
                other => console::warn(format_args!("{}: {}", other.as_str(), diagnostic.problem)),
            }
        }
        if !errors.is_empty() {
            return Err(invalid_files(&errors));
        }
        let manifests = report.manifests;
        if manifests.is_empty() {
            let names: Vec<_> = files.iter().map(|file| format!("\"{}\"", file.display())).collect();
            let problem = format!("no PartitionGroup or Primitive found in {}", names.join(", "));
            return Err(StartError::Files(vec![format!("error: {problem}")]));
        }
        let mut result = Self::default();
        for Manifest { location, object, .. } in manifests {
            match object.into_group() {
                Ok(group) => {
                    if let Some(problem) = unsupported(&group) {
                        return Err(invalid_files(&[problem.at(location)]));
                    }
                    if !group.spec.recovery.is_empty() {
                        let problem =
                            Problem::new("spec.recovery", "only the operator uses it, not `synod dev`");
                        console::warn(format_args!("warning: {}", problem.at(location.clone())));
                    }
                    result.groups.push((location, group));
                }
                Err(Object::Primitive(primitive)) => result.primitives.push((location, *primitive)),
                Err(Object::GroupClient(_)) => {
                    let problem =
                        Problem::new("kind", "skipped the GroupClient: `synod dev` accepts all clients");
                    console::warn(format_args!("warning: {}", problem.at(location)));
                }
                Err(other) => {
                    let problem =
                        Problem::new("kind", format!("`synod dev` does not support {}", other.kind()));
                    return Err(invalid_files(&[problem.at(location)]));
                }
            }
        }
        Ok(result)
    }

    /// Checks that the group of each primitive exists, either in the files or in `others`.
    pub(crate) fn check_primitives(&self, others: &BTreeSet<GroupKey>) -> Result<(), StartError> {
        let known: BTreeSet<_> =
            self.groups.iter().map(|(_, group)| key_of(group)).chain(others.iter().cloned()).collect();
        let without_group =
            self.primitives.iter().filter(|(_, primitive)| !known.contains(&group_of(primitive)));
        let problems: Vec<_> = without_group
            .map(|(location, primitive)| {
                let (namespace, name) = group_of(primitive);
                let existing = known.iter().map(|(namespace, name)| format!("{namespace}/{name}"));
                let existing = existing.collect::<Vec<_>>().join(", ");
                let message = if existing.is_empty() {
                    format!("group {namespace}/{name} not found: add the file with its PartitionGroup")
                } else {
                    format!(
                        "group {namespace}/{name} not found: use one of {existing}, or add the file with its \
                         PartitionGroup"
                    )
                };
                Problem::new("spec.group", message).at(location.clone())
            })
            .collect();
        if problems.is_empty() { Ok(()) } else { Err(invalid_files(&problems)) }
    }
}

/// Returns a problem if the group needs a feature that is available only on Kubernetes, or if its nodes could not start.
pub(crate) fn unsupported(group: &PartitionGroup) -> Option<Problem> {
    let needs_secret = group.spec.security.tls.tls_type == TlsType::Secret;
    let of_tls = needs_secret.then(|| {
        let message = "`synod dev` has no Secrets and does not use TLS: use type PlainText, or Operator if the same \
                       file is applied to Kubernetes";
        Problem::new("spec.security.tls.type", message)
    });
    of_tls.or_else(|| synod_controller::backup::check(&group.spec))
}

/// Returns the group of a primitive.
pub(crate) fn group_of(primitive: &Primitive) -> GroupKey {
    let namespace = primitive.metadata.namespace.as_deref().unwrap_or(DEFAULT_NAMESPACE);
    (namespace.to_owned(), primitive.spec.group.clone())
}

/// Returns an error with one line per problem.
pub(crate) fn invalid_files(problems: &[Problem]) -> StartError {
    StartError::Files(problems.iter().map(|problem| format!("error: {problem}")).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn read_without_files_returns_sample() {
        let manifests = Manifests::read(&[]).unwrap();
        let [(_, group)] = manifests.groups.as_slice() else { panic!("{manifests:?}") };
        assert_eq!(key_of(group), ("default".into(), "sample".into()));
        assert_eq!((group.spec.partitions, group.spec.replicas), (3, 3));
        assert_eq!(group.validate(), []);
    }

    #[test]
    fn group_with_tls_secret_is_rejected() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("group.yaml");
        let of_type = |tls: &str| {
            let text = format!(
                "apiVersion: synod.dev/v1alpha1\nkind: PartitionGroup\nmetadata: {{name: a}}\nspec: {{partitions: 1, \
                 security: {{tls: {tls}}}}}\n"
            );
            std::fs::write(&path, text).unwrap();
            Manifests::read(std::slice::from_ref(&path))
        };
        let error = of_type("{type: Secret, secretName: b}").unwrap_err().to_string();
        assert!(error.contains("spec.security.tls.type: `synod dev` has no Secrets"), "{error}");
        for good in ["{}", "{type: Operator}", "{type: PlainText}"] {
            assert_eq!(of_type(good).unwrap().groups.len(), 1, "{good}");
        }
    }

    #[test]
    fn primitive_without_group_is_rejected() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("primitive.yaml");
        let text = "\
apiVersion: synod.dev/v1alpha1
kind: Primitive
metadata: {name: users, namespace: shop}
spec: {group: sample, kind: Map}
";
        std::fs::write(&path, text).unwrap();
        let manifests = Manifests::read(&[path]).unwrap();
        let none = BTreeSet::new();
        let error = manifests.check_primitives(&none).unwrap_err().to_string();
        assert!(
            error.contains("document 1, line 1: spec.group: group shop/sample not found: add"),
            "{error}"
        );
        let other = BTreeSet::from([("default".to_owned(), "sample".to_owned())]);
        let error = manifests.check_primitives(&other).unwrap_err().to_string();
        assert!(error.contains("use one of default/sample"), "{error}");
        let right = BTreeSet::from([("shop".to_owned(), "sample".to_owned())]);
        manifests.check_primitives(&right).unwrap();
    }
}
