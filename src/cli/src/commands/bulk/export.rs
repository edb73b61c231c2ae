//! The verb `export`.

use std::io;
use std::path::PathBuf;

use futures::TryStreamExt as _;
use indicatif::ProgressBar;
use synod_client::ErrorCode;

use super::format::{Format, Written, of_export};
use super::lines::BYTE_ORDER_MARK;
use super::{Cells, Collection, Column, Scope, csv_format, delimiter, json_format};
use crate::exit::Failure;
use crate::files::Destination;
use crate::progress;
use crate::stop::Stop;

/// Size from which encoded entries are written.
const BUFFER_BYTES: usize = 256 << 10;

#[derive(clap::Args)]
#[group(skip)]
pub(in crate::commands) struct Export {
    /// Name of the primitive.
    pub(in crate::commands) name: String,
    /// File to write, or - for standard output. A regular file changes only when the export is complete [default: -].
    file: Option<PathBuf>,
    /// Format of the file [default: csv if its name ends with .csv or .tsv, otherwise jsonl].
    #[arg(long = "format", id = "file_format", value_name = "FORMAT")]
    format: Option<Format>,
    /// Delimiter of CSV, or "tab" [default: a tab for .tsv, otherwise a comma].
    #[arg(long, value_name = "CHARACTER", value_parser = delimiter)]
    delimiter: Option<u8>,
    /// Write CSV for programs, not for spreadsheets: no byte order mark, and no apostrophe before values like =1+1.
    #[arg(long)]
    verbatim: bool,
}

impl Export {
    pub(in crate::commands) async fn run(self, collection: Collection) -> Result<(), Failure> {
        let Written { format, delimiter, is_misnamed } =
            of_export(self.file.as_deref(), self.format, self.delimiter, self.verbatim)?;
        let mut columns = collection.columns();
        // Programs rely on the positions of the columns.
        let omits_records = format == Format::Csv && matches!(collection, Collection::Queue(_, Scope::Ready));
        if omits_records {
            columns.pop();
        }
        let mut encoder = Encoder::new(columns, format, delimiter, !self.verbatim);
        // With `--existing`, reading the entries fails instead.
        let is_absent = match collection.check_exists().await {
            Err(error) if error.code() == ErrorCode::NotFound && collection.vanishes_when_empty() => true,
            checked => checked.map(|()| false)?,
        };
        let mut destination = Destination::create(self.file.as_deref())?;
        let mut stop = Stop::new()?;
        // Without the mark, spreadsheets do not read the file as UTF-8.
        if format == Format::Csv && !self.verbatim && destination.is_regular_file() {
            destination.write(BYTE_ORDER_MARK).await?;
        }
        let progress = if destination.is_terminal() { ProgressBar::hidden() } else { progress::entries() };
        let (mut entries, mut omitted) = (collection.entries(), 0_u64);
        let export = async {
            while let Some(cells) = entries.try_next().await? {
                encoder.push(&cells)?;
                let [.., record] = &cells;
                omitted += u64::from(omits_records && !record.is_empty());
                progress.inc(1);
                if encoder.bytes >= BUFFER_BYTES {
                    destination.write(&encoder.take()?).await?;
                }
            }
            destination.write(&encoder.finish()?).await?;
            destination.finish().await
        };
        stop.or(export).await?;
        if is_misnamed {
            progress::notice(
                "warning: the file has one JSON object in each line: use --format json for one array, or --format jsonl to hide this warning",
            );
        }
        if omitted > 0 {
            progress::notice(&format!(
                "warning: the CSV lacks the IDs, headers or errors of {omitted} messages: use --all or JSON lines"
            ));
        }
        if is_absent {
            progress::notice(&format!("warning: {:?} is empty or does not exist", self.name));
        }
        Ok(())
    }
}

/// Encodes entries into a buffer.
pub(super) struct Encoder {
    columns: Vec<Column>,
    /// The settings for CSV, and the rows that are not encoded yet. `None` for JSON.
    csv: Option<(csv::WriterBuilder, Vec<Vec<Vec<u8>>>)>,
    escapes_formulas: bool,
    is_array: bool,
    has_entries: bool,
    output: Vec<u8>,
    /// Approximate size of the buffered entries.
    bytes: usize,
}

impl Encoder {
    pub(super) fn new(columns: Vec<Column>, format: Format, delimiter: u8, escapes_formulas: bool) -> Self {
        let mut settings = csv::WriterBuilder::new();
        settings.delimiter(delimiter);
        let csv = (format == Format::Csv).then(|| (settings, vec![csv_format::header(&columns)]));
        Self {
            columns,
            csv,
            escapes_formulas,
            is_array: format == Format::Json,
            has_entries: false,
            output: Vec::new(),
            bytes: 0,
        }
    }

    pub(super) fn push(&mut self, cells: &Cells) -> io::Result<()> {
        self.bytes += size_of::<Cells>() + cells.iter().map(bytes::Bytes::len).sum::<usize>();
        match &mut self.csv {
            Some((_, rows)) => rows.push(csv_format::row(&self.columns, cells, self.escapes_formulas)),
            None if self.is_array => {
                self.output.extend_from_slice(if self.has_entries { b",\n" } else { b"[\n" });
                json_format::write(&self.columns, cells, &mut self.output)?;
            }
            None => {
                json_format::write(&self.columns, cells, &mut self.output)?;
                self.output.push(b'\n');
            }
        }
        self.has_entries = true;
        Ok(())
    }

    /// Returns the rest of the file.
    pub(super) fn finish(&mut self) -> io::Result<Vec<u8>> {
        if self.is_array {
            self.output.extend_from_slice(if self.has_entries { b"\n]\n" } else { b"[]\n" });
        }
        self.take()
    }

    /// Returns the entries since the last call.
    fn take(&mut self) -> io::Result<Vec<u8>> {
        if let Some((settings, rows)) = &mut self.csv {
            let mut writer = settings.from_writer(&mut self.output);
            rows.drain(..).try_for_each(|row| writer.write_record(row))?;
            writer.flush()?;
        }
        self.bytes = 0;
        Ok(std::mem::take(&mut self.output))
    }
}
