//! The errors of etcd. Clients compare the messages, so they are exact.

use std::fmt;
use std::sync::Arc;

use synod_types::{Error, ErrorCode, Reason};
use tonic::{Code, Status};

const LEADER_CHANGED: &str = "leader changed";

/// Why the outcome of a request is unknown. It is the source of its status, which is not sent to the client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum UnknownOutcome {
    TimedOut,
    LeaderLost,
}

impl UnknownOutcome {
    fn of(status: &Status) -> Option<Self> {
        std::error::Error::source(status)?.downcast_ref::<Self>().copied()
    }

    fn into_status(self) -> Status {
        let mut status = etcd(Code::Unavailable, &self.to_string());
        status.set_source(Arc::new(self));
        status
    }
}

impl fmt::Display for UnknownOutcome {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Self::TimedOut => "request timed out",
            Self::LeaderLost => "request timed out, possibly due to previous leader failure",
        })
    }
}

impl std::error::Error for UnknownOutcome {}

/// The error of etcd for a reason that the state machine of the keyspace reports.
fn of_keyspace(reason: Reason) -> Option<Status> {
    let code = match reason {
        Reason::EmptyKey
        | Reason::KeyNotFound
        | Reason::ValueProvided
        | Reason::LeaseProvided
        | Reason::TooManyOperations
        | Reason::DuplicateKey
        | Reason::InvalidSortOption
        | Reason::EmptyUser
        | Reason::EmptyRole
        | Reason::PermissionNotGiven
        | Reason::InvalidAuthManagement => Code::InvalidArgument,
        Reason::CompactedRevision | Reason::FutureRevision => Code::OutOfRange,
        Reason::LeaseNotFound => Code::NotFound,
        Reason::LeaseExists
        | Reason::NoRootUser
        | Reason::NoRootRole
        | Reason::UserExists
        | Reason::UserNotFound
        | Reason::RoleExists
        | Reason::RoleNotFound
        | Reason::RoleNotGranted
        | Reason::PermissionNotGranted => Code::FailedPrecondition,
        Reason::PermissionDenied => Code::PermissionDenied,
        Reason::InvalidToken => Code::Unauthenticated,
        Reason::KeyspaceAwaitingImport | Reason::KeyspaceCatchingUp | Reason::KeyspaceFrozen => {
            return reason.title().map(not_serving);
        }
        _ => return None,
    };
    Some(etcd(code, reason.title()?))
}

/// An error with a text of etcd.
pub(super) fn etcd(code: Code, text: &str) -> Status {
    Status::new(code, format!("etcdserver: {text}"))
}

/// The error of a state that etcd does not have. By its prefix, `synod import etcd` tells Synod from etcd.
fn not_serving(text: &str) -> Status {
    Status::unavailable(format!("synod: {text}"))
}

/// The error of a request before the import.
pub(super) fn awaiting_import() -> Error {
    Reason::KeyspaceAwaitingImport.error("")
}

/// The error of a call that the shutdown of the node ends.
pub(super) fn draining() -> Status {
    etcd(Code::Unavailable, LEADER_CHANGED)
}

/// Whether the leader has failed before it responded to a write.
pub(super) fn has_lost_leader(status: &Status) -> bool {
    UnknownOutcome::of(status) == Some(UnknownOutcome::LeaderLost)
}

/// Whether a write with this error might have been executed.
pub(super) fn may_have_happened(status: &Status) -> bool {
    UnknownOutcome::of(status).is_some()
}

/// The call is not supported, and why.
pub(super) fn unsupported(why: &str) -> Status {
    Status::unimplemented(format!("not supported by Synod: {why}"))
}

/// Converts an error of the keyspace or of the partition.
pub(super) fn status(error: Error) -> Status {
    let (message, reason) = (error.message(), error.reason());
    if let Some(status) = reason.and_then(of_keyspace) {
        return status;
    }
    match error.code() {
        ErrorCode::Timeout => UnknownOutcome::TimedOut.into_status(),
        ErrorCode::Unavailable if reason == Some(Reason::WriteInProgress) => {
            UnknownOutcome::TimedOut.into_status()
        }
        ErrorCode::NotLeader | ErrorCode::Unavailable if error.may_have_happened() => {
            UnknownOutcome::LeaderLost.into_status()
        }
        // A node that has lost its disk gets its partitions back one by one.
        ErrorCode::NotLeader | ErrorCode::Unavailable | ErrorCode::WrongPartition => {
            etcd(Code::Unavailable, LEADER_CHANGED)
        }
        ErrorCode::ResourceExhausted
            if matches!(
                reason,
                Some(Reason::PartitionFull | Reason::VolumeFull | Reason::ApplicationFull)
            ) =>
        {
            etcd(Code::ResourceExhausted, "mvcc: database space exceeded")
        }
        ErrorCode::ResourceExhausted if reason == Some(Reason::TooManyRequests) => {
            etcd(Code::ResourceExhausted, "too many requests")
        }
        ErrorCode::ResourceExhausted => Status::resource_exhausted(message),
        ErrorCode::Forbidden => etcd(Code::PermissionDenied, "permission denied"),
        ErrorCode::Unauthenticated => etcd(Code::Unauthenticated, "invalid auth token"),
        ErrorCode::Cancelled => Status::cancelled(message),
        ErrorCode::Invalid if reason == Some(Reason::RequestTooLarge) => {
            etcd(Code::InvalidArgument, "request is too large")
        }
        ErrorCode::Invalid => Status::invalid_argument(message),
        ErrorCode::Corrupt => etcd(Code::DataLoss, "corrupt cluster"),
        _ => Status::unknown(message),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_outcome_follows_from_the_error_and_not_from_the_text() {
        for (error, is_unknown, is_leader_lost) in [
            (Error::ambiguous(ErrorCode::Timeout, "late"), true, false),
            (Reason::WriteInProgress.error("wait"), true, false),
            (Error::ambiguous(ErrorCode::NotLeader, "no response"), true, true),
            (Error::new(ErrorCode::NotLeader, "no leader"), false, false),
        ] {
            let converted = status(error);
            assert_eq!(may_have_happened(&converted), is_unknown, "{converted}");
            assert_eq!(has_lost_leader(&converted), is_leader_lost, "{converted}");
            let same_text = Status::new(converted.code(), converted.message());
            assert!(!may_have_happened(&same_text), "{same_text}");
            assert!(!has_lost_leader(&same_text), "{same_text}");
        }
    }

    #[test]
    fn errors_have_the_exact_text_of_etcd() {
        for (error, code, text) in [
            (
                Reason::CompactedRevision.error("3, but the oldest one is 5"),
                Code::OutOfRange,
                "etcdserver: mvcc: required revision has been compacted",
            ),
            (
                Error::ambiguous(ErrorCode::Unavailable, "no response from the leader"),
                Code::Unavailable,
                "etcdserver: request timed out, possibly due to previous leader failure",
            ),
            (
                Reason::PartitionFull.error("its state has 9 bytes"),
                Code::ResourceExhausted,
                "etcdserver: mvcc: database space exceeded",
            ),
            (Reason::TooManyRequests.error("wait"), Code::ResourceExhausted, "etcdserver: too many requests"),
            (Reason::RequestTooLarge.error(""), Code::InvalidArgument, "etcdserver: request is too large"),
            (Error::new(ErrorCode::Invalid, "key not found"), Code::InvalidArgument, "key not found"),
        ] {
            let status = status(error);
            assert_eq!((status.code(), status.message()), (code, text));
        }
    }
}
