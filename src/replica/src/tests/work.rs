//! Work: an entry and a step of the replica are bounded, however many expensive requests wait.

use synod_primitives::Meter;
use synod_proto::etcd::etcdserverpb as etcd;
use synod_proto::keyspace::v1 as keyspace;

use super::*;

fn transact(requests: Vec<etcd::request_op::Request>) -> Operation {
    let success = requests.into_iter().map(|request| etcd::RequestOp { request: Some(request) }).collect();
    let transaction = Some(etcd::TxnRequest { success, ..Default::default() });
    Operation::KeyspaceTransact(keyspace::TransactRequest { transaction, ..Default::default() })
}

/// A keyspace, and a command that needs most of the budget: it counts large keys many times.
fn expensive(partition: &mut Partition) -> request::Body {
    let keyspace = partition.create(PrimitiveKind::Keyspace, "k");
    for key in 0..8 {
        let put = etcd::PutRequest {
            key: vec![b'k', key].into(),
            value: vec![0; 1 << 20].into(),
            ..Default::default()
        };
        partition
            .propose(0, 0, 0, keyspace, transact(vec![etcd::request_op::Request::RequestPut(put)]))
            .unwrap();
    }
    let count =
        etcd::RangeRequest { key: "k".into(), range_end: "l".into(), count_only: true, ..Default::default() };
    let command = command(keyspace, transact(vec![etcd::request_op::Request::RequestRange(count); 128]));
    request::Body::Propose(Propose { command, ..Default::default() })
}

impl Partition {
    /// Passes requests to the replica without a flush.
    fn send_together(&mut self, bodies: Vec<request::Body>) -> Vec<Tag> {
        let send = |body| {
            self.last_tag += 1;
            self.replica
                .handle(self.now, Input::Request(CLIENT, Request { tag: self.last_tag, body: Some(body) }));
            self.last_tag
        };
        bodies.into_iter().map(send).collect()
    }

    /// One flush and its effects. Returns its work.
    pub(super) fn step(&mut self) -> u64 {
        let start = self.replica.machine().meter().total();
        for effect in self.replica.flush(self.now) {
            self.carry_out(effect);
        }
        for write in std::mem::take(&mut self.writes) {
            self.replica.handle(self.now, Input::Persisted(write.token));
        }
        self.replica.machine().meter().since(start)
    }
}

#[test]
fn bug_commands_beyond_the_work_of_their_entry_are_not_executed_and_can_be_sent_again() {
    let mut partition = Partition::with(Limits::default(), Options::default());
    let (expensive, counter) = (expensive(&mut partition), partition.create(PrimitiveKind::Counter, "c"));
    let session_id = partition.open(60_000);
    let increment =
        Propose { session_id, sequence: 1, acknowledged: 0, command: command(counter, increment()) };
    let tags = partition.send_together(vec![expensive.clone(), expensive, request::Body::Propose(increment)]);
    partition.flush();
    let results: Vec<_> = tags.into_iter().map(|tag| partition.reply(tag).unwrap().err()).collect();
    assert_eq!(results, [None, Some(ErrorCode::Unavailable), Some(ErrorCode::Unavailable)]);
    assert!(partition.replica.machine().entry_work_max() < Meter::BUDGET);
    assert_eq!(partition.increment(session_id, 1, 0, counter), Ok(1));
}

#[test]
fn bug_step_applies_only_some_expensive_entries() {
    let mut partition =
        Partition::with(Limits::default(), Options { batch_bytes_max: 1, ..Options::default() });
    let expensive = expensive(&mut partition);
    let tags = partition.send_together(vec![expensive; 4]);
    partition.step();
    for (number, tag) in tags.iter().enumerate() {
        assert!((Meter::SHARE..Meter::BUDGET).contains(&partition.step()));
        assert!(partition.reply(*tag).unwrap().is_ok());
        assert_eq!(partition.replica.deadline() == partition.now, number < 3, "the next step is due at once");
    }
}

#[test]
fn bug_reads_of_one_client_do_not_delay_those_of_another() {
    let mut partition =
        Partition::with(Limits::default(), Options { step_work_max: 1, ..Options::default() });
    let counter = partition.create(PrimitiveKind::Counter, "c");
    let read = get(counter, Consistency::Sequential, 0);
    let tags = partition.send_together(vec![read.clone(); 10]);
    partition.replica.handle(partition.now, Input::Request(CLIENT + 1, Request { tag: 1, body: Some(read) }));
    for _ in 0..3 {
        partition.step();
        assert_eq!(partition.replica.deadline(), partition.now);
    }
    assert!(partition.replies.contains_key(&(CLIENT + 1, 1)));
    assert!(partition.reply(tags[2]).is_none());
    partition.flush();
    assert!(tags.into_iter().all(|tag| partition.reply(tag).unwrap().is_ok()));
}

#[test]
fn bug_rejection_of_a_query_that_is_too_large_is_final() {
    let mut partition = Partition::with(Limits::default(), Options::default());
    expensive(&mut partition);
    let sort_order = etcd::range_request::SortOrder::Descend.into();
    let range =
        Some(etcd::RangeRequest { key: "k".into(), range_end: "l".into(), sort_order, ..Default::default() });
    let operation =
        Some(query::Operation::KeyspaceRange(keyspace::RangeRequest { range, ..Default::default() }));
    let primitive = PrimitiveId::of("default", PrimitiveKind::Keyspace, "k").get();
    let query = Query { primitive, operation, must_exist: true }.encode_to_vec().into();
    let consistency = Consistency::Sequential.into();
    let tag = partition.send(request::Body::Query(synod_proto::session::v1::Query {
        consistency,
        seen_index: 0,
        query,
    }));
    let (_, reply::Body::Error(error)) = &partition.replies[&(CLIENT, tag)][0] else {
        panic!("not rejected")
    };
    assert_eq!((ErrorCode::from_number(error.code), error.is_final), (ErrorCode::ResourceExhausted, true));
}
