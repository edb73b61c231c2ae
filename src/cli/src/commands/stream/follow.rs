//! `synod stream follow`.

use futures::TryStreamExt as _;
use synod_client::Stream;

use super::{Message, Selection};
use crate::commands::show::{Show, Shown};
use crate::exit::{Exit, Failure};
use crate::output::Printing;
use crate::progress::notice;
use crate::stop::Stop;

/// Print messages as they arrive, until Ctrl-C.
///
/// No stored message is skipped or repeated, also when a node fails. This needs no consumer, and changes nothing.
#[derive(clap::Args)]
#[group(skip)]
pub(in crate::commands) struct Arguments {
    #[command(flatten)]
    selection: Selection,
    /// Start with this sequence number [default: with the next message that is published].
    #[arg(long, value_name = "SEQUENCE")]
    from: Option<u64>,
    /// Exit after this number of messages [default: no limit].
    #[arg(long, value_name = "NUMBER")]
    limit: Option<u64>,
    #[command(flatten)]
    show: Show,
}

impl Arguments {
    pub(super) async fn run(self, stream: &Stream, printing: Printing) -> Result<(), Failure> {
        let mut stop = Stop::new()?;
        let mut next = match self.from {
            Some(from) => from.max(1),
            None => stop.or(stream.info()).await?.last_sequence + 1,
        };
        let Err(failure) = self.print_from(&mut next, stream, &mut stop, printing).await else {
            return Ok(());
        };
        let is_signal = failure.message.is_empty() && failure.exit != Exit::BROKEN_PIPE;
        if is_signal {
            notice(&format!("resume with --from {next}"));
            return Ok(());
        }
        Err(failure)
    }

    /// Prints messages, and advances `next` after each.
    async fn print_from(
        &self,
        next: &mut u64,
        stream: &Stream,
        stop: &mut Stop,
        printing: Printing,
    ) -> Result<(), Failure> {
        let mut messages = stream.follow(self.selection.filter.as_str(), *next);
        for _ in 0..self.limit.unwrap_or(u64::MAX) {
            let Some(message) = stop.or_closed(messages.try_next()).await? else { break };
            if message.sequence > *next && self.selection.filter.is_empty() {
                notice(&format!(
                    "warning: the stream no longer has messages {next} to {}",
                    message.sequence - 1
                ));
            }
            let record = Message::new(&message, self.show.encoding);
            let shown = Shown { prefix: "", value: &message.payload, record: &record, is_one_of_many: true };
            stop.print(&self.show.render(printing, shown)?).await?;
            *next = message.sequence + 1;
        }
        Ok(())
    }
}
