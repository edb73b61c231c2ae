//! The messages on a connection, as protocol buffers. The field numbers never change.

use crate::Member;

/// A request. It has one [`Reply`], except for [`Method::Observe`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct Call {
    /// Set by participants.
    #[prost(message, optional, tag = "1")]
    pub(crate) to: Option<Recipient>,
    #[prost(enumeration = "Method", tag = "2")]
    pub(crate) method: i32,
    #[prost(uint64, tag = "3")]
    pub(crate) slot: u64,
    #[prost(bytes = "vec", tag = "4")]
    pub(crate) data: Vec<u8>,
    #[prost(uint64, tag = "5")]
    pub(crate) timeout_ms: u64,
    /// In a read, the sender, if it votes or is about to.
    #[prost(message, optional, tag = "6")]
    pub(crate) from: Option<Incarnation>,
    /// The members among which the recipient is asked to vote. In a read, those of a planned reconfiguration.
    #[prost(message, repeated, tag = "7")]
    pub(crate) members: Vec<Member>,
}

impl Call {
    pub(crate) fn new(method: Method, slot: u64, data: Vec<u8>) -> Self {
        Self { method: method.into(), slot, data, ..Self::default() }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
pub(crate) enum Method {
    Unknown = 0,
    /// Passes `data` to the acceptor whose log starts at `slot`. Returns its response in `data`.
    Acceptor = 1,
    /// Appends the entry in `data`. Returns its `slot`, unless `timeout_ms` passes first.
    Append = 2,
    /// Returns chosen entries from `slot` on, or a checkpoint in `data` if that slot is trimmed.
    Read = 3,
    /// Streams the values from `slot` on. Each reply has the `slot` at which to resume. The last one has none.
    Observe = 4,
}

/// The participant that a call is for. An address can lead to another one, whose votes must not count. PERSISTED.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct Recipient {
    #[prost(uint64, tag = "1")]
    pub(crate) server: u64,
    /// A checksum of the initial members.
    #[prost(fixed32, tag = "2")]
    pub(crate) log: u32,
}

/// A server from the creation of its log until the loss of that log.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct Incarnation {
    #[prost(uint64, tag = "1")]
    pub(crate) server: u64,
    #[prost(fixed64, tag = "2")]
    pub(crate) id: u64,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct Reply {
    /// Why the call has failed. Repeating it does not help.
    #[prost(string, optional, tag = "1")]
    pub(crate) rejection: Option<String>,
    #[prost(uint64, optional, tag = "2")]
    pub(crate) slot: Option<u64>,
    #[prost(bytes = "vec", tag = "3")]
    pub(crate) data: Vec<u8>,
    #[prost(message, repeated, tag = "4")]
    pub(crate) records: Vec<Record>,
    /// The recipient knows another incarnation of the sender.
    #[prost(bool, tag = "5")]
    pub(crate) objects: bool,
    /// The recipient has lost its data, and so the incarnations that it knew.
    #[prost(bool, tag = "6")]
    pub(crate) abstains: bool,
    /// The first slot that is left, if that of a stream is trimmed. The rejection is then only for earlier releases.
    #[prost(uint64, optional, tag = "7")]
    pub(crate) first: Option<u64>,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct Record {
    #[prost(uint64, tag = "1")]
    pub(crate) slot: u64,
    #[prost(bytes = "vec", tag = "2")]
    pub(crate) data: Vec<u8>,
}
