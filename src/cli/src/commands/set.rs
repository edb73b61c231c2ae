//! `synod set`.

use std::time::Duration;

use serde::Serialize;
use synod_client::Set;
use synod_client::set::{Change as SetChange, Options};

use super::bulk::{Collection, Export, Import};
use super::collections::Part;
use super::configure::Configure;
use super::records::{self, Contained, Count};
use super::removed;
use super::verbs::{Call, Verbs};
use super::versions::{self, Expected};
use super::watching::{self, Report, Since};
use crate::exit::{Exit, Failure};
use crate::input::{self, TimeToLive};
use crate::output::{Encoding, Row, quoted};

/// Read and change sets of strings.
///
/// The elements are distributed over all partitions of the group. With the default limits, an element has 1 to 4096
/// bytes.
#[derive(clap::Subcommand)]
pub(super) enum Verb {
    /// Add an element, or replace the time to live of an existing one.
    Add {
        #[command(flatten)]
        item: ElementArguments,
        #[command(flatten)]
        ttl: TimeToLive,
    },
    /// Remove an element, if it exists.
    Remove(ElementArguments),
    /// Print whether an element exists: true, or false with exit code 4.
    Contains(ElementArguments),
    /// List the elements, sorted.
    List {
        /// List only elements with this prefix.
        #[arg(long, value_name = "TEXT", default_value = "", hide_default_value = true)]
        prefix: String,
        #[command(flatten)]
        part: Part,
    },
    /// Print the number of elements.
    Len,
    /// Remove all elements.
    Clear,
    /// Print the version of an element for --if-version: 0 if it does not exist.
    Version(ElementArguments),
    /// Create the set with options, or change the given options.
    Configure(Configure<Settings>),
    /// Add elements from JSON, YAML or CSV with the column element.
    Import(Import),
    /// Write all elements as JSON lines, JSON or CSV, for import.
    Export(Export),
    /// Print every change until Ctrl-C.
    Watch {
        /// Print only changes of this element.
        #[arg(long, value_name = "ELEMENT", conflicts_with = "prefix")]
        element: Option<String>,
        /// Print only changes of elements with this prefix.
        #[arg(long, value_name = "TEXT")]
        prefix: Option<String>,
        /// Print the existing elements first, and again after missed changes.
        #[arg(long, conflicts_with_all = ["from", "element", "prefix"])]
        initial: bool,
        #[command(flatten)]
        from: Since,
    },
}

/// The options of `configure`.
#[derive(clap::Args)]
#[group(skip)]
pub(super) struct Settings {
    /// Time to live of elements that have none of their own [default: no expiry].
    #[arg(long, value_name = "DURATION", value_parser = input::default_ttl)]
    default_ttl: Option<Duration>,
}

/// The arguments that select an element.
#[derive(clap::Args)]
#[group(skip)]
pub(super) struct ElementArguments {
    /// The element, a string.
    element: String,
}

#[derive(Serialize)]
struct Added {
    added: bool,
}

#[derive(Serialize)]
struct Removed {
    removed: bool,
}

/// An element, for output.
#[derive(Serialize)]
#[serde(transparent)]
struct Listed(String);

impl Row for Listed {
    const HEADERS: &'static [&'static str] = &["ELEMENT"];

    fn cells(&self) -> Vec<String> {
        vec![Encoding::default().text(self.0.as_bytes())]
    }
}

impl Verbs for Verb {
    const NOUN: &str = "set";
    const HAS_VERSION: bool = true;

    fn check(&self, expected: Expected) -> Result<(), Failure> {
        expected.reject_if(matches!(self, Self::Import(_)))
    }

    async fn run(self, call: Call<'_>) -> Result<Exit, Failure> {
        let Call { expected, printing, .. } = call;
        let set = expected.apply(call.set(), Set::if_version);
        let mut printer = printing.printer();
        match self {
            Self::Import(import) => import.run(Collection::Set(set), call).await?,
            Self::Export(export) => export.run(Collection::Set(set), call).await?,
            Self::Add { item, ttl } => {
                let mut add = set.add(item.element);
                if let Some(ttl) = ttl.ttl {
                    add = add.ttl(ttl);
                }
                printer.result(&Added { added: add.await? }, "")?;
            }
            Self::Remove(item) => {
                printer.result(&Removed { removed: set.remove(item.element).await? }, "")?;
            }
            Self::Contains(item) => {
                return Contained::print(set.contains(item.element).await?, printing);
            }
            Self::List { prefix, part } => {
                records::list(printing, set.elements_in(part.span().prefix(prefix)), Listed).await?;
            }
            Self::Version(item) => versions::print(set.version(item.element).await?, printing)?,
            Self::Configure(options) => {
                options
                    .apply(call, async |call, Settings { default_ttl }| {
                        call.set().configure(Options { default_ttl }).await
                    })
                    .await?;
            }
            Self::Len => Count::print(set.len().await?, printing)?,
            Self::Clear => removed::print(set.clear().await?, "element", printing)?,
            Self::Watch { initial: true, .. } => {
                let present = |element| reported("present", element);
                watching::state(set.watch(), printing, present, report).await?;
            }
            Self::Watch { element, prefix, from, .. } => {
                let mut events = set.events();
                if let Some(element) = element {
                    events = events.element(element);
                }
                if let Some(prefix) = prefix {
                    events = events.prefix(prefix);
                }
                from.watch(events, printing, report).await?;
            }
        }
        Ok(Exit::SUCCESS)
    }
}

#[derive(Serialize)]
struct Record {
    event: &'static str,
    element: String,
}

fn report(change: SetChange) -> Report<Record> {
    match change {
        SetChange::Added { element } => reported("added", element),
        SetChange::Removed { element, expired: true } => reported("expired", element),
        SetChange::Removed { element, expired: false } => reported("removed", element),
    }
}

fn reported(event: &'static str, element: String) -> Report<Record> {
    Report { text: format!("{event} {}", quoted(&element)), record: Record { event, element } }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn change_is_printed_as_one_line() {
        let line = |change| report(change).text;
        assert_eq!(line(SetChange::Added { element: "a".into() }), "added a");
        assert_eq!(line(SetChange::Removed { element: "a b".into(), expired: false }), "removed \"a b\"");
        assert_eq!(line(SetChange::Removed { element: "a".into(), expired: true }), "expired a");
    }
}
