//! The verb `export`.

use std::io;
use std::path::PathBuf;

use futures::{StreamExt as _, TryStreamExt as _, stream};
use indicatif::ProgressBar;
use synod_client::ErrorCode;
use synod_client::queue::Status;
use synod_proto::primitive::v1::options::OfType;

use super::entry::{Columns, Entry};
use super::format::{Syntax, extension, named};
use super::settings::Settings;
use super::{Collection, accept_losses, csv_format, delimiter, excerpt, json_format};
use crate::commands::verbs::Call;
use crate::exit::Failure;
use crate::files::Destination;
use crate::progress;
use crate::stop::Stop;

/// Size from which encoded entries are written.
const BUFFER_BYTES: usize = 256 << 10;

/// Ends what a failed export has written to a pipe. It is invalid as JSON and as CSV, so an import stores nothing.
const INCOMPLETE: &[u8] = b"\"the export is incomplete\n";

/// The format of an export.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum Format {
    /// One JSON object in each line.
    Jsonl,
    /// A header, then one row for each entry.
    Csv,
    /// One JSON array of objects.
    Json,
}

#[derive(clap::Args)]
#[group(skip)]
pub(in crate::commands) struct Export {
    /// Name of the primitive.
    pub(in crate::commands) name: String,
    /// File to write, or - for standard output. A regular file changes only when the export is complete [default: -].
    file: Option<PathBuf>,
    /// Format of the file [default: csv if its name ends with .csv or .tsv, json for .json, otherwise jsonl].
    #[arg(long = "format", id = "file_format", value_name = "FORMAT")]
    format: Option<Format>,
    /// Delimiter of CSV, or "tab" [default: a tab for .tsv, otherwise a comma].
    #[arg(long, value_name = "CHARACTER", value_parser = delimiter)]
    delimiter: Option<u8>,
    /// Write CSV for programs, not for spreadsheets: no byte order mark, and no protection of values like =1+1.
    #[arg(long)]
    verbatim: bool,
    /// Export although the file cannot have everything, for example keys with a lease. A warning names what is missing.
    #[arg(long)]
    allow_loss: bool,
}

impl Export {
    pub(in crate::commands) async fn run(
        self,
        collection: Collection,
        call: Call<'_>,
    ) -> Result<(), Failure> {
        let mut encoder = self.encoder(collection.columns())?;
        // A list or queue disappears with its last entry. With `--existing`, reading the entries fails instead.
        let vanishes = matches!(collection, Collection::List(_) | Collection::Queue(_));
        let is_absent = match call.check_exists().await {
            Err(error) if error.code() == ErrorCode::NotFound && vanishes => true,
            checked => checked.map(|()| false)?,
        };
        accept_losses(&losses_of_stream(&collection, call).await?, self.allow_loss, "export")?;
        let mut destination = Destination::create(self.file.as_deref())?;
        let has_data = self.file.as_ref().is_some_and(|file| file.metadata().is_ok_and(|it| it.len() > 0));
        if is_absent && has_data && destination.is_regular_file() && !self.allow_loss {
            let message = format!(
                "{} {:?} is empty or does not exist, so the file stays as it is",
                call.kind, self.name
            );
            return Err(
                Failure::not_found(message).hint("check the name; to empty the file, pass --allow-loss")
            );
        }
        let progress = if destination.is_terminal() { ProgressBar::hidden() } else { progress::entries() };
        let export = async {
            // Without the mark, spreadsheets do not read the file as UTF-8.
            if encoder.format == Format::Csv && !self.verbatim && destination.is_regular_file() {
                destination.write("\u{feff}".as_bytes()).await?;
            }
            let mut has_written = false;
            let write = async |bytes: &[u8]| {
                has_written = true;
                destination.write(bytes).await
            };
            let copied = self.copy(&collection, call, &mut encoder, progress, write).await;
            if copied.is_ok() {
                destination.write(&encoder.finish()).await?;
            } else if has_written && !destination.is_regular_file() {
                let _ = destination.write(INCOMPLETE).await;
            } else {
                return copied;
            }
            copied.and(destination.finish().await)
        };
        Stop::new()?.or(export).await?;
        if named(self.file.as_deref()) == Some(Syntax::Yaml)
            && self.format.is_none()
            && encoder.format == Format::Jsonl
        {
            progress::notice(
                "warning: the file has one JSON object in each line: use --format json for one array, or --format jsonl to hide this warning",
            );
        }
        if is_absent {
            progress::notice(&format!("warning: {:?} is empty or does not exist", self.name));
        }
        Ok(())
    }

    fn encoder(&self, columns: Columns) -> Result<Encoder, Failure> {
        let file = self.file.as_deref();
        if self.format.is_none() && matches!(named(file), Some(Syntax::Env | Syntax::Properties)) {
            return Err(Failure::usage("cannot export as a .env or .properties file")
                .hint("end the name with .jsonl or .csv, or pass --format to both export and import"));
        }
        let has_csv_options = self.delimiter.is_some() || self.verbatim;
        let default = match named(file) {
            _ if has_csv_options => Format::Csv,
            Some(Syntax::Csv) => Format::Csv,
            Some(Syntax::Json) => Format::Json,
            _ => Format::Jsonl,
        };
        let format = self.format.unwrap_or(default);
        if format != Format::Csv && has_csv_options {
            return Err(Failure::usage("--verbatim and --delimiter are only for CSV"));
        }
        let delimiter = self.delimiter.unwrap_or(if extension(file) == "tsv" { b'\t' } else { b',' });
        Ok(Encoder::new(columns, format, delimiter, !self.verbatim)?)
    }

    /// Encodes all entries, and writes them except for the last ones.
    async fn copy(
        &self,
        collection: &Collection,
        call: Call<'_>,
        encoder: &mut Encoder,
        progress: ProgressBar,
        mut write: impl AsyncFnMut(&[u8]) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let before = changes(collection).await?;
        let settings = Settings::read(collection, call).await?;
        let settings = settings.map(|settings| Ok(Entry { settings: Some(settings), ..Entry::default() }));
        let mut entries = stream::iter(settings).chain(collection.expiring_entries(call).await?);
        let (mut leased, mut example) = (0_u64, None);
        while let Some(entry) = entries.try_next().await? {
            if entry.has_lease {
                leased += 1;
                example.get_or_insert_with(|| excerpt(&entry.cells[0]));
                continue;
            }
            encoder.push(&entry)?;
            progress.inc(1);
            if encoder.output.len() >= BUFFER_BYTES {
                write(&std::mem::take(&mut encoder.output)).await?;
            }
        }
        let mut losses = Vec::from_iter(
            example.map(|key| format!("the file lacks {leased} keys that have a lease, such as {key}")),
        );
        if changes(collection).await? != before {
            losses.push(format!(
                "clients have changed the {} meanwhile, so entries might be missing: stop them first",
                call.kind
            ));
        }
        accept_losses(&losses, self.allow_loss, "export")
    }
}

/// Returns numbers that change when an entry moves, perhaps to a place that the export has passed.
async fn changes(collection: &Collection) -> synod_client::Result<Vec<u64>> {
    Ok(match collection {
        Collection::List(list) => vec![list.version().await?.get()],
        Collection::Queue(queue) => {
            let Status { running, dead, outcomes, .. } = queue.status().await?;
            vec![running, dead, outcomes.succeeded, outcomes.failed, outcomes.timed_out, outcomes.dead]
        }
        _ => Vec::new(),
    })
}

/// An import cannot set the position of a consumer, or the time of a message.
async fn losses_of_stream(collection: &Collection, call: Call<'_>) -> synod_client::Result<Vec<String>> {
    let Collection::Stream(stream) = collection else { return Ok(Vec::new()) };
    let info = stream.info().await?;
    let options = call.stored_options().await?.and_then(|options| options.of_type);
    let has_ages =
        info.messages > 0 && matches!(options, Some(OfType::Stream(options)) if options.max_age_ms > 0);
    let consumers = (info.consumers > 0)
        .then(|| format!("the file lacks the {} consumers of the stream", info.consumers));
    let ages = has_ages.then(|| {
        "the file lacks the ages of the messages, so --max-age starts again after an import".to_owned()
    });
    Ok(consumers.into_iter().chain(ages).collect())
}

/// Encodes entries into a buffer.
pub(super) struct Encoder {
    columns: Columns,
    format: Format,
    delimiter: u8,
    escapes_formulas: bool,
    has_entries: bool,
    output: Vec<u8>,
}

impl Encoder {
    pub(super) fn new(
        columns: Columns,
        format: Format,
        delimiter: u8,
        escapes_formulas: bool,
    ) -> io::Result<Self> {
        let output =
            if format == Format::Csv { csv_format::header(&columns, delimiter)? } else { Vec::new() };
        Ok(Self { columns, format, delimiter, escapes_formulas, has_entries: false, output })
    }

    pub(super) fn push(&mut self, entry: &Entry) -> io::Result<()> {
        let json = || json_format::write(&self.columns, entry);
        let bytes = match self.format {
            Format::Csv => csv_format::write(&self.columns, entry, self.delimiter, self.escapes_formulas)?,
            Format::Json => format!("{}\n{}", if self.has_entries { ',' } else { '[' }, json()?).into_bytes(),
            Format::Jsonl => (json()? + "\n").into_bytes(),
        };
        self.output.extend(bytes);
        self.has_entries = true;
        Ok(())
    }

    /// Returns the rest of the file.
    pub(super) fn finish(&mut self) -> Vec<u8> {
        if self.format == Format::Json {
            self.output.extend_from_slice(if self.has_entries { b"\n]\n" } else { b"[]\n" });
        }
        std::mem::take(&mut self.output)
    }
}
