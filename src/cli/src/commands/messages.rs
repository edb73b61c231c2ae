//! What queues and consumers of streams share: receiving messages, and printing them before they are acknowledged.

use std::fmt::Display;
use std::time::Duration;

use bytes::Bytes;
use futures::TryStreamExt as _;
use serde::Serialize;
use synod_client::stream::{Consumer, ConsumerInfo};
use synod_client::{Queue, Result, Stream, queue, stream};

use super::message_state::is_chosen;
use super::removed;
use super::show::{Show, Shown};
use crate::exit::Failure;
use crate::output::{Encoding, Printing, RecordValue};
use crate::stop::Stop;

/// Where messages come from.
pub(super) enum Source {
    /// The request has all options except for the number of messages and the wait.
    Queue(Queue, Box<queue::Receive>),
    Stream(Consumer),
}

/// A message that is not acknowledged yet.
enum Received {
    Queue(queue::Delivery),
    Stream(stream::Delivery),
}

impl Source {
    async fn receive(&self, max: u64, wait: Duration) -> Result<Vec<Received>> {
        Ok(match self {
            Self::Queue(_, request) => {
                request.clone().max(max).wait(wait).await?.into_iter().map(Received::Queue).collect()
            }
            Self::Stream(consumer) => {
                consumer.fetch().max(max).wait(wait).await?.into_iter().map(Received::Stream).collect()
            }
        })
    }

    fn has_no_message(&self) -> Failure {
        Failure::not_found(match self {
            Self::Queue(queue, _) => format!("queue {:?} has no message", queue.name()),
            Self::Stream(consumer) => format!("consumer {:?} has no message", consumer.name()),
        })
    }
}

pub(super) async fn find_consumer(stream: &Stream, name: &str) -> Result<Option<ConsumerInfo>> {
    stream.consumers().try_filter(|info| std::future::ready(info.name == name)).try_next().await
}

/// A message, for output.
#[derive(Serialize)]
struct Record<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    receipt: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    deliveries: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    sequence: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    subject: Option<&'a str>,
    #[serde(flatten)]
    value: RecordValue,
    #[serde(skip_serializing_if = "Option::is_none")]
    message_id: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    headers: Option<&'a [(String, String)]>,
}

impl Received {
    const fn payload(&self) -> &Bytes {
        match self {
            Self::Queue(delivery) => &delivery.value,
            Self::Stream(delivery) => &delivery.message.payload,
        }
    }

    const fn deliveries(&self) -> u32 {
        match self {
            Self::Queue(delivery) => delivery.deliveries,
            Self::Stream(delivery) => delivery.deliveries,
        }
    }

    const fn of_stream(&self) -> Option<&stream::Message> {
        match self {
            Self::Queue(_) => None,
            Self::Stream(delivery) => Some(&delivery.message),
        }
    }

    fn receipt(&self) -> String {
        match self {
            Self::Queue(delivery) => delivery.receipt().to_string(),
            Self::Stream(delivery) => super::stream::receipt_of(delivery),
        }
    }

    fn record<'a>(&'a self, receipt: Option<&'a str>, encoding: Encoding) -> Record<'a> {
        let (id, headers) = match self {
            Self::Queue(delivery) => (delivery.record().id.as_str(), &delivery.record().headers),
            Self::Stream(delivery) => ("", &delivery.message.headers),
        };
        // An assigned ID finds nothing after the acknowledgment.
        let shows_id = if receipt.is_some() { !id.is_empty() } else { is_chosen(id) };
        Record {
            receipt,
            deliveries: receipt.map(|_| self.deliveries()),
            sequence: self.of_stream().map(|message| message.sequence),
            subject: self.of_stream().map(|message| message.subject.as_str()),
            value: encoding.shown(self.payload()),
            message_id: shows_id.then_some(id),
            headers: (!headers.is_empty()).then_some(headers.as_slice()),
        }
    }

    async fn acknowledge(&self) -> Result<bool> {
        match self {
            Self::Queue(delivery) => delivery.acknowledge().await,
            Self::Stream(delivery) => delivery.acknowledge().await,
        }
    }

    async fn return_unstarted(&self) -> Result<bool> {
        match self {
            Self::Queue(delivery) => delivery.return_unstarted().await,
            Self::Stream(delivery) => delivery.return_unstarted().await,
        }
    }
}

/// Parses the option `--max`. A group would take 0 for its default of 1.
pub(super) fn max(text: &str) -> Result<u64, &'static str> {
    text.parse().ok().filter(|max| *max > 0).ok_or("use a whole number from 1 on")
}

/// A request for messages to print.
pub(super) struct Take {
    pub(super) max: u64,
    pub(super) wait: Option<Duration>,
    /// Print receipts instead of acknowledging.
    pub(super) no_ack: bool,
    pub(super) show: Show,
}

impl Take {
    /// Prints messages, and acknowledges each after it was written. After a signal or a closed pipe, ends the wait and returns
    /// the other messages.
    pub(super) async fn run(self, source: &Source, printing: Printing) -> Result<(), Failure> {
        let mut stop = Stop::before_taking().await?;
        let messages = stop.or_closed(source.receive(self.max, self.wait.unwrap_or_default())).await?;
        if messages.is_empty() {
            return Err(source.has_no_message());
        }
        let mut messages = messages.iter();
        while let Some(message) = messages.next() {
            if let Err(failure) = async { stop.print(&self.render(message, printing)?).await }.await {
                // After an error, a message returns when its timeout ends.
                futures::future::join_all(
                    messages.chain([message]).map(|message| message.return_unstarted()),
                )
                .await;
                return Err(failure);
            }
            if !self.no_ack {
                message.acknowledge().await?;
            }
        }
        Ok(())
    }

    fn render(&self, message: &Received, printing: Printing) -> Result<Vec<u8>, Failure> {
        let receipt = self.no_ack.then(|| message.receipt());
        let prefix = receipt.as_ref().map(|receipt| format!("{receipt} ")).unwrap_or_default();
        let record = message.record(receipt.as_deref(), self.show.encoding);
        let shown = Shown {
            prefix: &prefix,
            value: message.payload(),
            record: &record,
            is_one_of_many: self.max > 1,
        };
        self.show.render(printing, shown)
    }
}

/// The result of `redrive`, for output.
#[derive(Serialize)]
struct Moved {
    moved: u64,
}

/// Redrives failed messages one by one, and prints their number. Fails after that if some of them do not exist.
/// `noun` names one of them.
pub(super) async fn redrive_each<Id: Display>(
    noun: &str,
    ids: &[Id],
    discard: bool,
    redrive: impl AsyncFn(&Id) -> Result<bool>,
    printing: Printing,
) -> Result<(), Failure> {
    let (mut moved, mut missing) = (0, Vec::new());
    for id in ids {
        match redrive(id).await.map_err(Failure::from) {
            Ok(true) => moved += 1,
            Ok(false) => missing.push(id.to_string()),
            Err(failure) => {
                let progress = if moved == 0 { String::new() } else { format!(", after {moved} others") };
                let message = format!("{noun} {id}{progress}: {}", failure.message);
                return Err(Failure { message, ..failure });
            }
        }
    }
    print_redriven(noun, moved, discard, printing)?;
    if missing.is_empty() {
        return Ok(());
    }
    Err(Failure::not_found(format!("not among the {noun}s: {}", missing.join(", "))))
}

pub(super) fn print_redriven(
    noun: &str,
    moved: u64,
    discard: bool,
    printing: Printing,
) -> Result<(), Failure> {
    if discard {
        removed::report_count(moved, noun);
    }
    printing.printer().result(&Moved { moved }, "")
}
