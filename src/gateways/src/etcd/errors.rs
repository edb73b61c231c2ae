//! The errors of etcd. Clients compare the messages, so they are exact.

use synod_types::{Error, ErrorCode, Reason};
use tonic::{Code, Status};

const TIMED_OUT: &str = "request timed out";
const LEADER_LOST: &str = "request timed out, possibly due to previous leader failure";
const LEADER_CHANGED: &str = "leader changed";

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
    status.message().strip_prefix("etcdserver: ") == Some(LEADER_LOST)
}

/// Whether a write with this error might have been executed.
pub(super) fn may_have_happened(status: &Status) -> bool {
    matches!(status.message().strip_prefix("etcdserver: "), Some(TIMED_OUT | LEADER_LOST))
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
        ErrorCode::Timeout => etcd(Code::Unavailable, TIMED_OUT),
        ErrorCode::Unavailable if reason == Some(Reason::WriteInProgress) => {
            etcd(Code::Unavailable, TIMED_OUT)
        }
        ErrorCode::NotLeader | ErrorCode::Unavailable if error.may_have_happened() => {
            etcd(Code::Unavailable, LEADER_LOST)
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
