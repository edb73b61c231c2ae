//! `synod objects`.

use std::path::PathBuf;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::TryStreamExt as _;
use indicatif::ProgressBar;
use jiff::Timestamp;
use serde::Serialize;
use synod_client::Objects;
use synod_client::objects::{Change, Info as ObjectInfo, Object as Download};
use tokio::io::{AsyncRead, ReadBuf};

use super::collections::{self, Limits, Part};
use super::configure::Configure;
use super::records;
use super::ttls::Ttls;
use super::verbs::{Call, Verbs};
use super::watching::{Report, Since};
use crate::exit::{Exit, Failure};
use crate::files::{self, Destination};
use crate::output::{Encoding, Row, quoted};
use crate::stop::Stop;
use crate::{input, progress};

/// Store and read files and other large data.
///
/// An object becomes visible when its upload is complete. The client and the server check its SHA-256.
#[derive(clap::Subcommand)]
pub(super) enum Verb {
    /// Store an object, and replace the previous one.
    Put {
        #[command(flatten)]
        object: ObjectArguments,
        /// File to read, or - for standard input [default: -].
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
        /// File to write, or - for the exact bytes also on a terminal [default: standard output].
        ///
        /// A regular file changes only when the object is complete, and keeps its mode and links.
        file: Option<PathBuf>,
    },
    /// Print the size, version and SHA-256 of an object; exit code 3 if it does not exist.
    Info(ObjectArguments),
    /// List the objects in the order of their names.
    List {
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
    /// Create the object store with options, or change the given options.
    #[command(mut_arg("max_len", collections::max_len_help("objects")))]
    #[command(mut_arg("default_ttl", collections::default_ttl_help("object")))]
    Configure(Configure<Limits>),
    /// Print every change until Ctrl-C.
    Watch {
        /// Print only changes of objects whose names have this prefix.
        #[arg(long)]
        prefix: Option<String>,
        #[command(flatten)]
        from: Since,
    },
}

#[derive(clap::Args)]
pub(super) struct ObjectArguments {
    /// Name of the object.
    object: String,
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

impl Verbs for Verb {
    const NOUN: &str = "object store";

    async fn run(self, call: Call<'_>) -> Result<Exit, Failure> {
        let (objects, printing) = (call.objects(), call.printing);
        let mut printer = printing.printer();
        match self {
            Self::Put { object, file, upload_id, metadata, ttl, condition } => {
                let content = Upload::new(files::open(file.as_deref())?);
                let hint = match upload_id {
                    Some(_) => "to resume, repeat the command within 1 hour",
                    None => "repeat the command; with --upload-id, an interrupted upload can be resumed",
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
                let stored = Stop::new()?.or(put.into_future()).await;
                let is_interrupted =
                    |failure: &Failure| failure.message.is_empty() || failure.exit == Exit::UNAVAILABLE;
                let stored = stored
                    .map_err(|failure| if is_interrupted(&failure) { failure.hint(hint) } else { failure });
                printer.result(&Info::from(stored?), "")?;
            }
            Self::Get { object, file } => {
                let found =
                    objects.get(&object.object).await?.ok_or_else(|| missing(&objects, &object.object))?;
                let destination = Destination::create(file.as_deref())?;
                Stop::new()?.or(save(found, destination)).await?;
            }
            Self::Info(object) => {
                let found = objects.info(&object.object).await?;
                let info = Info::from(found.ok_or_else(|| missing(&objects, &object.object))?);
                let info = Ttls::of(call).add(&object.object, info).await?;
                printer.table(&info, std::slice::from_ref(&info))?;
            }
            Self::List { prefix, part } => {
                let rows =
                    futures::TryStreamExt::map_ok(objects.list_in(part.span().prefix(prefix)), Info::from);
                Ttls::of(call).list(rows, |row| &row.name).await?;
            }
            Self::Delete { object, condition } => {
                let deleted = match condition.if_version {
                    Some(version) => objects.delete_if_version(object.object, version).await?,
                    None => objects.delete(object.object).await?,
                };
                printer.result(&Deleted { deleted }, "")?;
            }
            Self::Configure(options) => {
                options
                    .apply(call, async |call, limits| call.objects().configure(limits.into()).await)
                    .await?
            }
            Self::Watch { prefix, from } => {
                let events = objects.events();
                let events = if let Some(prefix) = prefix { events.prefix(prefix) } else { events };
                from.watch(events, printing, report).await?;
            }
        }
        Ok(Exit::SUCCESS)
    }
}

fn missing(objects: &Objects, name: &str) -> Failure {
    Failure::not_found(format!("object {name:?} not found in {:?}", objects.name()))
}

/// A file that displays how much of it was read.
struct Upload {
    file: tokio::fs::File,
    progress: ProgressBar,
}

impl Upload {
    fn new(file: std::fs::File) -> Self {
        let size = file.metadata().ok().filter(std::fs::Metadata::is_file).map(|metadata| metadata.len());
        let is_typed = std::io::IsTerminal::is_terminal(&file);
        Self {
            file: file.into(),
            progress: if is_typed { ProgressBar::hidden() } else { progress::bytes(size) },
        }
    }
}

impl AsyncRead for Upload {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<std::io::Result<()>> {
        let before = buffer.filled().len();
        let read = Pin::new(&mut self.file).poll_read(context, buffer);
        self.progress.inc((buffer.filled().len() - before) as u64);
        read
    }
}

async fn save(mut object: Download, mut destination: Destination) -> Result<(), Failure> {
    let progress = if destination.is_terminal() {
        ProgressBar::hidden()
    } else {
        progress::bytes(Some(object.info().size))
    };
    while let Some(part) = object.try_next().await? {
        destination.write(&part).await?;
        progress.inc(part.len() as u64);
    }
    destination.finish().await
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
