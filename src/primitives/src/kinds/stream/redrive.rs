//! The failed messages of a consumer: `stream failed` lists them, and `stream redrive` delivers one again.
//!
//! Record in the contents: `Dead`, by consumer and sequence number. It stays when the stream removes the message, so that a
//! removal needs no search. The limit for each consumer bounds such records. The first feature level stores none.

use synod_proto::primitive::v1::DeliveryFailure;
use synod_proto::stream::v1::{
    Delivery, ListFailedRequest, ListFailedResponse, RedriveRequest, RedriveResponse,
};
use synod_types::{ErrorCode, PastFeature};

use super::record::{Consumer, Details, Header, Pending, Receipt};
use super::transition::Transition;
use super::{consumers, envelope};
use crate::engine::apply::Apply;
use crate::engine::context::{Context, Failure, Outcome, View, decode};
use crate::engine::query::Execute;
use crate::features::failures::{self, Cause};
use crate::features::outcomes::End;
use crate::records::keys::{self, Record};
use crate::records::page::Page;

/// How many failures a consumer remembers. All replicas must use the same number.
const FAILED_MAX: u64 = 10_000;

/// A failure. The tags are persisted: they and their meaning never change.
#[derive(Clone, PartialEq, prost::Message)]
struct Failed {
    #[prost(uint32, tag = "1")]
    deliveries: u32,
    #[prost(message, optional, tag = "2")]
    failure: Option<DeliveryFailure>,
    #[prost(uint32, tag = "3")]
    excused: u32,
    #[prost(string, tag = "4")]
    error: String,
}

fn subkey(consumer: &Consumer, sequence: u64) -> [u8; 16] {
    ((u128::from(consumer.number) << 64) | u128::from(sequence)).to_be_bytes()
}

/// The number of a consumer's failed messages that the stream still has. Reads no message.
pub(super) fn count(contents: &View<'_>, log: &View<'_>, consumer: &Consumer) -> u64 {
    let range = keys::data_range(contents.primitive, Record::Dead, &consumer.number.to_be_bytes());
    let sequences = contents.store.keys(contents.table, range).filter_map(|key| key.last_chunk().copied());
    sequences.filter(|sequence| envelope::contains(log, u64::from_be_bytes(*sequence))).count() as u64
}

impl Transition<'_, '_> {
    /// Adds a message to the failed ones. At the limit, the consumer forgets the one that is first in the stream.
    pub(super) fn remember_failure(
        &mut self,
        consumer: &mut Consumer,
        sequence: u64,
        pending: &Pending,
        cause: Cause,
        error: &str,
    ) -> Outcome<()> {
        if self.context.environment.replays_before(PastFeature::RedriveOne) {
            return Ok(());
        }
        self.count(consumer, End::Dead, 1);
        if consumer.failed < FAILED_MAX {
            consumer.failed += 1;
        } else {
            let first = self.view().scan_from(Record::Dead, &subkey(consumer, 0)).next().transpose()?;
            if let Some((first, _)) = first {
                self.contents().delete(Record::Dead, &first)?;
            }
        }
        let error = pending.error_after(error);
        let failed = Failed {
            deliveries: pending.deliveries,
            excused: pending.excused,
            error: if self.has_space_for_details(error.len()) { error } else { String::new() },
            failure: failures::now(&self.context.environment, cause),
        };
        Ok(self.contents().write(Record::Dead, &subkey(consumer, sequence), &failed)?)
    }
}

impl Apply for RedriveRequest {
    type Response = RedriveResponse;

    /// Rejects with `NotFound` if the consumer does not exist, and with `ResourceExhausted` if it has too many pending messages.
    fn apply(self, context: &mut Context<'_>) -> Outcome<RedriveResponse> {
        let mut transition = Transition::start(context)?;
        let mut consumer = transition.consumer(&self.consumer)?;
        let (sequence, subkey) = (self.sequence, subkey(&consumer, self.sequence));
        let found = transition.view().contains(Record::Dead, &subkey)
            && envelope::contains(&transition.log_view(), sequence);
        if !found {
            return Ok(RedriveResponse { found });
        }
        if self.discard {
            transition.release(&consumer, sequence)?;
        } else if consumer.capacity() == 0 {
            let message =
                "the consumer has its maximum of pending messages: process some, then redrive again";
            return Err(Failure::rejected(ErrorCode::ResourceExhausted, message));
        } else {
            let receipt = Receipt { deadline: transition.context.now(), sequence, deliveries: 0 };
            let mut pending = Pending::default();
            if !transition.context.environment.replays_before(PastFeature::MessageRecords) {
                let failed: Option<Failed> = transition.view().read(Record::Dead, &subkey, "failure")?;
                let (error, since_ms) = (failed.unwrap_or_default().error, receipt.deadline.get());
                pending.details = Some(Details { error, since_ms, ..Details::default() });
            }
            transition.put_pending(&mut consumer, &receipt, pending)?;
            transition.retain(&consumer, sequence)?;
        }
        transition.contents().delete(Record::Dead, &subkey)?;
        consumer.failed = consumer.failed.saturating_sub(1);
        transition.used(&mut consumer);
        transition.serve(&mut consumer)?;
        transition.save(consumer)?;
        transition.finish()?;
        Ok(RedriveResponse { found })
    }
}

impl Execute for ListFailedRequest {
    type Response = ListFailedResponse;

    /// Rejects with `NotFound` if the consumer does not exist.
    fn execute(&self, view: &View<'_>) -> Outcome<ListFailedResponse> {
        let header = Header::read(view)?;
        let (contents, log) = (view.within(header.contents), view.within(header.log()));
        let consumer = consumers::named(&contents, &self.consumer)?;
        let mut page = Page::new(0);
        for pair in contents.scan_from(Record::Dead, &subkey(&consumer, self.sequence)) {
            let (subkey, stored) = pair?;
            let of_consumer = subkey.strip_prefix(&consumer.number.to_be_bytes());
            let Some(sequence) = of_consumer.and_then(keys::subkey_number) else { break };
            if let Some(message) = envelope::get(&log, sequence)? {
                let Failed { deliveries, failure, excused, error: last_error } = decode(stored, "failure")?;
                let (bytes, message) = (message.size + last_error.len(), Some(message.read(&log)?));
                page.push(
                    Delivery { message, deliveries, failure, excused, last_error, ..Delivery::default() },
                    bytes,
                );
            }
            if page.more || view.is_exhausted() {
                let next_sequence = sequence + u64::from(!page.more);
                return Ok(ListFailedResponse { messages: page.items, next_sequence });
            }
        }
        Ok(ListFailedResponse { messages: page.items, next_sequence: 0 })
    }
}
