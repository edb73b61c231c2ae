//! `synod stream ack`, `nack`, `extend` and `terminate`.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use serde::Serialize;
use synod_client::Stream;
use synod_client::stream::Delivery;

use crate::commands::receipts::{self, Rejection};
use crate::exit::Failure;
use crate::output::Printing;

#[derive(clap::Subcommand)]
pub(in crate::commands) enum Verb {
    /// Acknowledge a fetched message; exit code 4 if the receipt is no longer valid.
    Ack(Fetched),
    /// Let a fetched message be delivered again; exit code 4 if the receipt is no longer valid.
    Nack {
        #[command(flatten)]
        fetched: Fetched,
        #[command(flatten)]
        rejection: Rejection,
    },
    /// Restart the acknowledgment wait of a message in progress, and print its new receipt.
    ///
    /// The new receipt replaces the old one. Exit code 4 if the receipt is no longer valid.
    Extend(Fetched),
    /// Report a fetched message as failed; exit code 4 if the receipt is no longer valid.
    ///
    /// The consumer does not deliver the message again.
    Terminate(Fetched),
}

/// The arguments that identify a delivery.
#[derive(clap::Args)]
#[group(skip)]
pub(in crate::commands) struct Fetched {
    /// Name of the consumer.
    consumer: String,
    /// Receipt that `fetch --no-ack` or `extend` has printed.
    #[arg(value_parser = receipt)]
    receipt: Bytes,
}

fn receipt(text: &str) -> Result<Bytes, String> {
    let decoded = URL_SAFE_NO_PAD.decode(text);
    decoded.map(Bytes::from).map_err(|_| "use a receipt that `fetch --no-ack` has printed".to_owned())
}

/// The receipt as one word: `-` if the consumer needs no acknowledgments.
pub(in crate::commands) fn receipt_of(delivery: &Delivery) -> String {
    if delivery.receipt().is_empty() { "-".to_owned() } else { URL_SAFE_NO_PAD.encode(delivery.receipt()) }
}

async fn nack(delivery: &Delivery, rejection: Rejection) -> Result<(), Failure> {
    receipts::check(match rejection {
        Rejection { later: true, delay, .. } => delivery.postpone(delay.unwrap_or_default()).await?,
        Rejection { never: true, error, .. } => delivery.terminate(&error).await?,
        Rejection { delay, error, .. } => delivery.reject(delay, &error).await?,
    })
}

#[derive(Serialize)]
struct Extended<'a> {
    receipt: &'a str,
}

impl Verb {
    const fn fetched(&self) -> &Fetched {
        match self {
            Self::Ack(fetched)
            | Self::Nack { fetched, .. }
            | Self::Extend(fetched)
            | Self::Terminate(fetched) => fetched,
        }
    }

    pub(super) async fn run(self, stream: &Stream, printing: Printing) -> Result<(), Failure> {
        let Fetched { consumer, receipt } = self.fetched();
        let mut delivery = stream.existing_consumer(consumer.as_str()).delivery(receipt.clone());
        match self {
            Self::Ack(_) => receipts::check(delivery.acknowledge().await?),
            Self::Nack { rejection, .. } => nack(&delivery, rejection).await,
            Self::Terminate(_) => receipts::check(delivery.terminate("").await?),
            Self::Extend(_) => {
                delivery.extend().await?;
                let receipt = receipt_of(&delivery);
                printing.printer().result(&Extended { receipt: &receipt }, &receipt)
            }
        }
    }
}
