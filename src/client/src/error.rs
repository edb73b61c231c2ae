//! The error type of the client.

use std::fmt;

use synod_proto::types::v1::Error as WireError;
use synod_types::{ErrorCode, Reason};
use tonic::Status;

/// Result with [`Error`] as the default error type.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// Why an operation failed.
///
/// An error answers three questions:
///
/// - What went wrong? [`Error::code`]
/// - Is a retry safe, and can it succeed? [`Error::is_retryable`]
/// - Might the write have been executed anyway? [`Error::may_have_happened`]
///
/// The client has already retried for the whole request timeout wherever that was safe. The program decides what to do
/// next.
///
/// Every operation can fail with these codes, in addition to those in its own documentation:
///
/// | code | meaning | write executed? |
/// |---|---|---|
/// | [`Invalid`](ErrorCode::Invalid) | a name, key, value or option is out of bounds, or the number of partitions has changed | no |
/// | [`Forbidden`](ErrorCode::Forbidden) | the name belongs to another primitive type, or permission to read the group is missing | no |
/// | [`Unauthenticated`](ErrorCode::Unauthenticated) | the token or the certificate is missing, invalid, expired or revoked | no |
/// | [`NotFound`](ErrorCode::NotFound) | the primitive does not exist, and the handle was created with `existing()` | no |
/// | [`Timeout`](ErrorCode::Timeout) | no response within the request timeout | possibly, if the request was sent |
/// | [`ResourceExhausted`](ErrorCode::ResourceExhausted) | a limit was reached, or the server was overloaded until the request timeout expired | no |
/// | [`Locked`](ErrorCode::Locked) | a transaction of another client has used a key of the map until the request timeout expired | no |
/// | [`SessionNotFound`](ErrorCode::SessionNotFound) | the session expired before the response arrived | possibly |
/// | [`NotSupported`](ErrorCode::NotSupported) | a node is too old, or the feature level is too low; the message names the version to install | no |
/// | [`Cancelled`](ErrorCode::Cancelled) | the client was closed | possibly, if the request was sent |
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(transparent)]
pub struct Error(#[from] synod_types::Error);

/// The field of the error for a changed number of partitions.
const PARTITIONS: &str = "partitions";

/// What this client requires of a group.
const OLDEST_GROUP: &str = "Synod 0.1.3 or later on all nodes, at feature level 5 or higher";

impl Error {
    /// The error for a group that was created again with another number of partitions.
    pub(crate) fn other_partitions(group: &str, known: usize, found: usize) -> Self {
        let message = format!(
            "the number of partitions of group \"{group}\" has changed from {known} to {found}: restart the program, or \
             build a new client"
        );
        Self(synod_types::Error::new(ErrorCode::Invalid, message).with_field(PARTITIONS, None))
    }

    /// Whether an increment was rejected because of its result.
    pub(crate) fn is_overflow(&self) -> bool {
        self.0.fields().iter().any(|field| field.name == "delta")
    }

    /// Whether this is [`Error::other_partitions`].
    pub(crate) fn has_other_partitions(&self) -> bool {
        self.0.fields().iter().any(|field| field.name == PARTITIONS)
    }

    /// Whether a write was rejected until its lock confirms the fencing token.
    pub(crate) fn needs_confirmation(&self) -> bool {
        self.0.reason() == Some(Reason::UnconfirmedFence) && !self.may_have_happened()
    }

    /// Whether a keyspace has rejected a request until a move or a freeze ends. No lease expires before that.
    pub(crate) fn is_keyspace_paused(&self) -> bool {
        matches!(self.0.reason(), Some(Reason::KeyspaceCatchingUp | Reason::KeyspaceFrozen))
    }

    /// Whether the renewal of a lease continues after this error. Renewed files can replace a rejected certificate.
    pub(crate) fn lets_renewal_continue(&self) -> bool {
        self.is_transient() || self.is_keyspace_paused() || self.code() == ErrorCode::Unauthenticated
    }

    /// An error that guarantees that nothing was written.
    pub(crate) fn new(code: ErrorCode, message: impl Into<String>) -> Self {
        Self(synod_types::Error::new(code, message))
    }

    /// An error after which the write might have been executed.
    pub(crate) fn ambiguous(code: ErrorCode, message: impl Into<String>) -> Self {
        Self(synod_types::Error::ambiguous(code, message))
    }

    /// The same error, for a write that might have been executed.
    pub(crate) fn into_ambiguous(self) -> Self {
        Self(self.0.with_ambiguity(true))
    }

    /// The same error, for an operation that has written nothing.
    pub(crate) fn into_unambiguous(self) -> Self {
        Self(self.0.with_ambiguity(false))
    }

    /// The program has closed the client.
    pub(crate) fn closed() -> Self {
        Self::new(ErrorCode::Cancelled, "the client is closed")
    }

    pub(crate) fn zero_time_limit() -> Self {
        Self::new(ErrorCode::Invalid, "time_limit is 0: use a longer time, or no limit")
    }

    /// The error of a failed unary gRPC call.
    pub(crate) fn from_status(status: &Status) -> Self {
        Self(WireError::from_status(status).into())
    }

    /// The kind of error.
    pub const fn code(&self) -> ErrorCode {
        self.0.code()
    }

    /// The message for people.
    pub fn message(&self) -> &str {
        self.0.message()
    }

    /// Whether a retry of the same operation is safe and can succeed: nothing has changed, and the cause can pass.
    ///
    /// False for a write that [might have been executed](Error::may_have_happened), because a retry could execute it twice.
    pub const fn is_retryable(&self) -> bool {
        self.is_transient() && !self.may_have_happened()
    }

    /// The same as [`Error::is_retryable`].
    pub const fn is_safe_to_retry(&self) -> bool {
        self.is_retryable()
    }

    /// Whether the cause can pass. This is enough to repeat a read, a renewal, or a write with its sequence number.
    pub(crate) const fn is_transient(&self) -> bool {
        self.0.is_retryable()
    }

    /// Whether an outage can cause this error, so that a loop without an end continues after it.
    pub(crate) fn can_pass(&self) -> bool {
        self.is_transient() || self.code() == ErrorCode::SessionNotFound
    }

    /// Whether the write might have been executed despite the error. Always false for reads.
    pub const fn may_have_happened(&self) -> bool {
        self.0.may_have_happened()
    }

    /// General advice on what to do next, for people.
    pub const fn hint(&self) -> Option<&'static str> {
        if self.may_have_happened() {
            return Some("the write might have been executed: read the state before you retry");
        }
        match self.code() {
            ErrorCode::Conflict => Some("read the current value or version, then retry"),
            ErrorCode::Compacted => Some("read the current state, then start a new watch"),
            ErrorCode::Unavailable | ErrorCode::Timeout => {
                Some("check that a majority of the group's replicas is running and reachable")
            }
            ErrorCode::ResourceExhausted => {
                Some("if the message names a limit, stay below it; after an overload, retry later")
            }
            ErrorCode::SessionNotFound => {
                Some("the session has ended: acquire its locks and enter its elections again")
            }
            _ => None,
        }
    }

    /// Turns an error with this code into a conflict. A write with a version can be executed as an insert or an update.
    pub(crate) fn conflict_if(self, code: ErrorCode) -> Self {
        if self.code() != code {
            return self;
        }
        Self(
            synod_types::Error::new(ErrorCode::Conflict, self.message())
                .with_ambiguity(self.may_have_happened()),
        )
    }

    /// The error of a release after a loss. `what` is the lock, lease or candidacy.
    pub(crate) fn lost(what: impl fmt::Display, why: impl fmt::Display) -> Self {
        Self::new(ErrorCode::NotHeld, format!("{what} was lost before its release: {why}"))
    }

    /// Prefixes the message: `context: message`.
    pub(crate) fn context(self, context: impl fmt::Display) -> Self {
        Self(self.0.context(context))
    }
}

/// The error with which a replica has answered a request.
impl From<WireError> for Error {
    fn from(mut error: WireError) -> Self {
        // An old node cannot know which version has the request.
        if error.code == ErrorCode::NotSupported.number() {
            error.message = format!("{} (this client needs {OLDEST_GROUP})", error.message);
        }
        Self(error.into())
    }
}

impl From<Error> for synod_types::Error {
    fn from(error: Error) -> Self {
        error.0
    }
}
