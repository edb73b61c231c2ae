//! Messages of `synod dev`: events on standard output, warnings and errors on standard error.

use std::fmt::Display;
use std::io::Write as _;

/// Prints an event.
pub(crate) fn info(text: impl Display) {
    // If the terminal is closed, there is no way to report that.
    let _ = writeln!(std::io::stdout(), "{text}");
}

/// Prints a warning or an error.
pub(crate) fn warn(text: impl Display) {
    let _ = writeln!(std::io::stderr(), "{text}");
}
