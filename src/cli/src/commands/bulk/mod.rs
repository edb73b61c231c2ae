//! `import` and `export` of collections. Both are complete, or fail and name what would be lost.

mod capacity;
mod collection;
mod csv_format;
mod entry;
mod export;
mod foreign_exports;
mod format;
mod import;
mod json_format;
mod listing;
mod message_record;
mod settings;
mod settings_files;
mod source;
#[cfg(test)]
mod tests;
mod yaml_format;

pub(super) use self::collection::Collection;
pub(super) use self::export::Export;
pub(super) use self::import::Import;
use crate::exit::{Exit, Failure};
use crate::{output, progress};

/// Fails if something would be lost. With `--allow-loss`, only warns.
fn accept_losses(losses: &[String], is_allowed: bool, verb: &str) -> Result<(), Failure> {
    if is_allowed || losses.is_empty() {
        losses.iter().for_each(|loss| progress::notice(&format!("warning: {loss}")));
        return Ok(());
    }
    let failure = Failure::new(Exit::CONDITION, format!("cannot {verb} without loss: {}", losses.join("; ")));
    Err(failure.hint(format!("to {verb} anyway, pass --allow-loss")))
}

/// Parses the option `--delimiter`.
fn delimiter(text: &str) -> Result<u8, String> {
    match text.as_bytes() {
        b"tab" | b"\\t" | b"\t" => Ok(b'\t'),
        [byte] if byte.is_ascii_punctuation() && *byte != b'"' => Ok(*byte),
        _ => Err("use one punctuation character, for example \";\", or \"tab\"".to_owned()),
    }
}

/// Returns the quoted start of a text from a file, for a message.
fn excerpt(text: impl AsRef<[u8]>) -> String {
    format!("{:?}", output::excerpt(text.as_ref()))
}

/// Counts LF, CRLF and CR.
fn line_ends(text: &str) -> u64 {
    (text.matches(['\r', '\n']).count() - text.matches("\r\n").count()) as u64
}
