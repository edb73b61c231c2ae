//! Small commands that need much work: many sorts of large values, and many stream filters that almost match.
//!
//! A follower restarts before the command, so that replicas with different histories must count the same work.

use std::time::Duration;

use bytes::Bytes;
use synod_proto::etcd::etcdserverpb::range_request::{SortOrder, SortTarget};
use synod_proto::etcd::etcdserverpb::request_op::Request;
use synod_proto::etcd::etcdserverpb::{PutRequest, RangeRequest, RequestOp, TxnRequest};
use synod_proto::keyspace::v1::TransactRequest;
use synod_proto::primitive::v1::Command;
use synod_proto::primitive::v1::command::Operation;
use synod_proto::primitive::v1::options::OfType;
use synod_proto::stream::v1 as stream;
use synod_types::{ErrorCode, PrimitiveKind};

use super::direct::{Purpose, Target};
use super::invariants::{Check, Violation};
use super::random::SeededRandom;
use super::world::World;

/// The request limit that the commands need.
pub(super) const REQUEST_BYTES: u64 = 64 << 10;

pub(super) const KEYSPACE: Target = Target { kind: PrimitiveKind::Keyspace, purpose: Purpose::Work };
const STREAM: Target = Target { kind: PrimitiveKind::Stream, purpose: Purpose::Work };

/// The commands that prepare the state, and the expensive one.
type Script = (Vec<Command>, Command);

impl World {
    /// Executes one expensive command. Consecutive seeds select different ones.
    pub(super) fn execute_expensive_command(&mut self, seed: u64) -> Check {
        let script = if seed.is_multiple_of(2) { sorts_by_value } else { stream_filters };
        let (preparation, expensive) = script(&mut self.random);
        for command in &preparation {
            let result = self.execute(command)?;
            if !matches!(result, Some(Ok(_))) {
                return Err(Violation::new("liveness", format!("a cheap command returned {result:?}")));
            }
        }
        if let Some(leader) = self.leader() {
            self.kill_for((leader + 1) % self.nodes.len(), "before an expensive command", Duration::ZERO);
        }
        match self.execute(&expensive)? {
            Some(Ok(_)) => Ok(()),
            Some(Err(error)) if error.code() == ErrorCode::ResourceExhausted => Ok(()),
            result => Err(Violation::new("liveness", format!("an expensive command returned {result:?}"))),
        }
    }
}

/// A command of a keyspace with these operations.
pub(super) fn transact(requests: Vec<Request>) -> Operation {
    Operation::KeyspaceTransact(TransactRequest {
        transaction: Some(transaction(requests)),
        ..Default::default()
    })
}

fn transaction(requests: Vec<Request>) -> TxnRequest {
    let success = requests.into_iter().map(|request| RequestOp { request: Some(request) }).collect();
    TxnRequest { success, ..TxnRequest::default() }
}

/// A transaction that only reads: each of its ranges sorts all values, and returns one key.
fn sorts_by_value(random: &mut SeededRandom) -> Script {
    let put = |number: u8| {
        let (key, value) = (vec![b'k', number].into(), vec![b'v'; 16 << 10].into());
        KEYSPACE.first_use(transact(vec![Request::RequestPut(PutRequest {
            key,
            value,
            ..Default::default()
        })]))
    };
    let range = Request::RequestRange(RangeRequest {
        key: Bytes::from_static(b"k"),
        range_end: Bytes::from_static(b"l"),
        limit: 1,
        keys_only: true,
        sort_order: SortOrder::Ascend.into(),
        sort_target: SortTarget::Value.into(),
        ..RangeRequest::default()
    });
    let count = random.between(40, 45) as usize;
    let ranges = Request::RequestTxn(transaction(vec![range; count]));
    ((0..32).map(put).collect(), KEYSPACE.command(transact(vec![ranges; count])))
}

/// The deletion of the only consumer that needs the messages. The filters of all others differ only in their last token.
fn stream_filters(random: &mut SeededRandom) -> Script {
    let subject = |last: u64| format!("{}{last}", "a.".repeat(120));
    let consumer = |name: String, filters| {
        let options = Some(stream::ConsumerOptions { filters, ..Default::default() });
        let create = stream::CreateConsumerRequest { name, options, ..Default::default() };
        STREAM.command(Operation::StreamCreateConsumer(create))
    };
    let options = stream::Options { retention: stream::Retention::Interest.into(), ..Default::default() };
    let message = stream::NewMessage { subject: subject(0), ..Default::default() };
    let publish = stream::PublishRequest { messages: vec![message; 100], ..Default::default() };
    let mut preparation = vec![
        STREAM.create(OfType::Stream(options)),
        consumer("all".to_owned(), Vec::new()),
        STREAM.command(Operation::StreamPublish(publish)),
    ];
    let others = 0..random.between(90, 95);
    preparation.extend(others.map(|number| consumer(number.to_string(), (1..=64).map(subject).collect())));
    let delete = stream::DeleteConsumerRequest { name: "all".to_owned(), ..Default::default() };
    (preparation, STREAM.command(Operation::StreamDeleteConsumer(delete)))
}
