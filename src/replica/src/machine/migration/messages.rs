//! The protobuf messages that `cd5f0c6` logged and stored, and those that the conversion writes.

use bytes::Bytes;

/// Declares messages. The parentheses after a field contain its `prost` attribute.
macro_rules! messages {
    ($($name:ident { $($field:ident: $type:ty = $prost:tt),* $(,)? })*) => {$(
        #[derive(Clone, PartialEq, prost::Message)]
        pub(super) struct $name {
            $(#[prost $prost] pub(super) $field: $type,)*
        }
    )*};
}

/// Declares messages whose first field names a primitive. It has no effect in the log, but must be valid.
macro_rules! requests {
    ($($name:ident { $($fields:tt)* })*) => {
        messages! { $($name { reference: Option<Reference> = (message, optional, tag = "1"), $($fields)* })* }
    };
}

messages! {
    Command {
        primitive: u64 = (fixed64, tag = "1"),
        operation: Option<Operation> = (
            oneof = "Operation",
            tags = "2, 3, 101, 102, 103, 104, 201, 202, 203, 204, 301, 302, 303, 304, 305, 306, 401, 402, 403, 501, 502, 503, 504, 601, 602, 603, 604, 605, 606"
        ),
    }
    Reference {
        group: String = (string, tag = "1"),
        application: String = (string, tag = "2"),
        name: String = (string, tag = "3"),
        existing: bool = (bool, tag = "4"),
    }
    Create {
        application: String = (string, tag = "1"),
        kind: u32 = (uint32, tag = "2"),
        name: String = (string, tag = "3"),
    }
    Step { step: Option<MapStep> = (oneof = "MapStep", tags = "1, 2, 3, 4, 5") }
    Check { key: String = (string, tag = "1"), expected_version: u64 = (uint64, tag = "2") }
}

requests! {
    Number { value: i64 = (int64, tag = "2") }
    CounterUpdate { expected: i64 = (int64, tag = "2"), value: i64 = (int64, tag = "3") }
    ValueWrite { value: Bytes = (bytes = "bytes", tag = "2"), ttl_ms: Option<u64> = (uint64, optional, tag = "3") }
    ValueUpdate {
        value: Bytes = (bytes = "bytes", tag = "2"),
        ttl_ms: Option<u64> = (uint64, optional, tag = "3"),
        expected_version: u64 = (uint64, tag = "4"),
    }
    ValueDelete { expected_version: u64 = (uint64, tag = "2") }
    MapWrite {
        key: String = (string, tag = "2"),
        value: Bytes = (bytes = "bytes", tag = "3"),
        ttl_ms: Option<u64> = (uint64, optional, tag = "4"),
        expected_version: u64 = (uint64, tag = "5"),
    }
    MapInsert {
        key: String = (string, tag = "2"),
        value: Bytes = (bytes = "bytes", tag = "3"),
        ttl_ms: Option<u64> = (uint64, optional, tag = "4"),
    }
    MapRemove { key: String = (string, tag = "2"), expected_version: u64 = (uint64, tag = "3") }
    Clear { partition: u32 = (uint32, tag = "2") }
    Transact { steps: Vec<Step> = (message, repeated, tag = "2") }
    SetAdd { element: String = (string, tag = "2"), ttl_ms: Option<u64> = (uint64, optional, tag = "3") }
    Name { name: String = (string, tag = "2") }
    Acquire {
        request_id: String = (string, tag = "2"),
        mode: i32 = (int32, tag = "3"),
        max_wait_ms: Option<u64> = (uint64, optional, tag = "4"),
        lease_ms: Option<u64> = (uint64, optional, tag = "5"),
        reentrant: bool = (bool, tag = "6"),
        metadata: String = (string, tag = "7"),
        delay_ms: u64 = (uint64, tag = "8"),
    }
    Renew {
        request_id: String = (string, tag = "2"),
        fence: u64 = (uint64, tag = "3"),
        lease_ms: Option<u64> = (uint64, optional, tag = "4"),
    }
    Release { request_id: String = (string, tag = "2"), fence: u64 = (uint64, tag = "3") }
    ForceRelease { fence: u64 = (uint64, tag = "2") }
}

#[derive(Clone, PartialEq, prost::Oneof)]
pub(super) enum Operation {
    #[prost(message, tag = "2")]
    Create(Create),
    #[prost(message, tag = "3")]
    Delete(()),
    #[prost(message, tag = "101")]
    CounterSet(Number),
    #[prost(message, tag = "102")]
    CounterUpdate(CounterUpdate),
    #[prost(message, tag = "103")]
    CounterIncrement(Number),
    #[prost(message, tag = "104")]
    CounterDecrement(Number),
    #[prost(message, tag = "201")]
    ValueSet(ValueWrite),
    #[prost(message, tag = "202")]
    ValueInsert(ValueWrite),
    #[prost(message, tag = "203")]
    ValueUpdate(ValueUpdate),
    #[prost(message, tag = "204")]
    ValueDelete(ValueDelete),
    #[prost(message, tag = "301")]
    MapPut(MapWrite),
    #[prost(message, tag = "302")]
    MapInsert(MapInsert),
    #[prost(message, tag = "303")]
    MapUpdate(MapWrite),
    #[prost(message, tag = "304")]
    MapRemove(MapRemove),
    #[prost(message, tag = "305")]
    MapClear(Clear),
    #[prost(message, tag = "306")]
    MapTransact(Transact),
    #[prost(message, tag = "401")]
    SetAdd(SetAdd),
    #[prost(message, tag = "402")]
    SetRemove(Name),
    #[prost(message, tag = "403")]
    SetClear(Clear),
    #[prost(message, tag = "501")]
    LockAcquire(Acquire),
    #[prost(message, tag = "502")]
    LockRenew(Renew),
    #[prost(message, tag = "503")]
    LockRelease(Release),
    #[prost(message, tag = "504")]
    LockForceRelease(ForceRelease),
    #[prost(message, tag = "601")]
    ElectionEnter(Name),
    #[prost(message, tag = "602")]
    ElectionWithdraw(Name),
    #[prost(message, tag = "603")]
    ElectionAnoint(Name),
    #[prost(message, tag = "604")]
    ElectionPromote(Name),
    #[prost(message, tag = "605")]
    ElectionDemote(Name),
    #[prost(message, tag = "606")]
    ElectionEvict(Name),
}

#[derive(Clone, PartialEq, prost::Oneof)]
pub(super) enum MapStep {
    #[prost(message, tag = "1")]
    Put(MapWrite),
    #[prost(message, tag = "2")]
    Insert(MapInsert),
    #[prost(message, tag = "3")]
    Update(MapWrite),
    #[prost(message, tag = "4")]
    Remove(MapRemove),
    #[prost(message, tag = "5")]
    Check(Check),
}

// Stored records. Feature level 1 reads all except `Holder`, `Waiter` and `Ended` in the same way.
messages! {
    Description {
        application: String = (string, tag = "1"),
        kind: u32 = (uint32, tag = "2"),
        name: String = (string, tag = "3"),
        primitive: u64 = (fixed64, tag = "4"),
        created_index: u64 = (uint64, tag = "5"),
    }
    LockHeader {
        last_fence: u64 = (uint64, tag = "1"),
        holders: u64 = (uint64, tag = "2"),
        reading: bool = (bool, tag = "3"),
        waiters: u64 = (uint64, tag = "4"),
        delay: Option<Timer> = (message, optional, tag = "5"),
    }
    Holder {
        request_ids: Vec<String> = (string, repeated, tag = "1"),
        session: u64 = (uint64, tag = "2"),
        lease: Option<Lease> = (message, optional, tag = "3"),
        metadata: String = (string, tag = "4"),
        delay_ms: u64 = (uint64, tag = "5"),
    }
    Waiter {
        request_id: String = (string, tag = "1"),
        session: u64 = (uint64, tag = "2"),
        reading: bool = (bool, tag = "3"),
        lease_ms: Option<u64> = (uint64, optional, tag = "4"),
        wait: Option<Timer> = (message, optional, tag = "5"),
        metadata: String = (string, tag = "6"),
        delay_ms: u64 = (uint64, tag = "7"),
    }
    Request { state: Option<State> = (oneof = "State", tags = "1, 2, 3") }
    Ended { reason: i32 = (int32, tag = "1"), timer: Timer = (message, required, tag = "2") }
    ElectionHeader { term: u64 = (uint64, tag = "1"), leader: Option<Candidate> = (message, optional, tag = "2") }
    Candidate { id: String = (string, tag = "1"), session: u64 = (uint64, tag = "2") }
}

#[derive(Clone, PartialEq, prost::Oneof)]
pub(super) enum State {
    /// The fencing token.
    #[prost(uint64, tag = "1")]
    Held(u64),
    /// The place in the queue.
    #[prost(uint64, tag = "2")]
    Waiting(u64),
    #[prost(message, tag = "3")]
    Ended(Ended),
}

#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(super) struct Timer {
    #[prost(uint64, tag = "1")]
    pub(super) deadline_ms: u64,
    #[prost(uint64, tag = "2")]
    pub(super) index: u64,
}

#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(super) struct Lease {
    #[prost(uint64, tag = "1")]
    pub(super) length_ms: u64,
    #[prost(uint64, tag = "2")]
    deadline_ms: u64,
    #[prost(uint64, tag = "3")]
    index: u64,
}

impl Lease {
    pub(super) const fn new(length_ms: u64, Timer { deadline_ms, index }: Timer) -> Self {
        Self { length_ms, deadline_ms, index }
    }

    pub(super) const fn timer(self) -> Timer {
        Timer { deadline_ms: self.deadline_ms, index: self.index }
    }
}

// The holder of a lock at feature level 1, where each request has its own lease.
messages! {
    NewHolder { shares: Vec<Share> = (message, repeated, tag = "1"), session: u64 = (uint64, tag = "2") }
    Share {
        request_id: String = (string, tag = "1"),
        reading: bool = (bool, tag = "2"),
        lease: Option<Lease> = (message, optional, tag = "3"),
        metadata: String = (string, tag = "4"),
        delay_ms: u64 = (uint64, tag = "5"),
    }
}
