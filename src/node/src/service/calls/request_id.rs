//! Request IDs: the session and sequence number of a write, from the metadata of a call.

use bytes::Bytes;
use synod_proto::group::v1::Call;
use synod_proto::session::v1::in_chosen_session::Request as InSession;
use synod_proto::session::v1::{InChosenSession, KeepAlive, Propose, request};
use synod_proto::types::v1::ChosenSession;
use synod_types::{Error, ErrorCode};
use tonic::Request;
use tonic::metadata::MetadataMap;

/// The timeout of a chosen session whose write names none.
const TIMEOUT_MS: u64 = 60_000;

/// A transaction or move has two commands on the partition that decides it. So each write of a chosen session has two numbers.
const STEPS: u64 = 2;

/// The session and sequence number of a write.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct RequestId {
    session: Session,
    sequence: u64,
    acknowledged: u64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Session {
    #[default]
    None,
    /// Opened on one partition.
    Opened(u64),
    /// Chosen by the client for the whole group.
    Chosen { uuid: [u8; 16], timeout_ms: u64 },
}

fn invalid(message: impl Into<String>) -> Error {
    Error::new(ErrorCode::Invalid, message)
}

impl RequestId {
    /// The request ID of a call: that of its batch, or the one in its metadata.
    ///
    /// # Errors
    /// [`ErrorCode::Invalid`] if a value is invalid, or `synod-session` or `synod-sequence` is missing.
    pub(crate) fn of<T>(request: &Request<T>) -> Result<Self, Error> {
        request.extensions().get().copied().map_or_else(|| Self::of_metadata(request.metadata()), Ok)
    }

    fn of_metadata(metadata: &MetadataMap) -> Result<Self, Error> {
        let sequence = number(metadata, "synod-sequence", 1)?;
        let acknowledged = number(metadata, "synod-acknowledged", 0)?;
        if let Some(uuid) = uuid(metadata) {
            let timeout_ms = number(metadata, "synod-session-timeout-ms", 1)?.unwrap_or(0);
            return Self::chosen(&uuid, timeout_ms, sequence.unwrap_or(0), acknowledged.unwrap_or(0));
        }
        match (number(metadata, "synod-session", 1)?, sequence) {
            (Some(session), Some(sequence)) => Ok(Self {
                session: Session::Opened(session),
                sequence,
                acknowledged: acknowledged.unwrap_or(0),
            }),
            (None, None) if acknowledged.is_none() => Ok(Self::default()),
            _ => Err(invalid("synod-session and synod-sequence must be used together")),
        }
    }

    /// The request ID of a call in a batch.
    ///
    /// # Errors
    /// As [`RequestId::of`].
    pub(crate) fn of_call(call: &Call) -> Result<Self, Error> {
        if call.session.is_empty() && call.sequence == 0 {
            return Ok(Self::default());
        }
        Self::chosen(&call.session, call.session_timeout_ms, call.sequence, call.acknowledged)
    }

    /// The last request ID of a chosen session. It acknowledges all others, so they are not executed after it.
    ///
    /// # Errors
    /// As [`RequestId::of`].
    pub(crate) fn last_of(uuid: &[u8]) -> Result<Self, Error> {
        Self::chosen(uuid, 0, u64::MAX / STEPS, u64::MAX / STEPS - 1)
    }

    fn chosen(uuid: &[u8], timeout_ms: u64, sequence: u64, acknowledged: u64) -> Result<Self, Error> {
        let uuid =
            uuid.try_into().map_err(|_| invalid("invalid session: use a UUID of version 7, in 16 bytes"))?;
        if !(acknowledged < sequence && sequence <= u64::MAX / STEPS) {
            let message = format!(
                "invalid sequence number {sequence}: count the writes of a session from 1, and acknowledge only earlier ones"
            );
            return Err(invalid(message));
        }
        let session =
            Session::Chosen { uuid, timeout_ms: if timeout_ms == 0 { TIMEOUT_MS } else { timeout_ms } };
        Ok(Self { session, sequence: (sequence - 1) * STEPS + 1, acknowledged: acknowledged * STEPS })
    }

    /// Whether the write belongs to a session.
    pub(crate) const fn has_session(self) -> bool {
        !matches!(self.session, Session::None)
    }

    /// Whether the session was opened on one partition. It stores every outcome, also one whose cause a node can remove.
    pub(crate) const fn is_for_one_partition(self) -> bool {
        matches!(self.session, Session::Opened(_))
    }

    /// The ID of a session that was opened on one partition.
    pub(crate) const fn opened_session(self) -> Option<u64> {
        if let Session::Opened(session) = self.session { Some(session) } else { None }
    }

    /// The same ID for a write to several partitions.
    ///
    /// # Errors
    /// [`ErrorCode::Invalid`] if the session belongs to one.
    pub(crate) fn for_any_partition(self) -> Result<Self, Error> {
        let message = "this write is for several partitions, but its session belongs to one partition: use a UUID as the session";
        if self.is_for_one_partition() { Err(invalid(message)) } else { Ok(self) }
    }

    /// The ID of the command that decides a transaction or move, or ends a wait.
    pub(crate) const fn of_decision(self) -> Self {
        if self.has_session() { Self { sequence: self.sequence + 1, ..self } } else { self }
    }

    /// The request that asks whether a chosen session can still write.
    pub(crate) fn check(self) -> Option<request::Body> {
        let Session::Chosen { uuid, timeout_ms } = self.session else { return None };
        Some(request::Body::InChosenSession(InChosenSession {
            session: Some(ChosenSession { uuid: Bytes::copy_from_slice(&uuid), timeout_ms }),
            request: Some(InSession::Check(KeepAlive::default())),
        }))
    }

    /// The request that proposes an encoded command.
    pub(crate) fn propose(self, command: Bytes) -> request::Body {
        let Self { session, sequence, acknowledged } = self;
        let propose = Propose { session_id: 0, sequence, acknowledged, command };
        match session {
            Session::None => request::Body::Propose(propose),
            Session::Opened(session_id) => request::Body::Propose(Propose { session_id, ..propose }),
            Session::Chosen { uuid, timeout_ms } => request::Body::InChosenSession(InChosenSession {
                session: Some(ChosenSession { uuid: Bytes::copy_from_slice(&uuid), timeout_ms }),
                request: Some(InSession::Propose(propose)),
            }),
        }
    }
}

/// The session, if it is one UUID.
fn uuid(metadata: &MetadataMap) -> Option<[u8; 16]> {
    let mut values = metadata.get_all("synod-session").iter();
    let text = values.next().filter(|_| values.next().is_none())?.to_str().ok()?;
    let is_uuid = text.split('-').map(str::len).eq([8, 4, 4, 4, 12]) && !text.starts_with('+');
    is_uuid.then(|| u128::from_str_radix(&text.replace('-', ""), 16).ok())?.map(u128::to_be_bytes)
}

fn number(metadata: &MetadataMap, name: &str, min: u64) -> Result<Option<u64>, Error> {
    let mut values = metadata.get_all(name).iter();
    let Some(value) = values.next() else { return Ok(None) };
    let text = value.to_str().unwrap_or_default();
    let is_decimal = text.bytes().all(|byte| byte.is_ascii_digit());
    match text.parse::<u64>() {
        Ok(number) if number >= min && is_decimal && values.next().is_none() => Ok(Some(number)),
        _ => {
            let shown: String = text.chars().take(40).collect();
            let or_uuid = if name == "synod-session" { ", or a UUID of version 7" } else { "" };
            Err(invalid(format!(
                "invalid metadata {name} \"{shown}\": use one decimal number from {min}{or_uuid}"
            )))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request_id(entries: &[(&'static str, &'static str)]) -> Result<RequestId, ErrorCode> {
        let mut metadata = MetadataMap::new();
        for (name, value) in entries {
            metadata.append(*name, value.parse().unwrap());
        }
        RequestId::of_metadata(&metadata).map_err(|error| error.code())
    }

    #[test]
    fn session_and_sequence_are_required_together() {
        assert_eq!(request_id(&[]), Ok(RequestId::default()));
        let whole = RequestId { session: Session::Opened(7), sequence: 1, acknowledged: 0 };
        assert_eq!(request_id(&[("synod-session", "7"), ("synod-sequence", "1")]), Ok(whole));
        let first = [("synod-session", "7"), ("synod-sequence", "1"), ("synod-acknowledged", "0")];
        assert_eq!(request_id(&first), Ok(whole));
        for part in ["synod-session", "synod-sequence", "synod-acknowledged"] {
            assert_eq!(request_id(&[(part, "7")]), Err(ErrorCode::Invalid));
        }
    }

    #[test]
    fn acknowledgment_of_a_chosen_session_covers_both_numbers_of_a_write() {
        let session = ("synod-session", "019B5D3A-7c00-7d21-8f3e-5a1c9b0e4d27");
        let first = request_id(&[session, ("synod-sequence", "1")]).unwrap();
        let second = request_id(&[session, ("synod-sequence", "2"), ("synod-acknowledged", "1")]).unwrap();
        assert_eq!((first.sequence, first.of_decision().sequence), (1, 2));
        assert_eq!((second.acknowledged, second.sequence), (2, 3));
        assert_eq!(request_id(&[session]), Err(ErrorCode::Invalid));
    }

    #[test]
    fn numbers_must_be_decimal_and_unique() {
        for bad in ["", "0", "-1", "+1", "1.5", "0x1", "eins", "18446744073709551616"] {
            let entries = [("synod-session", bad), ("synod-sequence", "1")];
            assert_eq!(request_id(&entries), Err(ErrorCode::Invalid), "{bad}");
        }
        let twice = [("synod-session", "7"), ("synod-session", "8"), ("synod-sequence", "1")];
        assert_eq!(request_id(&twice), Err(ErrorCode::Invalid));
    }
}
