//! `synod objects`.

use std::path::{Path, PathBuf};
use std::time::Duration;

use futures::TryStreamExt as _;
use jiff::Timestamp;
use serde::Serialize;
use synod_client::Objects;
use synod_client::objects::{Change, Info as ObjectInfo, Object as Download};
use tokio::fs::File;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _};

use super::collections::{self, Limits, Part};
use super::records;
use super::watching::{self, Report, Since};
use crate::exit::{Exit, Failure};
use crate::input;
use crate::output::{Encoding, Printing, Row, quoted};
use crate::target::{Access, Target};

/// Store and read files and other large data.
///
/// An object becomes visible when its upload is complete. The client and the server check its SHA-256.
#[derive(clap::Args)]
pub(crate) struct Arguments {
    #[command(flatten)]
    target: Target,
    #[command(flatten)]
    access: Access,
    #[command(flatten)]
    printing: Printing,
    #[command(subcommand)]
    verb: Verb,
}

#[derive(clap::Subcommand)]
enum Verb {
    /// Store an object, and replace the previous one.
    Put {
        #[command(flatten)]
        object: ObjectArguments,
        /// File to read [default: standard input].
        file: Option<PathBuf>,
        /// Resume an interrupted upload that had the same ID and content.
        #[arg(long, value_name = "ID")]
        upload_id: Option<String>,
        /// Text of up to 4,096 bytes to store with the object. `info -o json` prints it.
        #[arg(long, value_name = "TEXT")]
        metadata: Option<String>,
        /// Time to live, for example 5m [default: as in the options].
        #[arg(long, value_name = "DURATION", value_parser = input::duration)]
        ttl: Option<Duration>,
        #[command(flatten)]
        condition: records::Condition,
    },
    /// Read an object; exit code 3 if it does not exist.
    Get {
        #[command(flatten)]
        object: ObjectArguments,
        /// File to write [default: standard output]. It gets its name only when it is complete.
        file: Option<PathBuf>,
    },
    /// Print the size, version and SHA-256 of an object; exit code 3 if it does not exist.
    Info {
        #[command(flatten)]
        object: ObjectArguments,
    },
    /// List the objects in the order of their names.
    List {
        /// Name of the object store.
        name: String,
        /// List only objects whose names have this prefix.
        #[arg(long, default_value = "", hide_default_value = true)]
        prefix: String,
        #[command(flatten)]
        part: Part,
    },
    /// Delete an object, if it exists.
    Delete {
        #[command(flatten)]
        object: ObjectArguments,
        #[command(flatten)]
        condition: records::Condition,
    },
    /// Create the object store with options, or replace its options.
    #[command(mut_arg("max_len", collections::max_len_help("objects")))]
    #[command(mut_arg("default_ttl", collections::default_ttl_help("object")))]
    Configure {
        /// Name of the object store.
        name: String,
        #[command(flatten)]
        limits: Limits,
    },
    /// Print every change until Ctrl-C.
    Watch {
        /// Name of the object store.
        name: String,
        /// Print only changes of objects whose names have this prefix.
        #[arg(long)]
        prefix: Option<String>,
        #[command(flatten)]
        from: Since,
    },
}

#[derive(clap::Args)]
struct ObjectArguments {
    /// Name of the object store.
    name: String,
    /// Name of the object.
    object: String,
}

impl Verb {
    const fn name(&self) -> &String {
        match self {
            Self::Put { object, .. }
            | Self::Get { object, .. }
            | Self::Info { object }
            | Self::Delete { object, .. } => &object.name,
            Self::List { name, .. } | Self::Configure { name, .. } | Self::Watch { name, .. } => name,
        }
    }
}

/// The description of an object, for output.
#[derive(Serialize)]
struct Info {
    name: String,
    size: u64,
    version: u64,
    modified: String,
    sha256: String,
    metadata: String,
}

impl From<ObjectInfo> for Info {
    fn from(info: ObjectInfo) -> Self {
        let modified = Timestamp::try_from(info.modified).unwrap_or(Timestamp::UNIX_EPOCH);
        Self {
            name: info.name,
            size: info.size,
            version: info.version.get(),
            modified: format!("{modified:.0}"),
            sha256: info.sha256.to_string(),
            metadata: info.metadata,
        }
    }
}

impl Row for Info {
    const HEADERS: &'static [&'static str] = &["NAME", "BYTES", "VERSION", "MODIFIED", "SHA-256"];

    fn cells(&self) -> Vec<String> {
        let name = Encoding::default().text(self.name.as_bytes());
        vec![
            name,
            self.size.to_string(),
            self.version.to_string(),
            self.modified.clone(),
            self.sha256.clone(),
        ]
    }
}

#[derive(Serialize)]
struct Deleted {
    deleted: bool,
}

impl Arguments {
    pub(crate) async fn run(self) -> Result<Exit, Failure> {
        let Self { target, access, printing, verb } = self;
        let run = async |group| {
            let objects = access.objects(&group, verb.name().clone());
            run(objects, verb, printing).await
        };
        target.with_group(&access.owner, None, run).await
    }
}

async fn run(objects: Objects, verb: Verb, printing: Printing) -> Result<Exit, Failure> {
    let mut printer = printing.printer();
    match verb {
        Verb::Put { object, file, upload_id, metadata, ttl, condition } => {
            let content: Box<dyn AsyncRead + Send + Unpin> = match file {
                Some(path) => {
                    Box::new(File::open(&path).await.map_err(|error| cannot("read", &path, &error))?)
                }
                None => Box::new(tokio::io::stdin()),
            };
            let mut put = objects.put(object.object, content).metadata(metadata.unwrap_or_default());
            if let Some(version) = condition.if_version {
                put = put.if_version(version);
            }
            if let Some(ttl) = ttl {
                put = put.ttl(ttl);
            }
            if let Some(id) = upload_id {
                put = put.upload_id(id);
            }
            printer.result(&Info::from(put.await?), "")?;
        }
        Verb::Get { object, file } => {
            let found =
                objects.get(&object.object).await?.ok_or_else(|| missing(&objects, &object.object))?;
            match file {
                Some(path) => save(found, &path).await?,
                None => copy(found, &mut tokio::io::stdout(), |error| error.into()).await?,
            }
        }
        Verb::Info { object } => {
            let found = objects.info(&object.object).await?;
            let info = Info::from(found.ok_or_else(|| missing(&objects, &object.object))?);
            printer.table(&info, std::slice::from_ref(&info))?;
        }
        Verb::List { prefix, part, .. } => {
            records::list(printing, objects.list_in(part.span().prefix(prefix)), Info::from).await?;
        }
        Verb::Delete { object, condition } => {
            let deleted = match condition.if_version {
                Some(version) => objects.delete_if_version(object.object, version).await?,
                None => objects.delete(object.object).await?,
            };
            printer.result(&Deleted { deleted }, "")?;
        }
        Verb::Configure { limits, .. } => objects.configure(limits.into()).await?,
        Verb::Watch { prefix, from, .. } => {
            let events = from.apply(objects.events());
            let events = if let Some(prefix) = prefix { events.prefix(prefix) } else { events };
            watching::changes(events, printing, report).await?;
        }
    }
    Ok(Exit::SUCCESS)
}

fn missing(objects: &Objects, name: &str) -> Failure {
    Failure::not_found(format!("object {name:?} not found in {:?}", objects.name()))
}

fn cannot(action: &str, path: &Path, error: &std::io::Error) -> Failure {
    Failure::new(Exit::FAULT, format!("cannot {action} \"{}\": {error}", path.display()))
}

/// Writes an object to a file, which gets its name only when it is complete and verified.
async fn save(object: Download, path: &Path) -> Result<(), Failure> {
    let mut partial = path.as_os_str().to_owned();
    partial.push(".partial");
    let partial = PathBuf::from(partial);
    let failed = |error| cannot("write", &partial, &error);
    let mut file = File::create(&partial).await.map_err(failed)?;
    let copied = copy(object, &mut file, failed).await;
    if copied.is_err() {
        // The error of the download is more important than this one.
        let _ = tokio::fs::remove_file(&partial).await;
        return copied;
    }
    tokio::fs::rename(&partial, path).await.map_err(|error| cannot("write", path, &error))
}

async fn copy(
    mut object: Download,
    to: &mut (impl AsyncWrite + Unpin),
    failed: impl Fn(std::io::Error) -> Failure,
) -> Result<(), Failure> {
    while let Some(part) = object.try_next().await? {
        to.write_all(&part).await.map_err(&failed)?;
    }
    to.flush().await.map_err(failed)
}

#[derive(Serialize)]
struct Record {
    event: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    name: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    size: Option<u64>,
}

fn report(change: Change) -> Report<Record> {
    let (event, name, size) = match change {
        Change::Stored { info } => ("stored", Some(info.name), Some(info.size)),
        Change::Deleted { name } => ("deleted", Some(name), None),
        _ => ("cleared", None, None),
    };
    let mut text = event.to_owned();
    if let Some(name) = &name {
        text.push_str(&format!(" {}", quoted(name)));
    }
    if let Some(size) = size {
        text.push_str(&format!(" {size} bytes"));
    }
    Report { text, record: Record { event, name, size } }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn change_is_printed_as_one_line() {
        assert_eq!(report(Change::Deleted { name: "a b".into() }).text, "deleted \"a b\"");
        assert_eq!(report(Change::Cleared).text, "cleared");
    }
}
