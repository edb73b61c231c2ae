//! `synod validate`.

use std::path::{Path, PathBuf};

use serde::Serialize;
use synod_api::v1alpha1::manifest::{self, DOCUMENT_BYTES_MAX, Diagnostic, Manifest, Severity};
use synod_machines::GroupFile;

use crate::exit::{Exit, Failure};
use crate::output::{Printing, printable_lines};

const EXAMPLES: &str = "\
Examples:
  # Check the files of a directory
  synod validate config/samples

  # Check what kustomize generates, and fail on warnings too
  kubectl kustomize config/samples | synod validate --strict -

  # Before an upgrade on plain machines, check the file and the certificates of a node
  synod validate /etc/synod/group.yaml --node-tls-dir /etc/synod/etcd-tls";

/// Check PartitionGroup and Primitive manifests without a cluster; exit code 2 if one is invalid.
///
/// Applies the rules of the API server, except those about changes to an existing object. Objects of other kinds are
/// skipped with a note. A FILE can also be the file of a group on plain machines. The command then checks the certificates
/// next to it, too, and names what an upgrade to this version changes.
#[derive(clap::Args)]
#[command(after_long_help = EXAMPLES)]
pub(crate) struct Arguments {
    /// YAML or JSON files, directories of such files, or - to read standard input.
    #[arg(value_name = "FILE", required = true)]
    files: Vec<PathBuf>,

    /// Also fail on warnings, for example about a field without a value.
    #[arg(long)]
    strict: bool,

    /// On plain machines: a directory in --tls-dir or --etcd-tls-dir of the node, to check as at its start. Repeat it for both.
    #[arg(long, value_name = "DIR")]
    node_tls_dir: Vec<PathBuf>,

    #[command(flatten)]
    printing: Printing,
}

/// The result, for output.
#[derive(Serialize)]
struct Validation<'a> {
    valid: bool,
    objects: Vec<Object<'a>>,
    messages: Vec<Message<'a>>,
}

#[derive(Serialize)]
struct Object<'a> {
    kind: &'a str,
    namespace: &'a str,
    name: &'a str,
    file: &'a str,
    line: Option<usize>,
}

impl<'a> From<&'a Manifest> for Object<'a> {
    fn from(Manifest { location, object, .. }: &'a Manifest) -> Self {
        let (kind, namespace, name) = (object.kind(), object.namespace(), object.name());
        Self { kind, namespace, name, file: &location.source, line: location.line }
    }
}

#[derive(Serialize)]
struct Message<'a> {
    severity: &'a str,
    file: Option<&'a str>,
    line: Option<usize>,
    column: Option<usize>,
    field: Option<&'a str>,
    text: &'a str,
}

impl<'a> From<&'a Diagnostic> for Message<'a> {
    fn from(Diagnostic { severity, problem, column, .. }: &'a Diagnostic) -> Self {
        let location = problem.location.as_ref();
        Self {
            severity: severity.as_str(),
            file: location.map(|location| location.source.as_str()),
            line: location.and_then(|location| location.line),
            column: *column,
            field: Some(problem.path.as_str()).filter(|path| !path.is_empty()),
            text: &problem.message,
        }
    }
}

/// Whether a file is for plain machines: it has their fields, and none of a manifest.
fn is_group_file(path: &Path) -> bool {
    let is_small = path.metadata().is_ok_and(|it| it.is_file() && it.len() <= DOCUMENT_BYTES_MAX as u64);
    let text = is_small.then(|| synod_machines::read_text(path).ok()).flatten();
    let fields = text.and_then(|text| synod_api::parse_value(&text).ok());
    let has = |name: &str| fields.as_ref().is_some_and(|fields| fields.get(name).is_some());
    (has("group") || has("nodes")) && !has("apiVersion") && !has("kind")
}

impl Arguments {
    pub(crate) fn run(self) -> Result<Exit, Failure> {
        let (plain, manifests): (Vec<_>, Vec<_>) = self.files.iter().partition(|path| is_group_file(path));
        if plain.is_empty() && !self.node_tls_dir.is_empty() {
            return Err(Failure::usage(
                "--node-tls-dir needs the file of a group on plain machines: add it as FILE",
            ));
        }
        let report = manifest::check_paths(manifests);
        let check = |path: &&PathBuf| {
            let read = GroupFile::read(path);
            let found = match &read {
                Ok(group) => group.check_installation(&self.node_tls_dir),
                Err(error) => vec![(Severity::Error, error.message().to_owned())],
            };
            (path.display().to_string(), read.ok(), found)
        };
        let plain = Vec::from_iter(plain.iter().map(check));
        let mut objects = Vec::from_iter(report.manifests.iter().map(Object::from));
        let mut messages = Vec::from_iter(report.diagnostics.iter().map(Message::from));
        let mut lines = Vec::from_iter(report.diagnostics.iter().map(ToString::to_string));
        for (file, group, found) in &plain {
            if let Some(GroupFile { namespace, name, .. }) = group {
                objects.push(Object { kind: "GroupFile", namespace, name, file, line: None });
            }
            for (severity, text) in found {
                let severity = severity.as_str();
                lines.push(printable_lines(&format!("{file}: {severity}: {text}")));
                messages.push(Message {
                    severity,
                    file: Some(file),
                    line: None,
                    column: None,
                    field: None,
                    text,
                });
            }
        }
        let count =
            |severity: Severity| messages.iter().filter(|it| it.severity == severity.as_str()).count();
        let errors = count(Severity::Error);
        let warnings = count(Severity::Warning);
        // Empty input, for example from a generator that has failed.
        let is_empty = objects.is_empty() && !report.has(Severity::Note);
        let valid = errors == 0 && !is_empty && (warnings == 0 || !self.strict);
        let validation = Validation { valid, objects, messages };
        let mut printer = self.printing.printer();
        if self.printing.is_text() {
            for line in &lines {
                printer.result(&(), line)?;
            }
        }
        let counts = [(validation.objects.len(), "valid object"), (errors, "error"), (warnings, "warning")];
        let summary =
            counts.map(|(count, noun)| format!("{count} {noun}{}", if count == 1 { "" } else { "s" }));
        printer.result(&validation, &summary.join(", "))?;
        Ok(if valid { Exit::SUCCESS } else { Exit::USAGE })
    }
}
