//! Messages and records, as protocol buffers. The field numbers are PERSISTED.

use std::io;

use crate::Id;

/// A proposed value. Its origin distinguishes it from others with the same data.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct Value {
    #[prost(message, required, tag = "1")]
    pub(crate) session: Id,
    #[prost(uint64, tag = "2")]
    pub(crate) sequence: u64,
    #[prost(bytes = "vec", tag = "3")]
    pub(crate) data: Vec<u8>,
    /// Whether the data describes the acceptors of the later slots.
    #[prost(bool, tag = "4")]
    pub(crate) is_reconfiguration: bool,
}

/// An accepted value. It is also a promise for its ballot, so that one record stores both.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct Vote {
    #[prost(message, required, tag = "1")]
    pub(crate) ballot: Id,
    #[prost(message, required, tag = "2")]
    pub(crate) value: Value,
}

/// The numbers that determine the quorums.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct Sizes {
    #[prost(uint64, tag = "1")]
    pub(crate) acceptors: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) accept_quorum: u64,
    /// Distinguishes the acceptors before and after a reconfiguration.
    #[prost(uint64, tag = "3")]
    pub(crate) first_slot: u64,
}

/// Without a ballot, a read. With a ballot, phase 1 (prepare). With a ballot and a value, phase 2 (accept).
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct Request {
    #[prost(fixed64, tag = "1")]
    pub(crate) tag: u64,
    #[prost(message, required, tag = "2")]
    pub(crate) sizes: Sizes,
    #[prost(uint64, tag = "3")]
    pub(crate) slot: u64,
    #[prost(message, optional, tag = "4")]
    pub(crate) ballot: Option<Id>,
    #[prost(message, optional, tag = "5")]
    pub(crate) value: Option<Value>,
}

/// What an acceptor stores in addition to its votes.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct State {
    /// Lower ballots are rejected, in all slots.
    #[prost(message, required, tag = "1")]
    pub(crate) promised: Id,
    /// Earlier slots are chosen and trimmed.
    #[prost(uint64, tag = "2")]
    pub(crate) first: u64,
    /// Those of the first proposer.
    #[prost(message, optional, tag = "3")]
    pub(crate) sizes: Option<Sizes>,
}

/// The state of an acceptor after a request. It shows whether the request was granted.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct Response {
    /// That of the request.
    #[prost(fixed64, tag = "1")]
    pub(crate) tag: u64,
    #[prost(message, required, tag = "2")]
    pub(crate) state: State,
    /// The slot after the last vote.
    #[prost(uint64, tag = "3")]
    pub(crate) end: u64,
    /// The vote in the requested slot. Not in phase 2.
    #[prost(message, optional, tag = "4")]
    pub(crate) vote: Option<Vote>,
}

/// The value with the highest ballot. In the responses of an election quorum, no other value can be chosen.
pub(crate) fn latest_value(responses: &[Response]) -> Option<&Value> {
    let votes = responses.iter().filter_map(|response| response.vote.as_ref());
    votes.max_by_key(|vote| vote.ballot).map(|vote| &vote.value)
}

/// The slot after the last vote of any of these acceptors.
pub(crate) fn end(responses: &[Response]) -> u64 {
    responses.iter().map(|response| response.end).max().unwrap_or(0)
}

pub(crate) fn decode<M: prost::Message + Default>(record: &[u8]) -> io::Result<M> {
    M::decode(record).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
}
