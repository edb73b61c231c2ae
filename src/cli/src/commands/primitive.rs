//! `synod primitive`.

use serde::Serialize;
use serde_json::Value;
use synod_client::PrimitiveKind;
use synod_client::controller::{self, Options, PrimitiveAddress};
use synod_types::DEFAULT_APPLICATION;

use crate::exit::{Exit, Failure};
use crate::output::{Encoding, Printing, Row};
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
    /// List the primitives of the group.
    ///
    /// Without --application, the list contains the primitives of all applications.
    List {
        /// List only primitives of this type.
        #[arg(long, value_name = "KIND")]
        kind: Option<PrimitiveKind>,
    },
    /// Print a primitive with its partitions and options; exit code 3 if it does not exist.
    Get {
        /// Type of the primitive, for example map.
        kind: PrimitiveKind,
        /// Name of the primitive.
        name: String,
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
    /// Delete a primitive with all its data. This cannot be undone.
    Delete {
        /// Type of the primitive, for example map.
        kind: PrimitiveKind,
        /// Name of the primitive.
        name: String,
    },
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
    #[serde(skip_serializing_if = "Option::is_none")]
    options: Option<Options>,
}

impl From<controller::Primitive> for Primitive {
    fn from(primitive: controller::Primitive) -> Self {
        let controller::Primitive { namespace, group, application, kind, name, partitions, options } =
            primitive;
        Self { namespace, group, application, kind, name, partitions, options }
    }
}

impl Row for Primitive {
    const HEADERS: &'static [&'static str] = &["APPLICATION", "KIND", "NAME", "PARTITIONS", "OPTIONS"];

    fn cells(&self) -> Vec<String> {
        let partitions: Vec<_> = self.partitions.iter().map(u32::to_string).collect();
        let shown = |text: &str| Encoding::default().text(text.as_bytes());
        // The only field of the options is named after the primitive type.
        let options = serde_json::to_value(&self.options).unwrap_or_default();
        let of_type = options.as_object().and_then(|options| options.values().next());
        let options = of_type.map(|options| settings("", options).join(" ")).unwrap_or_default();
        vec![
            shown(&self.application),
            self.kind.clone(),
            shown(&self.name),
            partitions.join(","),
            shown(&options),
        ]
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
            Verb::List { kind } => {
                let list = async |controller: &controller::Controller, namespace: &str| {
                    controller.primitives(namespace, &group, &application).await
                };
                let found = if target.is_direct() {
                    from_nodes(&target, &owner, &application).await?
                } else {
                    target.query(list).await?
                };
                let is_listed =
                    |found: &controller::Primitive| kind.is_none_or(|kind| found.kind == kind.as_str());
                let found: Vec<_> = found.into_iter().filter(is_listed).map(Primitive::from).collect();
                printer.table(&found, &found)?;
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
                let delete = async |group: synod_client::Group| Ok(group.delete(kind, name).await?);
                let deleted = target.with_group(&owner, None, delete).await?;
                printer.result(&Deleted { deleted }, "")?;
            }
        }
        Ok(Exit::SUCCESS)
    }
}

/// Lists primitives without a controller: those of an application, or all if its name is empty.
async fn from_nodes(
    target: &Target,
    owner: &Owner,
    application: &str,
) -> Result<Vec<controller::Primitive>, Failure> {
    let list = async |group: synod_client::Group| {
        let topology = group.topology();
        let found =
            group.primitives(Some(application)).await?.into_iter().map(|found| controller::Primitive {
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
    target.with_group(owner, None, list).await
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
