//! `synod validate`.

use std::path::PathBuf;

use serde::Serialize;
use synod_api::v1alpha1::manifest::{self, Diagnostic, Manifest, Severity};

use crate::exit::{Exit, Failure};
use crate::output::Printing;

const EXAMPLES: &str = "\
Examples:
  # Check the files of a directory
  synod validate config/samples

  # Check what kustomize generates, and fail on warnings too
  kubectl kustomize config/samples | synod validate --strict -";

/// Check PartitionGroup and Primitive manifests without a cluster; exit code 2 if one is invalid.
///
/// Applies the rules of the API server, except those about changes to an existing object. Objects of other kinds are
/// skipped with a note.
#[derive(clap::Args)]
#[command(after_long_help = EXAMPLES)]
pub(crate) struct Arguments {
    /// YAML or JSON files, directories of such files, or - to read standard input.
    #[arg(value_name = "FILE", required = true)]
    files: Vec<PathBuf>,

    /// Also fail on warnings, for example about a field without a value.
    #[arg(long)]
    strict: bool,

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

impl Arguments {
    pub(crate) fn run(self) -> Result<Exit, Failure> {
        let report = manifest::check_paths(&self.files);
        let count = |severity| report.diagnostics.iter().filter(|it| it.severity == severity).count();
        let (errors, warnings) = (count(Severity::Error), count(Severity::Warning));
        // Empty input, for example from a generator that has failed.
        let is_empty = report.manifests.is_empty() && !report.has(Severity::Note);
        let valid = errors == 0 && !is_empty && (warnings == 0 || !self.strict);
        let objects = report.manifests.iter().map(Object::from).collect();
        let messages = report.diagnostics.iter().map(Message::from).collect();
        let validation = Validation { valid, objects, messages };
        let mut printer = self.printing.printer();
        if self.printing.is_text() {
            for diagnostic in &report.diagnostics {
                printer.result(&(), &diagnostic.to_string())?;
            }
        }
        let counts = [(report.manifests.len(), "valid object"), (errors, "error"), (warnings, "warning")];
        let summary =
            counts.map(|(count, noun)| format!("{count} {noun}{}", if count == 1 { "" } else { "s" }));
        printer.result(&validation, &summary.join(", "))?;
        Ok(if valid { Exit::SUCCESS } else { Exit::USAGE })
    }
}
