//! Manifests as arguments of commands.

use std::path::PathBuf;

use synod_api::v1alpha1::manifest::{self, Severity};

use crate::exit::{Exit, Failure};
use crate::progress::notice;

/// The argument for the manifests of groups.
#[derive(Clone, Debug, clap::Args)]
#[group(skip)]
pub(crate) struct ManifestArgument {
    /// YAML or JSON file, a directory of such files, or - to read standard input.
    file: PathBuf,
}

impl ManifestArgument {
    /// Returns each group as JSON, and prints the messages about the input. `namespace` is for groups that name none, unless
    /// it is empty.
    pub(crate) fn groups(self, namespace: &str) -> Result<Vec<String>, Failure> {
        let report = manifest::check_paths([&self.file]);
        for diagnostic in &report.diagnostics {
            notice(&diagnostic.to_string());
        }
        if report.has(Severity::Error) {
            return Err(Failure::usage("invalid manifests: no group was created"));
        }
        let mut groups = Vec::new();
        for manifest in report.manifests {
            let mut group = match manifest.object.into_group() {
                Ok(group) => group,
                Err(object) => {
                    let source = manifest.location.source.escape_debug();
                    notice(&format!("{source}: note: skipped {object}: this command creates only groups"));
                    continue;
                }
            };
            if !namespace.is_empty() {
                group.metadata.namespace.get_or_insert_with(|| namespace.to_owned());
            }
            let json = serde_json::to_string(&group);
            groups.push(
                json.map_err(|error| Failure::new(Exit::FAULT, format!("cannot send the group: {error}")))?,
            );
        }
        if groups.is_empty() {
            return Err(Failure::usage(format!("no PartitionGroup found in \"{}\"", self.file.display())));
        }
        Ok(groups)
    }
}
