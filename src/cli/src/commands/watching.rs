//! Common parts of all `watch` commands: printing each change until Ctrl-C, and resuming from a cursor.

use futures::Stream;
use serde::Serialize;
use synod_client::{Cursor, ErrorCode, Event, Events, Watched};

use crate::exit::Failure;
use crate::output::Printing;
use crate::progress;
use crate::stop::Stop;

/// The option `--from` of watches.
#[derive(Clone, Debug, clap::Args)]
#[group(skip)]
pub(crate) struct Since {
    /// Resume after this cursor, which an earlier watch has printed [default: only new changes].
    #[arg(long, value_name = "CURSOR")]
    from: Option<Cursor>,
}

/// A change as a line of text and as a record.
pub(crate) struct Report<R> {
    pub(crate) text: String,
    pub(crate) record: R,
}

/// A record with its position in the history of a partition.
#[derive(Serialize)]
struct Positioned<R> {
    #[serde(flatten)]
    record: R,
    partition: u32,
    position: u64,
    /// Where a later watch can resume, if the watch has a cursor for all partitions.
    #[serde(skip_serializing_if = "Option::is_none")]
    cursor: Option<String>,
}

impl<R> Positioned<R> {
    fn new<C>(event: Event<C>, cursor: Option<String>, report: impl Fn(C) -> Report<R>) -> Report<Self> {
        let Event { partition, position, change, .. } = event;
        let Report { text, record } = report(change);
        let record = Self { record, partition: partition.get(), position: position.get(), cursor };
        Report { text, record }
    }
}

/// A notice that changes were missed.
#[derive(Serialize)]
struct Gap {
    event: &'static str,
    message: String,
}

/// The listing of a partition starts again, or is complete.
#[derive(Serialize)]
struct Stage {
    event: &'static str,
    partition: u32,
}

impl Since {
    /// Prints each change, until Ctrl-C or SIGTERM.
    pub(crate) async fn watch<C: Send + 'static, R: Serialize>(
        self,
        events: Events<C>,
        printing: Printing,
        report: impl Fn(C) -> Report<R>,
    ) -> Result<(), Failure> {
        let mut stop = Stop::new()?;
        let mut events = self.from.into_iter().fold(events, Events::after).await?;
        let mut printer = printing.printer();
        while let Some(event) = stop.or_next(&mut events).await? {
            match event {
                Ok(event) => {
                    let cursor = events.cursor().to_string();
                    let Report { text, record } = Positioned::new(event, Some(cursor), &report);
                    printer.event(&record, &text)?;
                }
                // The stream continues after the gap.
                Err(error) if error.code() == ErrorCode::Compacted => {
                    let message = error.message().to_owned();
                    let text = format!("gap: missed changes: {message}");
                    printer.event(&Gap { event: "gap", message }, &text)?;
                }
                Err(error) => return Err(error.into()),
            }
        }
        if printing.is_text() {
            progress::notice(&format!("resume with --from {}", events.cursor()));
        }
        Ok(())
    }
}

/// Prints the current state and then each change, until Ctrl-C or SIGTERM.
pub(crate) async fn state<T, C, R: Serialize>(
    mut watched: impl Stream<Item = synod_client::Result<Watched<T, C>>> + Unpin,
    printing: Printing,
    present: impl Fn(T) -> Report<R>,
    report: impl Fn(C) -> Report<R>,
) -> Result<(), Failure> {
    let mut stop = Stop::new()?;
    let mut printer = printing.printer();
    while let Some(step) = stop.or_next(&mut watched).await? {
        let (event, partition) = match step? {
            Watched::Present(item) => {
                let Report { text, record } = present(item);
                printer.event(&record, &text)?;
                continue;
            }
            Watched::Changed(event) => {
                let Report { text, record } = Positioned::new(event, None, &report);
                printer.event(&record, &text)?;
                continue;
            }
            Watched::Reset { partition } => ("reset", partition.get()),
            Watched::Complete { partition } => ("complete", partition.get()),
        };
        printer.event(&Stage { event, partition }, &format!("{event} partition {partition}"))?;
    }
    Ok(())
}
