//! `synod set`.

use std::time::Duration;

use serde::Serialize;
use synod_client::Set;
use synod_client::set::{Change as SetChange, Options};

use super::bulk::{Collection, Export, Import};
use super::collections::Part;
use super::configure::Configure;
use super::records::{self, Cleared, Contained, Count};
use super::versions::{self, Expected};
use super::watching::{self, Report, Since};
use crate::exit::{Exit, Failure};
use crate::input::{self, TimeToLive};
use crate::output::{Encoding, Printing, Row, quoted};
use crate::target::{Access, Target};

/// Read and change sets of strings.
///
/// The elements are distributed over all partitions of the group. With the default limits, an element has 1 to 4096
/// bytes.
#[derive(clap::Args)]
pub(crate) struct Arguments {
    #[command(flatten)]
    target: Target,
    #[command(flatten)]
    access: Access,
    #[command(flatten)]
    expected: Expected,
    #[command(flatten)]
    printing: Printing,
    #[command(subcommand)]
    verb: Verb,
}

#[derive(clap::Subcommand)]
enum Verb {
    /// Add an element, or replace the time to live of an existing one.
    Add {
        #[command(flatten)]
        item: ElementArguments,
        #[command(flatten)]
        ttl: TimeToLive,
    },
    /// Remove an element, if it exists.
    Remove {
        #[command(flatten)]
        item: ElementArguments,
    },
    /// Print whether an element exists: true, or false with exit code 4.
    Contains {
        #[command(flatten)]
        item: ElementArguments,
    },
    /// List the elements, sorted.
    List {
        /// Name of the set.
        name: String,
        /// List only elements with this prefix.
        #[arg(long, value_name = "TEXT", default_value = "", hide_default_value = true)]
        prefix: String,
        #[command(flatten)]
        part: Part,
    },
    /// Print the number of elements.
    Len {
        /// Name of the set.
        name: String,
    },
    /// Remove all elements.
    Clear {
        /// Name of the set.
        name: String,
    },
    /// Print the version of an element for --if-version: 0 if it does not exist.
    Version {
        #[command(flatten)]
        item: ElementArguments,
    },
    /// Create the set with options, or replace its options.
    Configure {
        /// Name of the set.
        name: String,
        #[command(flatten)]
        options: Configure<Settings>,
    },
    /// Add elements from JSON or CSV with the column element.
    Import(Import),
    /// Write all elements as JSON lines or CSV, for import.
    Export(Export),
    /// Print every change until Ctrl-C.
    Watch {
        /// Name of the set.
        name: String,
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
struct Settings {
    /// Time to live of elements that have none of their own [default: no expiry].
    #[arg(long, value_name = "DURATION", value_parser = input::duration)]
    default_ttl: Option<Duration>,
}

/// The arguments that select an element.
#[derive(clap::Args)]
#[group(skip)]
struct ElementArguments {
    /// Name of the set.
    name: String,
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

impl Verb {
    const fn name(&self) -> &String {
        match self {
            Self::Import(Import { name, .. }) | Self::Export(Export { name, .. }) => name,
            Self::Add { item, .. }
            | Self::Remove { item }
            | Self::Contains { item }
            | Self::Version { item } => &item.name,
            Self::List { name, .. } | Self::Len { name } | Self::Clear { name } => name,
            Self::Configure { name, .. } | Self::Watch { name, .. } => name,
        }
    }
}

impl Arguments {
    pub(crate) async fn run(self) -> Result<Exit, Failure> {
        let Self { target, access, expected, printing, verb } = self;
        expected.reject_if(matches!(verb, Verb::Import(_)))?;
        let run = async |group| {
            let set = expected.apply(access.set(&group, verb.name().clone()), Set::if_version);
            run(set, verb, printing).await
        };
        target.with_group(&access.owner, None, run).await
    }
}

async fn run(set: Set, verb: Verb, printing: Printing) -> Result<Exit, Failure> {
    let mut printer = printing.printer();
    match verb {
        Verb::Import(import) => import.run(Collection::Set(set), printing).await?,
        Verb::Export(export) => export.run(Collection::Set(set)).await?,
        Verb::Add { item, ttl } => {
            let mut add = set.add(item.element);
            if let Some(ttl) = ttl.ttl {
                add = add.ttl(ttl);
            }
            printer.result(&Added { added: add.await? }, "")?;
        }
        Verb::Remove { item } => {
            printer.result(&Removed { removed: set.remove(item.element).await? }, "")?;
        }
        Verb::Contains { item } => {
            return Contained::print(set.contains(item.element).await?, printing);
        }
        Verb::List { prefix, part, .. } => {
            records::list(printing, set.elements_in(part.span().prefix(prefix)), Listed).await?;
        }
        Verb::Version { item } => versions::print(set.version(item.element).await?, printing)?,
        Verb::Configure { options, .. } => {
            options
                .apply(
                    async || set.stored_options().await,
                    async |Settings { default_ttl }| set.configure(Options { default_ttl }).await,
                    printing,
                )
                .await?
        }
        Verb::Len { .. } => Count::print(set.len().await?, printing)?,
        Verb::Clear { .. } => printer.result(&Cleared { removed: set.clear().await? }, "")?,
        Verb::Watch { initial: true, .. } => {
            let present = |element| reported("present", element);
            watching::state(set.watch(), printing, present, report).await?;
        }
        Verb::Watch { element, prefix, from, .. } => {
            let mut events = from.apply(set.events());
            if let Some(element) = element {
                events = events.element(element);
            }
            if let Some(prefix) = prefix {
                events = events.prefix(prefix);
            }
            watching::changes(events, printing, report).await?;
        }
    }
    Ok(Exit::SUCCESS)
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
