//! The verb `import`.
//!
//! A thread reads batches. Each batch is complete before the next one starts, so after an error or a signal, there is one line
//! before which everything was written.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::fs::File;
use std::path::PathBuf;

use futures::future::join_all;
use serde::Serialize;
use synod_client::ErrorCode;
use tokio::sync::mpsc;

use super::format::Layout;
use super::reader::{Numbering, Reader};
use super::{BadLine, Collection, Record};
use crate::exit::{Exit, Failure};
use crate::output::Printing;
use crate::stop::Stop;
use crate::{files, progress};

/// A batch ends with this number of entries, or at this size.
const BATCH_ENTRIES: usize = 4_096;
const BATCH_BYTES: usize = 4 << 20;

/// Number of entries in a request that groups accept by default.
const REQUEST_ENTRIES: usize = 128;

#[derive(clap::Args)]
#[group(skip)]
pub(in crate::commands) struct Import {
    /// Name of the primitive.
    pub(in crate::commands) name: String,
    /// File to read, or - for standard input [default: -].
    file: Option<PathBuf>,
    #[command(flatten)]
    layout: Layout,
    /// Skip the entries before this line, to resume an import or to skip a title. In a JSON array or with --format document, the number of an item.
    #[arg(long, value_name = "NUMBER", default_value_t = 1, hide_default_value = true)]
    from_line: u64,
}

#[derive(Serialize)]
struct Imported {
    imported: u64,
}

/// Why an import has ended early.
struct Interruption {
    /// All entries before this line were written.
    line: u64,
    failure: Failure,
}

type Batch = (Numbering, Result<Vec<Record>, BadLine>);

impl Import {
    pub(in crate::commands) async fn run(
        self,
        collection: Collection,
        printing: Printing,
    ) -> Result<(), Failure> {
        let Self { file, mut layout, from_line, .. } = self;
        layout.set_file(file.as_deref());
        let (columns, file) = (layout.rename(collection.columns())?, files::open(file.as_deref())?);
        let (sender, mut batches) = mpsc::channel(1);
        let reading = std::thread::spawn(move || {
            let read = match Reader::new(file, layout, columns, from_line) {
                Ok(mut reader) => match read_batches(&mut reader, &sender) {
                    Ok(()) => Ok(reader.detected_format()),
                    Err(bad) => Err((reader.numbering(), bad)),
                },
                Err(bad) => Err((Numbering::LINES, bad)),
            };
            // An error means that the import has ended.
            read.map_err(|(numbering, bad)| sender.blocking_send((numbering, Err(bad)))).ok().flatten()
        });
        let (mut stop, progress) = (Stop::new()?, progress::entries());
        let (mut imported, mut next_line, mut numbering) = (0, from_line, Numbering::LINES);
        let duplicates = Cell::new(0);
        let interruption = loop {
            let batch = tokio::select! {
                biased;
                exit = stop.requested() => break Some(Interruption { line: next_line, failure: Failure::new(exit, "stopped") }),
                batch = batches.recv() => batch,
            };
            let Some(batch) = batch else { break None };
            numbering = batch.0;
            let records = match batch.1 {
                Err(BadLine { line, problem }) => {
                    break Some(Interruption { line, failure: Failure::usage(problem) });
                }
                Ok(records) => records,
            };
            next_line = records.last().map_or(next_line, |last| last.line + 1);
            let (written, interruption) = write_batch(&collection, records, &duplicates).await;
            imported += written;
            progress.set_position(imported);
            if interruption.is_some() {
                break interruption;
            }
        };
        drop(progress);
        if interruption.is_none() {
            let fault =
                |_| Failure::new(Exit::FAULT, format!("cannot read the file after {imported} entries"));
            if let Some(format) = reading.join().map_err(fault)?.filter(|_| printing.is_text()) {
                progress::notice(&format!("note: read the file as {format}"));
            }
        }
        let skipped = duplicates.get();
        if skipped > 0 {
            progress::notice(&format!("warning: skipped {skipped} messages whose IDs are in use"));
        }
        let stored = imported - skipped;
        let printed =
            printing.printer().result(&Imported { imported: stored }, &format!("imported {stored} entries"));
        interruption.map_or(printed, |interruption| {
            Err(interruption.explain(numbering, imported, from_line, &collection))
        })
    }
}

impl Interruption {
    fn explain(
        self,
        numbering: Numbering,
        imported: u64,
        from_line: u64,
        collection: &Collection,
    ) -> Failure {
        let Self { line, failure: Failure { exit, message, hint } } = self;
        let Numbering { unit, resume } = numbering;
        let message = format!("{unit} {line}: {message}");
        let hint = if exit == Exit::AMBIGUOUS && collection.appends() {
            format!(
                "all entries before {unit} {line} were written, and up to {REQUEST_ENTRIES} more might be: check the last ones, then \
                 resume with {resume}"
            )
        } else if imported > 0 {
            format!(
                "all entries before {unit} {line} were written: resume with {resume} {}",
                line.max(from_line)
            )
        } else {
            return Failure { exit, message, hint };
        };
        Failure::new(exit, message).hint(hint)
    }
}

/// Sends the entries of a file, up to its first bad line.
fn read_batches(reader: &mut Reader<File>, sender: &mpsc::Sender<Batch>) -> Result<(), BadLine> {
    let (mut batch, mut bytes) = (Vec::new(), 0);
    loop {
        let has_more = reader.next().map(|record| {
            bytes += record.iter().flat_map(|record| &record.cells).map(bytes::Bytes::len).sum::<usize>();
            record.map(|record| batch.push(record)).is_some()
        });
        let is_full = batch.len() >= BATCH_ENTRIES || bytes >= BATCH_BYTES;
        if has_more == Ok(true) && !is_full && !reader.is_drained() {
            continue;
        }
        if sender.blocking_send((reader.numbering(), Ok(std::mem::take(&mut batch)))).is_err() || !has_more? {
            return Ok(());
        }
        bytes = 0;
    }
}

/// Returns the number of written entries including duplicates, and the first one that has failed.
async fn write_batch(
    collection: &Collection,
    records: Vec<Record>,
    duplicates: &Cell<u64>,
) -> (u64, Option<Interruption>) {
    let mut lanes = BTreeMap::<u64, Vec<Record>>::new();
    for record in records {
        lanes.entry(collection.lane(&record.cells)).or_default().push(record);
    }
    let results = join_all(lanes.values().map(|lane| write_lane(collection, lane, duplicates))).await;
    let written = results.iter().map(|(written, _)| *written as u64).sum();
    (written, results.into_iter().filter_map(|(_, failed)| failed).min_by_key(|failed| failed.line))
}

/// Writes entries in their order, up to the first one that fails.
async fn write_lane(
    collection: &Collection,
    lane: &[Record],
    duplicates: &Cell<u64>,
) -> (usize, Option<Interruption>) {
    let (mut left, mut most) = (lane, REQUEST_ENTRIES);
    while let Some(first) = left.first() {
        let (request, later) = left.split_at(collection.request_len(left, most));
        match collection.write(request).await {
            Ok(skipped) => {
                duplicates.update(|count| count + skipped as u64);
                left = later;
            }
            // Smaller requests find the entry that is rejected, and fit into lower limits of the group.
            Err(error) if request.len() > 1 && is_about_entries(&error) => most = request.len() / 2,
            Err(error) => {
                return (
                    lane.len() - left.len(),
                    Some(Interruption { line: first.line, failure: error.into() }),
                );
            }
        }
    }
    (lane.len(), None)
}

fn is_about_entries(error: &synod_client::Error) -> bool {
    !error.may_have_happened() && matches!(error.code(), ErrorCode::Invalid | ErrorCode::ResourceExhausted)
}
