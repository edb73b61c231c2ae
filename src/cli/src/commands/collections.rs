//! What the commands of collections share.

use std::num::NonZeroU64;
use std::ops::{Bound, Range};
use std::time::Duration;

use bytes::Bytes;
use clap::Arg;
use synod_client::Span;
use synod_client::list::{End, Options};

use super::show::Show;
use crate::exit::Failure;
use crate::input;
use crate::output::Printing;

/// The options of the primitive. Each command replaces their help with [`max_len_help`] and [`default_ttl_help`].
#[derive(Clone, Copy, clap::Args)]
#[group(skip)]
pub(super) struct Limits {
    /// Maximum length [default: no limit].
    #[arg(long, value_name = "NUMBER")]
    pub(super) max_len: Option<NonZeroU64>,
    /// Default time to live [default: no expiry].
    #[arg(long, value_name = "DURATION", value_parser = input::default_ttl)]
    pub(super) default_ttl: Option<Duration>,
}

/// Sets the help of `--max-len` for one type.
pub(super) fn max_len_help(items: &'static str) -> impl FnOnce(Arg) -> Arg {
    move |arg| arg.help(format!("Maximum number of {items} [default: no limit]"))
}

/// Sets the help of `--default-ttl` for one type.
pub(super) fn default_ttl_help(item: &'static str) -> impl FnOnce(Arg) -> Arg {
    move |arg| arg.help(format!("Time to live of a new {item} that has none of its own [default: no expiry]"))
}

impl From<Limits> for Options {
    fn from(Limits { max_len, default_ttl }: Limits) -> Self {
        Self { max_len, default_ttl }
    }
}

/// The part of a collection to list.
#[derive(clap::Args)]
#[group(skip)]
pub(super) struct Part {
    /// First key, name, index or position to list [default: the first].
    #[arg(long, value_name = "START")]
    from: Option<String>,
    /// End of the range, which is not listed [default: no end].
    #[arg(long, value_name = "END")]
    to: Option<String>,
    /// Maximum number of items [default: no limit].
    #[arg(long, value_name = "NUMBER")]
    pub(super) limit: Option<usize>,
}

impl Part {
    /// The range and the limit, for a collection that is sorted by strings.
    pub(super) fn span(&self) -> Span {
        let from = Bound::Included(self.from.as_deref().unwrap_or_default());
        let to = self.to.as_deref().map_or(Bound::Unbounded, Bound::Excluded);
        Span::from((from, to)).limit(self.limit.unwrap_or(usize::MAX))
    }

    /// The range, for a collection that is sorted by numbers.
    pub(super) fn numbers(&self) -> Result<Range<u64>, Failure> {
        let number = |option: &str, text: Option<&str>, default: u64| {
            let Some(text) = text else { return Ok(default) };
            text.parse::<u64>()
                .map_err(|_| Failure::usage(format!("invalid {option} {text:?}: use a number from 0 on")))
        };
        Ok(number("--from", self.from.as_deref(), 0)?..number("--to", self.to.as_deref(), u64::MAX)?)
    }
}

/// The arguments of a move.
#[derive(clap::Args)]
#[group(skip)]
pub(super) struct Route {
    /// Name of the destination.
    pub(super) destination: String,
    /// Take the last value instead of the first.
    #[arg(long)]
    from_back: bool,
    /// Add the value at the front instead of the end.
    #[arg(long)]
    to_front: bool,
    #[command(flatten)]
    show: Show,
}

impl Route {
    pub(super) const fn ends(&self) -> (End, End) {
        (
            if self.from_back { End::Back } else { End::Front },
            if self.to_front { End::Front } else { End::Back },
        )
    }

    /// Prints the result of the move.
    pub(super) fn print(
        &self,
        source: &str,
        moved: Option<Bytes>,
        printing: Printing,
    ) -> Result<(), Failure> {
        let value = moved.ok_or_else(|| Failure::not_found(format!("{source:?} has nothing to move")))?;
        self.show.print_value(printing, &value)
    }
}
