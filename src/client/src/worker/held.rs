//! A message that a worker holds. It is settled however the worker ends.

use std::time::Duration;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use synod_types::Monotonic;

use super::job::{Answer, SharedAnswer};
use super::source::Delivery;
use crate::clock;
use crate::error::Result;
use crate::primitives::settlement::{SETTLEMENT_TIMEOUT, Settlement, Verdict};

/// When dropped, the message is settled in the background.
pub(super) struct Held {
    pub(super) claim: Claim,
    pub(super) arrived: Monotonic,
    pub(super) answer: SharedAnswer,
    /// How the delivery ends if the worker ends now. `None` if the message is lost.
    pub(super) settlement: Option<Settlement>,
    is_settled: bool,
}

pub(super) struct Claim {
    pub(super) delivery: Delivery,
    /// An extension in flight. It is never canceled, because its response has the new receipt.
    extension: Option<BoxFuture<'static, Result<Delivery>>>,
}

impl Held {
    pub(super) fn new(mut delivery: Delivery) -> Self {
        // Until its timeout, a request is repeated in its session, which keeps the response.
        delivery.set_request_timeout(SETTLEMENT_TIMEOUT);
        Self {
            claim: Claim { delivery, extension: None },
            arrived: clock::now(),
            answer: SharedAnswer::default(),
            settlement: Some(Settlement::new(Verdict::Unstarted)),
            is_settled: false,
        }
    }

    pub(super) async fn settle(&mut self) {
        let is_lost = match self.decision() {
            Some(settlement) => {
                self.claim.settle(&settlement).await == Some(false) && !settlement.is_return()
            }
            None => true,
        };
        self.is_settled = true;
        if is_lost {
            let (name, id, sequence) = self.claim.delivery.names();
            tracing::warn!(name, id, sequence, "message lost: its timeout has ended, or it was removed");
        }
    }

    fn decision(&self) -> Option<Settlement> {
        match self.answer.get() {
            Some(Answer::Complete) => Some(Settlement::new(Verdict::Done)),
            Some(Answer::Decline) => Some(Settlement::new(Verdict::Unstarted)),
            _ => self.settlement.clone(),
        }
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        if !self.is_settled
            && let Some(settlement) = self.decision()
        {
            let mut claim =
                Claim { delivery: self.claim.delivery.clone(), extension: self.claim.extension.take() };
            self.claim.delivery.handle().group.clean_up(async move {
                claim.settle(&settlement).await;
            });
        }
    }
}

impl Claim {
    pub(super) async fn extend(&mut self, timeout: Duration) -> Result<()> {
        self.extension = Some(self.delivery.clone().extended(timeout).boxed());
        self.finish_extension().await
    }

    async fn finish_extension(&mut self) -> Result<()> {
        let Some(extension) = &mut self.extension else { return Ok(()) };
        let extended = extension.await;
        self.extension = None;
        self.delivery = extended?;
        Ok(())
    }

    /// Returns whether the message was still held, or `None` after an error.
    async fn settle(&mut self, settlement: &Settlement) -> Option<bool> {
        // After an error, the previous receipt might still be valid.
        let _ = self.finish_extension().await;
        let receipts = self.delivery.receipts();
        let settled = settlement.persist(self.delivery.handle(), &receipts).await;
        if let Err(error) = &settled {
            let (name, id, sequence) = self.delivery.names();
            tracing::warn!(name, id, sequence, %error, "cannot settle a message, so it might be delivered again");
        }
        settled.ok()
    }
}
