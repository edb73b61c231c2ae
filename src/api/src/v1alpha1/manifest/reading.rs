//! Collects the objects and messages of files, document by document.

use std::collections::BTreeMap;
use std::path::Path;

use serde_json::Value;

use super::document::{self, Document};
use super::locate::{self, Position};
use super::parse::{self, Malformed, Syntax};
use super::{
    Diagnostic, FILE_BYTES_MAX, Manifest, ManifestError, Report, Severity, characters, object, sources,
};
use crate::validation::{self, Finding, PROBLEMS_MAX, Step};
use crate::{Location, Problem};

/// Maximum number of errors of one file in a report.
const FILE_ERRORS_MAX: usize = 1_000;

/// Maximum number of bytes that are parsed again to find the positions in one file. After that, a message has the
/// position of its document.
const LOCATING_BYTES_MAX: usize = 4 * FILE_BYTES_MAX;

const CARRIAGE_RETURN: &str =
    "the line ends in CR, which kubectl does not read correctly: save the file with LF or CRLF line ends";

/// The objects and messages read so far.
#[derive(Default)]
pub(super) struct Reading {
    report: Report,
    /// Whether the user gets warnings and notes. Otherwise no object can be skipped.
    has_notes: bool,
    /// Whether documents can have any content. Each suspect character in their syntax is then an error.
    is_syntax_only: bool,
    /// The location of each object, by kind, namespace and name.
    seen: BTreeMap<(&'static str, String, String), Location>,
    file: File,
}

/// The file that is being read.
#[derive(Default)]
struct File {
    name: String,
    errors: usize,
    /// The number of objects of any kind, valid or not.
    objects: usize,
    located_bytes: usize,
}

/// A document and its value.
struct Parsed<'a> {
    document: &'a Document<'a>,
    syntax: Syntax,
    value: Value,
}

impl Reading {
    pub(super) fn with_notes() -> Self {
        Self { has_notes: true, ..Self::default() }
    }

    pub(super) fn of_syntax() -> Self {
        Self { is_syntax_only: true, ..Self::default() }
    }

    pub(super) fn without_notes() -> Self {
        Self::default()
    }

    /// Reads a file, a directory or standard input.
    pub(super) fn path(&mut self, path: &Path) {
        if sources::is_standard_input(path) || !path.is_dir() {
            return self.file(path);
        }
        self.file = File { name: sources::name_of(path), ..File::default() };
        match sources::files_in(path) {
            Ok((files, note)) => {
                note.into_iter().for_each(|note| self.about_file(Severity::Note, note));
                files.iter().for_each(|file| self.file(file));
            }
            Err(message) => self.about_file(Severity::Error, message),
        }
    }

    fn file(&mut self, path: &Path) {
        let name = sources::name_of(path);
        match sources::bytes_of(path) {
            Ok(bytes) => self.bytes(&name, &bytes),
            Err(error) => {
                self.file = File { name, ..File::default() };
                self.about_file(Severity::Error, format!("cannot read the file: {error}"));
            }
        }
    }

    /// Reads the content of a file.
    pub(super) fn bytes(&mut self, name: &str, bytes: &[u8]) {
        self.file = File { name: name.to_owned(), ..File::default() };
        if bytes.len() > FILE_BYTES_MAX {
            let message =
                format!("the file is larger than {FILE_BYTES_MAX} bytes: split it into several files");
            return self.about_file(Severity::Error, message);
        }
        let decoded = match characters::decode(bytes) {
            Ok(decoded) => decoded,
            Err(message) => return self.about_file(Severity::Error, message),
        };
        if let Some(position) = decoded.carriage_return {
            self.add(Severity::Warning, None, Some(position), Problem::new("", CARRIAGE_RETURN));
        }
        for document in document::split(&decoded.text) {
            if !self.is_stopped() {
                self.document(&document);
            }
        }
        if self.is_stopped() {
            let message = format!("stopped after {} errors: correct them first", self.file.errors);
            self.about_file(Severity::Error, message);
        } else if self.file.objects == 0 && self.file.errors == 0 {
            self.about_file(Severity::Warning, "the file contains no object".to_owned());
        }
    }

    const fn is_stopped(&self) -> bool {
        self.file.errors >= if self.has_notes { FILE_ERRORS_MAX } else { PROBLEMS_MAX }
    }

    fn document(&mut self, document: &Document<'_>) {
        let (first, errors, manifests) =
            (self.report.diagnostics.len(), self.file.errors, self.report.manifests.len());
        match parse::parse(document) {
            Ok((Value::Null, _)) => return,
            Ok(_) if self.is_syntax_only => {}
            Ok((value, syntax)) => {
                let parsed = Parsed { document, syntax, value };
                self.value(&parsed, &[], &parsed.value);
            }
            Err(Malformed { message, position }) => {
                let position = position.unwrap_or(Position::START);
                self.in_document(Severity::Error, document, position, Problem::new("", message));
            }
        }
        let is_strict = self.file.errors > errors || self.is_syntax_only;
        if is_strict || self.report.manifests.len() > manifests {
            let suspects: Vec<_> = characters::suspects(document.text).take(PROBLEMS_MAX).collect();
            if is_strict && suspects.iter().any(|suspect| suspect.is_in_syntax) {
                // The other errors are only consequences.
                self.report.diagnostics.truncate(first);
                self.file.errors = errors;
            }
            for suspect in suspects {
                let severity =
                    if is_strict && suspect.is_in_syntax { Severity::Error } else { Severity::Warning };
                self.in_document(severity, document, suspect.position, Problem::new("", suspect.message));
            }
        }
        let of_document = self.report.diagnostics.get_mut(first..).unwrap_or_default();
        of_document.sort_by_key(|it| (it.problem.location.as_ref().and_then(|at| at.line), it.column));
    }

    /// Reads an object or a list, which is at `path` in the document.
    fn value(&mut self, parsed: &Parsed<'_>, path: &[Step], value: &Value) {
        if let Some(items) = object::items(value) {
            for (index, item) in items.iter().enumerate() {
                if self.is_stopped() {
                    break;
                }
                self.value(
                    parsed,
                    &[path, &[Step::Key("items".to_owned()), Step::Index(index)]].concat(),
                    item,
                );
            }
            return;
        }
        self.file.objects += 1;
        if let Some(object) = object::foreign(value) {
            let (severity, verb) =
                if self.has_notes { (Severity::Note, "skipped") } else { (Severity::Error, "cannot read") };
            let message = format!("{verb} {object}: it is not a PartitionGroup or Primitive");
            return self.findings(
                severity,
                parsed,
                path,
                vec![Finding { path: validation::Path::default(), message }],
            );
        }
        let mut warnings = Vec::new();
        match object::read(value, &mut warnings) {
            Ok(object) => {
                let position = if path.is_empty() { Position::START } else { self.locate(parsed, path) };
                let position = position.within(parsed.document.start);
                let location = self.location(Some(parsed.document.number), Some(position));
                if let Some(first) = self.seen.insert(object.identity(), location.clone()) {
                    let message =
                        format!("{object} is defined twice, first in {first}: remove one definition");
                    self.add(Severity::Error, location.document, Some(position), Problem::new("", message));
                }
                self.report.manifests.push(Manifest { location, object });
            }
            Err(errors) => self.findings(Severity::Error, parsed, path, errors),
        }
        if self.has_notes {
            self.findings(Severity::Warning, parsed, path, warnings);
        }
    }

    /// Reports findings about the object at `object` in the document.
    fn findings(&mut self, severity: Severity, parsed: &Parsed<'_>, object: &[Step], findings: Vec<Finding>) {
        for finding in findings {
            let path = validation::Path([object, &finding.path.0].concat());
            let position = self.locate(parsed, path.existing_in(&parsed.value));
            let is_whole = finding.path.0.is_empty();
            let problem =
                Problem::new(if is_whole { String::new() } else { path.to_string() }, finding.message);
            self.in_document(severity, parsed.document, position, problem);
        }
    }

    /// The position of a field in its document.
    fn locate(&mut self, parsed: &Parsed<'_>, path: &[Step]) -> Position {
        let text = parsed.document.text;
        if self.file.located_bytes > LOCATING_BYTES_MAX {
            return Position::START;
        }
        self.file.located_bytes += text.len();
        locate::position_of(text, parsed.syntax, path).unwrap_or(Position::START)
    }

    fn location(&self, document: Option<usize>, position: Option<Position>) -> Location {
        Location { source: self.file.name.clone(), document, line: position.map(|position| position.line) }
    }

    fn in_document(&mut self, severity: Severity, document: &Document<'_>, at: Position, problem: Problem) {
        self.add(severity, Some(document.number), Some(at.within(document.start)), problem);
    }

    fn about_file(&mut self, severity: Severity, message: String) {
        self.add(severity, None, None, Problem::new("", message));
    }

    fn add(&mut self, severity: Severity, document: Option<usize>, at: Option<Position>, problem: Problem) {
        self.file.errors += usize::from(severity == Severity::Error);
        let problem = problem.at(self.location(document, at));
        self.report.diagnostics.push(Diagnostic { severity, problem, column: at.map(|at| at.column) });
    }

    pub(super) fn into_report(self) -> Report {
        self.report
    }

    /// All objects, or the first errors.
    pub(super) fn into_result(self) -> Result<Vec<Manifest>, ManifestError> {
        let errors = self.report.diagnostics.into_iter().filter(|it| it.severity == Severity::Error);
        let problems: Vec<_> = errors.map(|it| it.problem).take(PROBLEMS_MAX).collect();
        if problems.is_empty() { Ok(self.report.manifests) } else { Err(ManifestError::new(problems)) }
    }
}
