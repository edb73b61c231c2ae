//! What the commands of lists, multimaps, queues and objects share.

use std::num::NonZeroU64;
use std::time::Duration;

use bytes::Bytes;
use synod_client::list::{End, Options};

use super::records::Value;
use crate::exit::Failure;
use crate::input;
use crate::output::{Encoding, Printing};

/// The options of the primitive.
#[derive(Clone, Copy, clap::Args)]
#[group(skip)]
pub(super) struct Limits {
    /// Maximum number of values of a list or key, of entries, of messages, or of objects [default: no limit].
    #[arg(long, value_name = "NUMBER")]
    pub(super) max_len: Option<NonZeroU64>,
    /// Time to live of a new list, key, entry, message or object that has none of its own [default: no expiry].
    #[arg(long, value_name = "DURATION", value_parser = input::duration)]
    pub(super) default_ttl: Option<Duration>,
}

impl From<Limits> for Options {
    fn from(Limits { max_len, default_ttl }: Limits) -> Self {
        Self { max_len, default_ttl }
    }
}

/// The arguments of a move.
#[derive(clap::Args)]
#[group(skip)]
pub(super) struct Route {
    /// Name of the destination. It must belong to the same partition as the source.
    pub(super) destination: String,
    /// Take the last value instead of the first.
    #[arg(long)]
    from_back: bool,
    /// Add the value at the front instead of the end.
    #[arg(long)]
    to_front: bool,
}

impl Route {
    pub(super) const fn ends(&self) -> (End, End) {
        (
            if self.from_back { End::Back } else { End::Front },
            if self.to_front { End::Front } else { End::Back },
        )
    }
}

/// Prints the result of a move.
pub(super) fn print_moved(source: &str, moved: Option<Bytes>, printing: Printing) -> Result<(), Failure> {
    let value = moved.ok_or_else(|| Failure::not_found(format!("{source:?} has nothing to move")))?;
    printing.printer().line_or(&Value::new(&value), &Encoding::default().text(&value))
}
