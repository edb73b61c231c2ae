//! Requests of streams that deliver and acknowledge messages.

use bytes::Bytes;
use prost::Message as _;

use super::{Operation, Samples, SeededRandom};
use crate::stream::v1 as wire;

const SUBJECTS: [&str; 2] = ["a", "b"];

/// The consumers and their filters. The last one overlaps with the others.
const CONSUMERS: [(&str, &str); 3] = [("a", "a"), ("b", "b"), ("all", "*")];

/// The worker whose deliveries can be undone. The linearizability checker would see two first deliveries.
const WORKER: &str = "worker";

impl Samples {
    /// A valid command for a stream with few subjects and consumers. [`follow_up`](super::follow_up) ends the deliveries.
    ///
    /// All consumers start with the first message, and none expires.
    pub fn stream_command(&mut self, random: &mut SeededRandom) -> Operation {
        let (name, filter) = random.pick(&CONSUMERS).unwrap_or_default();
        let name = name.to_owned();
        match random.weighted(&[10, 12, 7, 1, 1, 1]) {
            0 => {
                let messages = (0..random.between(1, 3)).map(|_| self.new_message(random)).collect();
                Operation::StreamPublish(wire::PublishRequest { messages, ..Default::default() })
            }
            1 => Operation::StreamFetch(wire::FetchRequest {
                primitive: None,
                request_id: format!("r{}", random.below(8)),
                consumer: name,
                count: random.between(1, 2),
                max_wait_ms: random.one_in(4).then_some(500),
                worker: if random.one_in(3) { WORKER.to_owned() } else { String::new() },
            }),
            2 => {
                let options = Some(consumer_options(random, filter));
                Operation::StreamCreateConsumer(wire::CreateConsumerRequest {
                    primitive: None,
                    name,
                    options,
                })
            }
            3 => Operation::StreamDeleteConsumer(wire::DeleteConsumerRequest { primitive: None, name }),
            4 => Operation::StreamRemove(wire::RemoveRequest { primitive: None, sequence: random.below(12) }),
            _ => Operation::StreamPurge(wire::PurgeRequest { keep: random.below(3), ..Default::default() }),
        }
    }

    fn new_message(&mut self, random: &mut SeededRandom) -> wire::NewMessage {
        self.values += 1;
        wire::NewMessage {
            subject: random.pick(&SUBJECTS).unwrap_or_default().to_owned(),
            payload: format!("{}{}", self.mix.value_prefix, self.values).into(),
            ..Default::default()
        }
    }
}

fn consumer_options(random: &mut SeededRandom, filter: &str) -> wire::ConsumerOptions {
    use wire::Acknowledgment as Mode;
    let mode = random.pick(&[Mode::Explicit, Mode::Explicit, Mode::All, Mode::None]).unwrap_or_default();
    wire::ConsumerOptions {
        filters: vec![filter.to_owned()],
        acknowledgment: mode.into(),
        acknowledgment_wait_ms: random.between(100, 2_000),
        max_deliveries: random.pick(&[0, 0, 2]).unwrap_or_default(),
        max_pending: random.pick(&[0, 0, 2]).unwrap_or_default(),
        ..Default::default()
    }
}

/// Ends a request in a way that needs feature level 4, as the name of its worker does.
fn after_worker(fetch: &wire::FetchRequest, mut response: wire::FetchResponse) -> Operation {
    let wire::FetchRequest { consumer, request_id, .. } = fetch.clone();
    // Without a delivery, the index is 0.
    let wire::Delivery { receipt, index, .. } = response.deliveries.pop().unwrap_or_default();
    let (receipts, delay_ms) = (vec![receipt], index.is_multiple_of(2).then_some(300));
    let reject = wire::RejectRequest { consumer: consumer.clone(), receipts, delay_ms, ..Default::default() };
    let withdraw = wire::WithdrawRequest { consumer, request_id, ..Default::default() };
    match index % 7 {
        0 => Operation::StreamWithdraw(wire::WithdrawRequest { unseen_after: Some(0), ..withdraw }),
        1 => Operation::StreamWithdraw(wire::WithdrawRequest { unseen_after: Some(index - 1), ..withdraw }),
        2 => Operation::StreamWithdraw(wire::WithdrawRequest { unseen_after: Some(index), ..withdraw }),
        3 => Operation::StreamReject(wire::RejectRequest { unstarted: true, ..reject }),
        4 => Operation::StreamReject(wire::RejectRequest { error: "failed".to_owned(), ..reject }),
        _ => Operation::StreamReject(wire::RejectRequest { excused: true, ..reject }),
    }
}

/// The command that uses the last receipt of another one. It has only one receipt, so its response shows whether that was valid.
pub(super) fn follow_up(operation: &Operation, response: &Bytes) -> Option<Operation> {
    let acknowledge = |consumer: &str, receipts: Vec<Bytes>, failed: bool| {
        let consumer = consumer.to_owned();
        Operation::StreamAcknowledge(wire::AcknowledgeRequest {
            consumer,
            receipts,
            failed,
            ..Default::default()
        })
    };
    Some(match operation {
        Operation::StreamFetch(fetch) if fetch.worker == WORKER => {
            after_worker(fetch, wire::FetchResponse::decode(response.clone()).ok()?)
        }
        Operation::StreamFetch(fetch) => {
            let delivery = wire::FetchResponse::decode(response.clone()).ok()?.deliveries.pop()?;
            let (consumer, receipts) = (fetch.consumer.clone(), vec![delivery.receipt]);
            match (delivery.message?.sequence + u64::from(delivery.deliveries)) % 6 {
                0 => Operation::StreamExtend(wire::ExtendRequest { primitive: None, consumer, receipts }),
                3 => {
                    let delay_ms = (delivery.deliveries > 1).then_some(300);
                    Operation::StreamReject(wire::RejectRequest {
                        consumer,
                        receipts,
                        delay_ms,
                        ..Default::default()
                    })
                }
                choice => acknowledge(&consumer, receipts, choice == 5),
            }
        }
        Operation::StreamExtend(extend) => {
            let receipt = wire::ExtendResponse::decode(response.clone()).ok()?.receipts.pop()?;
            acknowledge(&extend.consumer, vec![receipt], false)
        }
        // The receipt is no longer valid.
        Operation::StreamReject(reject) => acknowledge(&reject.consumer, reject.receipts.clone(), false),
        _ => return None,
    })
}
