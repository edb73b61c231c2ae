//! `synod primitive`.

use std::cmp::Reverse;

use indicatif::HumanBytes;
use serde::Serialize;
use serde_json::Value;
use synod_client::controller::{self, Options, PrimitiveAddress};
use synod_client::{PrimitiveKind, PrimitiveUsage as Usage};
use synod_types::DEFAULT_APPLICATION;

use super::removed;
use super::ttls::Expiring;
use crate::exit::{Exit, Failure};
use crate::output::{self, Encoding, Printing, Row};
use crate::target::{Owner, Target};

/// List, inspect, create and delete primitives.
#[derive(clap::Args)]
pub(crate) struct Arguments {
    #[command(flatten)]
    target: Target,
    #[command(flatten)]
    owner: Owner,
    #[command(flatten)]
    printing: Printing,
    #[command(subcommand)]
    verb: Verb,
}

#[derive(clap::Subcommand)]
enum Verb {
    /// List the primitives of the group, with their sizes and backlogs.
    ///
    /// Without --application, the list contains the primitives of all applications. The backlog is the number of messages that
    /// wait for their delivery. A number after <= is an upper bound: `synod stream consumers` counts exactly.
    List {
        /// List only primitives of this type.
        #[arg(long, value_name = "KIND")]
        kind: Option<PrimitiveKind>,
        /// List only primitives with data on this partition. A map or set counts with its average share in the order.
        #[arg(long, value_name = "NUMBER")]
        partition: Option<u32>,
        /// The order. With a number, the largest comes first.
        #[arg(long, value_name = "COLUMN", default_value = "name")]
        sort: Order,
    },
    /// Print a primitive with its partitions and options; exit code 3 if it does not exist.
    Get {
        /// Type of the primitive, for example map.
        kind: PrimitiveKind,
        /// Name of the primitive.
        name: String,
    },
    /// Print how long a primitive or a key has left to live; exit code 3 if it does not exist or never expires.
    Ttl {
        /// Type of the primitive, for example map.
        kind: PrimitiveKind,
        /// Name of the primitive.
        name: String,
        /// A key, an element of a set, or the name of an object [default: the whole value, counter, list or sketch].
        key: Option<String>,
    },
    /// Create a primitive, if it does not exist.
    ///
    /// This is optional: the first write creates a primitive. Some types, such as locks and values, then disappear when
    /// they are no longer in use. A primitive that you create with this command stays until you delete it.
    Create {
        /// Type of the primitive, for example map.
        kind: PrimitiveKind,
        /// Name of the primitive.
        name: String,
    },
    /// Delete a primitive with all its data. Only `synod backup undo` can bring it back.
    Delete {
        /// Type of the primitive, for example map.
        kind: PrimitiveKind,
        /// Name of the primitive.
        name: String,
    },
}

#[derive(Clone, Copy, clap::ValueEnum)]
enum Order {
    Name,
    Bytes,
    Length,
    Backlog,
    DeadLetters,
    Waiters,
}

/// The usage of a primitive, for output. A number is null if the type has none.
#[derive(Default, Serialize)]
struct Numbers {
    bytes: Option<u64>,
    length: Option<u64>,
    backlog: Option<u64>,
    dead_letters: Option<u64>,
    waiters: Option<u64>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    is_upper_bound: bool,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    paused: bool,
}

impl From<Usage> for Numbers {
    fn from(Usage { bytes, length, backlog, dead_letters, waiters, is_upper_bound, paused }: Usage) -> Self {
        Self { bytes: Some(bytes), length, backlog, dead_letters, waiters, is_upper_bound, paused }
    }
}

impl Numbers {
    const fn get(&self, order: Order) -> Option<u64> {
        match order {
            Order::Name => None,
            Order::Bytes => self.bytes,
            Order::Length => self.length,
            Order::Backlog => self.backlog,
            Order::DeadLetters => self.dead_letters,
            Order::Waiters => self.waiters,
        }
    }

    fn cells(&self) -> [String; 5] {
        let plain = |number: Option<u64>| number.map(|number| number.to_string());
        let bound = if self.is_upper_bound { "<=" } else { "" };
        let bytes = self.bytes.map(|bytes| HumanBytes(bytes).to_string().replace(' ', ""));
        let backlog = self.backlog.map(|backlog| format!("{bound}{backlog}"));
        [bytes, plain(self.length), backlog, plain(self.dead_letters), plain(self.waiters)]
            .map(|cell| cell.unwrap_or_else(|| "-".to_owned()))
    }
}

/// A primitive, for output.
#[derive(Serialize)]
struct Primitive {
    namespace: String,
    group: String,
    application: String,
    kind: String,
    name: String,
    partitions: Vec<u32>,
    #[serde(flatten)]
    numbers: Numbers,
    #[serde(skip_serializing_if = "Option::is_none")]
    options: Option<Options>,
}

impl From<controller::Primitive> for Primitive {
    fn from(primitive: controller::Primitive) -> Self {
        let controller::Primitive { namespace, group, application, kind, name, partitions, options, usage } =
            primitive;
        let numbers = usage.map(Numbers::from).unwrap_or_default();
        Self { namespace, group, application, kind, name, partitions, numbers, options }
    }
}

impl Row for Primitive {
    const HEADERS: &'static [&'static str] = &[
        "APPLICATION",
        "KIND",
        "NAME",
        "PARTITIONS",
        "BYTES",
        "LENGTH",
        "BACKLOG",
        "DEAD",
        "WAITERS",
        "OPTIONS",
    ];

    fn cells(&self) -> Vec<String> {
        let partitions: Vec<_> = self.partitions.iter().map(u32::to_string).collect();
        let shown = |text: &str| Encoding::default().text(text.as_bytes());
        // The only field of the options is named after the primitive type.
        let options = serde_json::to_value(&self.options).unwrap_or_default();
        let of_type = options.as_object().and_then(|options| options.values().next());
        let paused = self.numbers.paused.then(|| "paused".to_owned());
        let options = of_type.map(|options| settings("", options)).unwrap_or_default();
        let options = Vec::from_iter(paused.into_iter().chain(options)).join(" ");
        let names = [shown(&self.application), self.kind.clone(), shown(&self.name), partitions.join(",")];
        names.into_iter().chain(self.numbers.cells()).chain([shown(&options)]).collect()
    }
}

/// Returns `name=value` for each option that is set, with the names of the JSON output.
fn settings(name: &str, value: &Value) -> Vec<String> {
    let text = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    match value {
        Value::Object(fields) => {
            let prefix = if name.is_empty() { String::new() } else { format!("{name}.") };
            fields.iter().flat_map(|(field, value)| settings(&format!("{prefix}{field}"), value)).collect()
        }
        Value::Null | Value::Bool(false) => Vec::new(),
        Value::Number(number) if number.as_u64() == Some(0) => Vec::new(),
        Value::Array(items) if items.is_empty() => Vec::new(),
        Value::Array(items) => {
            vec![format!("{name}={}", items.iter().map(text).collect::<Vec<_>>().join(","))]
        }
        _ => vec![format!("{name}={}", text(value))],
    }
}

#[derive(Serialize)]
struct Deleted {
    deleted: bool,
}

impl Arguments {
    pub(crate) async fn run(self) -> Result<Exit, Failure> {
        let Self { target, owner, printing, verb } = self;
        let mut printer = printing.printer();
        let (group, application) = (target.group_name(), owner.application_name());
        match verb {
            Verb::List { kind, partition, sort } => {
                let list = async |controller: &controller::Controller, namespace: &str| {
                    controller.primitives(namespace, &group, &application).await
                };
                let found = if target.is_direct() {
                    from_nodes(&target, &owner, &application).await?
                } else {
                    target.query(list).await?
                };
                let is_listed = |found: &controller::Primitive| {
                    kind.is_none_or(|kind| found.kind == kind.as_str())
                        && partition.is_none_or(|partition| found.partitions.contains(&partition))
                };
                let mut found: Vec<_> = found.into_iter().filter(is_listed).map(Primitive::from).collect();
                let parts = |found: &Primitive| partition.map_or(1, |_| found.partitions.len() as u64);
                found.sort_by_key(|found| {
                    Reverse(found.numbers.get(sort).map(|number| number / parts(found)))
                });
                printer.table(&found, &found)?;
            }
            Verb::Ttl { kind, name, key } => {
                let print = async |group| print_ttl(&group, kind, &name, key, printing).await;
                target.with_group(&owner, None, print).await?;
            }
            Verb::Get { kind, name } if target.is_direct() => {
                let application = if application.is_empty() { DEFAULT_APPLICATION } else { &application };
                let all = from_nodes(&target, &owner, application).await?;
                let found = all.into_iter().find(|found| found.kind == kind.as_str() && found.name == name);
                let missing = || {
                    Failure::not_found(format!("{kind} {name:?} not found in application {application:?}"))
                };
                let found = Primitive::from(found.ok_or_else(missing)?);
                printer.table(&found, std::slice::from_ref(&found))?;
            }
            Verb::Get { kind, name } => {
                let kind = kind.as_str().to_owned();
                let get = async |controller: &controller::Controller, namespace: &str| {
                    let namespace = namespace.to_owned();
                    let address = PrimitiveAddress { namespace, group, application, kind, name };
                    controller.primitive(address).await
                };
                let found = Primitive::from(target.query(get).await?);
                printer.table(&found, std::slice::from_ref(&found))?;
            }
            Verb::Create { kind, name } => {
                let create = async |group: synod_client::Group| Ok(group.create(kind, name).await?);
                target.with_group(&owner, None, create).await?;
            }
            Verb::Delete { kind, name } => {
                let delete = async |group| delete_and_report(&group, kind, &name).await;
                let deleted = target.with_group(&owner, None, delete).await?;
                printer.result(&Deleted { deleted }, "")?;
            }
        }
        Ok(Exit::SUCCESS)
    }
}

async fn delete_and_report(
    group: &synod_client::Group,
    kind: PrimitiveKind,
    name: &str,
) -> Result<bool, Failure> {
    let what = removed::describe_primitive(group, kind, name).await;
    let deleted = group.delete(kind, name.to_owned()).await?;
    if deleted {
        removed::report(&what.unwrap_or_else(|| format!("{kind} {name:?}")));
    } else {
        removed::report_missing(kind, name);
    }
    Ok(deleted)
}

async fn print_ttl(
    group: &synod_client::Group,
    kind: PrimitiveKind,
    name: &str,
    key: Option<String>,
    printing: Printing,
) -> Result<(), Failure> {
    let what =
        key.as_ref().map_or_else(|| format!("{kind} {name:?}"), |key| format!("{key:?} in {kind} {name:?}"));
    let found = group.ttls_left(kind, name, [key.unwrap_or_default()]).await?.pop_first();
    let (_, left) =
        found.ok_or_else(|| Failure::not_found(format!("{what} does not exist, or has no TTL")))?;
    printing.printer().result(&Expiring::new((), Some(output::millis(left))), &output::duration(left))
}

/// Lists primitives without a controller: those of an application, or all if its name is empty.
async fn from_nodes(
    target: &Target,
    owner: &Owner,
    application: &str,
) -> Result<Vec<controller::Primitive>, Failure> {
    let list = async |group: synod_client::Group| {
        let topology = group.topology();
        let found = group.primitives(Some(application)).await?;
        let found = found.into_iter().map(|found| controller::Primitive {
            usage: found.usage,
            namespace: topology.namespace.clone(),
            group: topology.name.clone(),
            application: found.application,
            kind: found.kind.as_str().to_owned(),
            name: found.name,
            partitions: found.partitions.into_iter().map(|partition| partition.get()).collect(),
            options: found.options.map(|options| Options { of_type: Some(options) }),
        });
        Ok(found.collect())
    };
    target.with_group(owner, None, list).await.map_err(|failure| {
        let needs_name = failure.exit == Exit::FORBIDDEN && application.is_empty();
        if needs_name {
            failure.hint("if the certificate is for one application, name it with --application")
        } else {
            failure
        }
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn table_shows_only_options_that_are_set() {
        let options = json!({
            "eviction": { "maxBytes": 0, "maxEntries": 5, "policy": "Oldest" },
            "filters": [],
            "limit": null,
            "rejectNew": false,
            "subjects": ["eu.*", "us.*"],
        });
        let expected = ["eviction.maxEntries=5", "eviction.policy=Oldest", "subjects=eu.*,us.*"];
        assert_eq!(settings("", &options), expected);
    }
}
