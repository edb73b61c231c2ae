//! YAML and JSON of any content, with the limits and the messages of manifests.

use super::document::Document;
use super::locate::Position;
use super::reading::Reading;
use super::{Severity, parse};
use crate::Problem;

/// Parses one document.
///
/// # Errors
/// Why it is not valid YAML or JSON, or exceeds a limit.
pub fn parse_value(text: &str) -> Result<serde_json::Value, String> {
    let document = Document { number: 1, start: Position::START, text };
    parse::parse(&document).map(|(value, _)| value).map_err(|malformed| malformed.message)
}

/// The first error in the syntax of a file, with its location.
pub fn syntax_problem(text: &str) -> Option<Problem> {
    let mut reading = Reading::of_syntax();
    reading.bytes("", text.as_bytes());
    let mut diagnostics = reading.into_report().diagnostics.into_iter();
    Some(diagnostics.find(|it| it.severity == Severity::Error)?.problem)
}
