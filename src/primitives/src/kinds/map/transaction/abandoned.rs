//! Tests of transactions whose client has stopped, as seen by clients that do not end them.

use prost::Message;
use synod_proto::map::v1 as wire;
use synod_proto::map::v1::transact_request::operation::Operation as Part;
use synod_proto::primitive::v1::command::Operation as Write;
use synod_proto::primitive::v1::query::Operation as Read;
use synod_transactions::{Partitions, get, settle, unblock};
use synod_types::{Error, ErrorCode};

use super::simulation::{Group, one_key_each, poll, put, run};

/// A client that has no permission to write.
struct Reader<'a> {
    group: &'a Group,
    /// How often it waits before it has no time left.
    patience: u32,
}

impl Partitions for Reader<'_> {
    async fn write<R: Message + Default>(&self, _: u32, _: Write, _: bool) -> Result<R, Error> {
        Err(Error::new(ErrorCode::Forbidden, "this client can only read"))
    }

    async fn read<R: Message + Default>(&self, partition: u32, query: Read) -> Result<Option<R>, Error> {
        self.group.read(partition, query).await
    }

    fn write_later(&self, _: u32, _: Write) {}

    async fn pause(&self, attempt: u32) -> bool {
        attempt < self.patience
    }
}

fn locks(group: &Group, partition: usize) -> Vec<wire::Transaction> {
    let locks = Read::MapLocks(wire::LocksRequest::default());
    let found: wire::LocksResponse = group.machines()[partition].query(group.map, locks).unwrap();
    found.transactions
}

/// Starts a transaction that writes one key of each partition, and stops its client as soon as `is_reached` returns true.
fn abandon(group: &Group, keys: &[String], is_reached: impl Fn() -> bool) {
    let parts: Vec<Part> = keys.iter().map(|key| put(key, "2", 0)).collect();
    let mut transaction = group.transact(parts);
    while !is_reached() {
        assert!(poll(&mut transaction).is_none(), "the transaction has ended before");
    }
}

/// The client stops after the decision, when the last partition has not applied it.
fn abandon_after_decision(group: &Group, keys: &[String]) {
    let is_locked = |partition| !locks(group, partition).is_empty();
    abandon(group, keys, || is_locked(2) && !is_locked(0));
}

#[test]
fn entry_expires_although_the_client_of_its_transaction_has_crashed() {
    for reads in [false, true] {
        let group = Group::new(1);
        let keys = one_key_each(&group);
        let (key, ttl_ms) = (keys[2].clone(), Some(1_000));
        let expiring = wire::PutRequest { key, value: "1".into(), ttl_ms, ..Default::default() };
        let _: wire::PutResponse = group.apply(2, Write::MapPut(expiring)).unwrap();
        abandon(&group, &keys, || !locks(&group, 2).is_empty());
        if reads {
            group.advance_ms(60_000);
        } else {
            group.let_leaders_finish();
        }
        assert_eq!(run(group.get(&keys[2])), None);
        let len: wire::LenResponse =
            group.machines()[2].query(group.map, Read::MapLen(wire::LenRequest::default())).unwrap();
        assert_eq!(len.entries, 0);
    }
}

#[test]
fn client_that_can_only_read_waits_for_the_leader() {
    let group = Group::new(1);
    let keys = one_key_each(&group);
    abandon_after_decision(&group, &keys);
    let reader = Reader { group: &group, patience: 3 };
    let found = run(Box::pin(get(&reader, 2, &keys[2]))).unwrap();
    assert_eq!(found.unwrap().value, "2", "a read needs no permission to write");

    let wait = || run(Box::pin(unblock(&reader, 2, wire::LocksRequest::default())));
    assert_eq!(wait().map_err(|error| error.code()), Err(ErrorCode::Locked), "it ends, and can be retried");
    let settled = run(Box::pin(settle(&reader, 2, wire::LocksRequest::default())));
    assert_eq!(settled.map_err(|error| error.code()), Err(ErrorCode::Locked));
    group.let_leaders_finish();
    assert_eq!(wait(), Ok(()));
}

#[test]
fn sequential_listing_does_not_wait_for_a_decision_but_applies_it() {
    let group = Group::new(1);
    let keys = one_key_each(&group);
    abandon(&group, &keys, || !locks(&group, 2).is_empty());
    run(Box::pin(settle(&group, 2, wire::LocksRequest::default()))).unwrap();
    assert_eq!(locks(&group, 2).len(), 1, "the transaction is undecided");

    let group = Group::new(1);
    abandon_after_decision(&group, &keys);
    run(Box::pin(settle(&group, 2, wire::LocksRequest::default()))).unwrap();
    assert_eq!(locks(&group, 2), []);
    assert_eq!(run(group.get(&keys[2])).unwrap().value, "2");
}

/// A client that cannot read from partition 0.
struct WithoutFirst<'a>(&'a Group);

impl Partitions for WithoutFirst<'_> {
    async fn write<R: Message + Default>(
        &self,
        to: u32,
        command: Write,
        is_guarded: bool,
    ) -> Result<R, Error> {
        self.0.write(to, command, is_guarded).await
    }

    async fn read<R: Message + Default>(&self, partition: u32, query: Read) -> Result<Option<R>, Error> {
        if partition == 0 {
            return Err(Error::new(ErrorCode::Unavailable, "no leader"));
        }
        self.0.read(partition, query).await
    }

    fn write_later(&self, _: u32, _: Write) {}

    async fn pause(&self, _: u32) -> bool {
        false
    }
}

#[test]
fn error_names_the_deciding_partition_while_it_is_down() {
    let group = Group::new(1);
    let keys = one_key_each(&group);
    abandon(&group, &keys, || !locks(&group, 2).is_empty());
    group.advance_ms(60_000);
    let client = WithoutFirst(&group);
    let of_get = run(Box::pin(get(&client, 2, &keys[2]))).unwrap_err();
    let of_write = run(Box::pin(unblock(&client, 2, wire::LocksRequest::default()))).unwrap_err();
    for error in [of_get, of_write] {
        assert_eq!(error.code(), ErrorCode::Unavailable);
        let expected = "has locked a key until partition 0 reports whether it has committed: no leader";
        assert!(error.message().ends_with(expected), "{error}");
    }
}
