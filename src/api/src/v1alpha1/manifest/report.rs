//! The result of checking manifests: their objects, and everything that the user must know about them.

use std::fmt;

use super::Manifest;
use crate::Problem;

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

/// The consequence of a problem.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Severity {
    /// The input is invalid.
    Error,
    /// The input was read, but might not mean what was intended, or Kubernetes would reject it.
    Warning,
    /// A part of the input was skipped.
    Note,
}

impl Severity {
    /// The name in messages.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Error => "error",
            Self::Warning => "warning",
            Self::Note => "note",
        }
    }
}

/// A message about the input. Displayed as `file:line:column: severity: path: message`, which editors understand.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Diagnostic {
    /// The consequence of the problem.
    pub severity: Severity,
    /// The problem, with its file and line.
    pub problem: Problem,
    /// The column in characters: 1, 2, 3… `None` if the problem has no line.
    pub column: Option<usize>,
}

impl fmt::Display for Diagnostic {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Problem { location, path, message } = &self.problem;
        if let Some(location) = location {
            write_escaped(f, &location.source)?;
            for number in location.line.into_iter().chain(self.column) {
                write!(f, ":{number}")?;
            }
            f.write_str(": ")?;
        }
        write!(f, "{}: ", self.severity.as_str())?;
        if !path.is_empty() {
            write!(f, "{path}: ")?;
        }
        write_escaped(f, message)
    }
}

fn write_escaped(f: &mut fmt::Formatter<'_>, text: &str) -> fmt::Result {
    text.chars()
        .try_for_each(|c| if c.is_control() { write!(f, "{}", c.escape_debug()) } else { write!(f, "{c}") })
}
