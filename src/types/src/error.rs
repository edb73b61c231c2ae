//! The error type that all crates, the wire protocol and the CLI share.
//!
//! An error answers three questions:
//! - What went wrong? [`Error::code`] and [`Error::message`].
//! - Can a retry succeed? [`Error::is_retryable`].
//! - Is it possible that the write was executed? [`Error::may_have_happened`].

use std::fmt;

use crate::{InvalidField, OutOfRange, Reason};

/// A result whose error is [`Error`].
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// The category of an error. The numbers are on the wire and in stored results: they never change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(u8)]
#[non_exhaustive]
pub enum ErrorCode {
    /// An argument is invalid. Do not retry with the same argument.
    Invalid = 1,
    /// The requested object does not exist.
    NotFound = 2,
    /// The object to create already exists.
    AlreadyExists = 3,
    /// A precondition of the request failed: the version, value or holder is not the expected one.
    Conflict = 4,
    /// The caller has no permission, or a primitive of another type has the name.
    Forbidden = 5,
    /// The caller does not hold the lock with this fencing token.
    NotHeld = 6,
    /// The lock was not granted within the wait time.
    Expired = 7,
    /// The key belongs to another partition: refresh the slot table.
    WrongPartition = 8,
    /// Another replica is the leader. The write was not executed.
    NotLeader = 9,
    /// The partition cannot respond now: it has no leader or no quorum, or its leader changed during the request.
    Unavailable = 10,
    /// The caller's deadline passed first.
    Timeout = 11,
    /// A queue is full or a limit is reached. The request was not executed.
    ResourceExhausted = 12,
    /// The event history has lost changes of the primitive after the requested position: read the state again.
    Compacted = 13,
    /// The session is closed or has expired. This is final.
    SessionNotFound = 14,
    /// The client already acknowledged the result of this request: the request is a late duplicate and is not executed.
    StaleSequence = 15,
    /// The caller could not be authenticated.
    Unauthenticated = 16,
    /// The server does not support the request.
    NotSupported = 17,
    /// The replica's data is damaged: the replica stops until it is replaced.
    Corrupt = 18,
    /// The caller canceled the request.
    Cancelled = 19,
    /// A bug in Synod.
    Internal = 20,
    /// The primitive does not exist on this partition, or was deleted: create it, then send the request again.
    UnknownPrimitive = 21,
    /// A transaction in progress has locked the key. The request was not executed.
    Locked = 22,
}

impl ErrorCode {
    /// Every code.
    pub const ALL: [Self; 22] = [
        Self::Invalid,
        Self::NotFound,
        Self::AlreadyExists,
        Self::Conflict,
        Self::Forbidden,
        Self::NotHeld,
        Self::Expired,
        Self::WrongPartition,
        Self::NotLeader,
        Self::Unavailable,
        Self::Timeout,
        Self::ResourceExhausted,
        Self::Compacted,
        Self::SessionNotFound,
        Self::StaleSequence,
        Self::Unauthenticated,
        Self::NotSupported,
        Self::Corrupt,
        Self::Cancelled,
        Self::Internal,
        Self::UnknownPrimitive,
        Self::Locked,
    ];

    /// The number on the wire.
    pub const fn number(self) -> u32 {
        self as u32
    }

    /// The code with this number. Returns [`ErrorCode::Internal`] for an unknown number, for example from a newer peer.
    pub fn from_number(number: u32) -> Self {
        Self::ALL.into_iter().find(|code| code.number() == number).unwrap_or(Self::Internal)
    }

    /// The name in messages and JSON.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Invalid => "INVALID",
            Self::NotFound => "NOT_FOUND",
            Self::AlreadyExists => "ALREADY_EXISTS",
            Self::Conflict => "CONFLICT",
            Self::Forbidden => "FORBIDDEN",
            Self::NotHeld => "NOT_HELD",
            Self::Expired => "EXPIRED",
            Self::WrongPartition => "WRONG_PARTITION",
            Self::NotLeader => "NOT_LEADER",
            Self::Unavailable => "UNAVAILABLE",
            Self::Timeout => "TIMEOUT",
            Self::ResourceExhausted => "RESOURCE_EXHAUSTED",
            Self::Compacted => "COMPACTED",
            Self::SessionNotFound => "SESSION_NOT_FOUND",
            Self::StaleSequence => "STALE_SEQUENCE",
            Self::Unauthenticated => "UNAUTHENTICATED",
            Self::NotSupported => "NOT_SUPPORTED",
            Self::Corrupt => "CORRUPT",
            Self::Cancelled => "CANCELLED",
            Self::Internal => "INTERNAL",
            Self::UnknownPrimitive => "UNKNOWN_PRIMITIVE",
            Self::Locked => "LOCKED",
        }
    }

    /// Whether the same request can succeed later. Retry a write only with the same session and sequence, or when
    /// [`Error::may_have_happened`] is false.
    pub const fn is_retryable(self) -> bool {
        matches!(
            self,
            Self::NotLeader
                | Self::Unavailable
                | Self::Timeout
                | Self::ResourceExhausted
                | Self::WrongPartition
                | Self::Locked
        )
    }
}

impl fmt::Display for ErrorCode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// An error with a code for programs and a message for people.
///
/// The message is lower case, and names the failed operation and the allowed values. It contains nothing that differs
/// between replicas, because it can be part of a stored result.
#[derive(Clone, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Error {
    code: ErrorCode,
    message: String,
    ambiguous: bool,
    // These two repeat parts of the message as data. So `PartialEq` and `Debug` omit them.
    reason: Option<Reason>,
    fields: Box<[InvalidField]>,
}

impl PartialEq for Error {
    fn eq(&self, other: &Self) -> bool {
        (self.code, &self.message, self.ambiguous) == (other.code, &other.message, other.ambiguous)
    }
}

impl fmt::Debug for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Error")
            .field("code", &self.code)
            .field("message", &self.message)
            .field("ambiguous", &self.ambiguous)
            .finish()
    }
}

impl Error {
    /// An error that guarantees that nothing was written.
    pub fn new(code: ErrorCode, message: impl Into<String>) -> Self {
        Self { code, message: message.into(), ambiguous: false, reason: None, fields: Box::default() }
    }

    /// An error with an unknown outcome: the write might have been executed, or might still be executed.
    pub fn ambiguous(code: ErrorCode, message: impl Into<String>) -> Self {
        Self::new(code, message).with_ambiguity(true)
    }

    /// The category of the error.
    pub const fn code(&self) -> ErrorCode {
        self.code
    }

    /// The message for people.
    pub fn message(&self) -> &str {
        &self.message
    }

    /// Whether the same request can succeed later. See [`ErrorCode::is_retryable`].
    pub const fn is_retryable(&self) -> bool {
        self.code.is_retryable()
    }

    /// Whether the outcome is unknown: despite the error, the write might have been executed or might still be
    /// executed.
    pub const fn may_have_happened(&self) -> bool {
        self.ambiguous
    }

    /// The same error with the message `context: message`.
    #[must_use]
    pub fn context(mut self, context: impl fmt::Display) -> Self {
        self.message = format!("{context}: {}", self.message);
        self
    }

    /// The cause, if code must distinguish it from others with the same code.
    pub const fn reason(&self) -> Option<Reason> {
        self.reason
    }

    /// The fields of the request that the message names.
    pub fn fields(&self) -> &[InvalidField] {
        &self.fields
    }

    /// The same error with this reason.
    #[must_use]
    pub fn with_reason(self, reason: Option<Reason>) -> Self {
        Self { reason, ..self }
    }

    /// The same error with one more field.
    #[must_use]
    pub fn with_field(self, name: impl Into<String>, range: Option<OutOfRange>) -> Self {
        let field = InvalidField { name: name.into(), range };
        Self { fields: self.fields.into_iter().chain([field]).collect(), ..self }
    }

    /// The same error with this result of [`Error::may_have_happened`].
    #[must_use]
    pub fn with_ambiguity(self, ambiguous: bool) -> Self {
        Self { ambiguous, ..self }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn from_number_returns_internal_for_unknown_numbers() {
        for code in ErrorCode::ALL {
            assert_eq!(ErrorCode::from_number(code.number()), code);
        }
        assert_eq!(ErrorCode::from_number(999), ErrorCode::Internal);
    }

    #[test]
    fn new_error_is_not_ambiguous() {
        let error = Error::new(ErrorCode::NotLeader, "member 2 leads");
        assert!(error.is_retryable() && !error.may_have_happened());
        assert!(Error::ambiguous(ErrorCode::Timeout, "no answer").may_have_happened());
    }

    #[test]
    fn reason_and_fields_survive_context_and_do_not_affect_equality() {
        let error = Reason::EmptyKey.error("").with_field("key", None).context("put").with_ambiguity(true);
        assert_eq!((error.reason(), &*error.fields()[0].name), (Some(Reason::EmptyKey), "key"));
        assert_eq!(error, Error::ambiguous(ErrorCode::Invalid, "put: key is not provided"));
    }
}
