//! How all commands print stored values: unchanged into a pipe or file, and escaped on a terminal.

use std::io::{IsTerminal as _, stdout};
use std::sync::Once;

use serde::Serialize;

use crate::exit::Failure;
use crate::output::{Encoding, Printing};
use crate::progress;

/// The options of commands that print values.
#[derive(Clone, Copy, Default, clap::Args)]
#[group(skip)]
pub(super) struct Show {
    #[command(flatten)]
    pub(super) encoding: Encoding,
    /// Print only the bytes of the value, without a newline, in every output format.
    #[arg(long, conflicts_with = "base64")]
    raw: bool,
    /// As --raw, with a NUL byte after each value, for `xargs -0`.
    #[arg(long, short = 'z', conflicts_with_all = ["base64", "raw"])]
    null: bool,
}

/// A value to print.
pub(super) struct Shown<'a, R> {
    /// Printed before the value, unless the record is printed.
    pub(super) prefix: &'a str,
    pub(super) value: &'a [u8],
    /// The value in JSON and YAML.
    pub(super) record: &'a R,
    /// Whether the command can print more than one value.
    pub(super) is_one_of_many: bool,
}

impl Show {
    /// Prints a value that has no other fields.
    pub(super) fn print_value(self, printing: Printing, value: &[u8]) -> Result<(), Failure> {
        self.print_record(printing, value, &self.encoding.shown(value))
    }

    /// Prints a value, or its record as JSON or YAML.
    pub(super) fn print_record(
        self,
        printing: Printing,
        value: &[u8],
        record: &impl Serialize,
    ) -> Result<(), Failure> {
        let shown = Shown { prefix: "", value, record, is_one_of_many: false };
        printing.printer().raw(&self.render(printing, shown)?)
    }

    /// Whether the output has only values, and no records.
    pub(super) fn prints_only_values(self, printing: Printing) -> bool {
        self.raw || self.null || printing.is_text()
    }

    /// Returns the output for a value.
    pub(super) fn render(
        self,
        printing: Printing,
        shown: Shown<'_, impl Serialize>,
    ) -> Result<Vec<u8>, Failure> {
        let Shown { prefix, value, record, is_one_of_many } = shown;
        // With a receipt or several values, each has one line.
        let is_alone = !is_one_of_many && prefix.is_empty();
        let is_for_script =
            is_alone && printing.is_text() && !self.encoding.base64 && !stdout().is_terminal();
        if self.raw || self.null || is_for_script {
            let end = (!self.raw).then_some(if self.null { b'\0' } else { b'\n' });
            if is_one_of_many && end.is_some_and(|end| value.contains(&end)) {
                static WARNING: Once = Once::new();
                let warning =
                    "warning: a value contains the byte that separates values: use -o json or --base64";
                WARNING.call_once(|| progress::notice(warning));
            }
            return Ok([prefix.as_bytes(), value, end.as_slice()].concat());
        }
        let mut output = Vec::new();
        let (mut printer, text) =
            (printing.printer_to(&mut output), format!("{prefix}{}", self.encoding.text(value)));
        if is_one_of_many {
            printer.event(record, &text)?;
        } else {
            printer.line_or(record, &text)?;
        }
        Ok(output)
    }
}
