//! The errors of etcd. Clients compare the messages, so they are exact.

use synod_types::{Error, ErrorCode};
use tonic::{Code, Status};

/// The errors that the state machine of the keyspace reports: its messages begin with these texts.
const REPORTED: [(Code, &str); 27] = [
    (Code::InvalidArgument, "key is not provided"),
    (Code::InvalidArgument, "key not found"),
    (Code::InvalidArgument, "value is provided"),
    (Code::InvalidArgument, "lease is provided"),
    (Code::InvalidArgument, "too many operations in txn request"),
    (Code::InvalidArgument, "duplicate key given in txn request"),
    (Code::InvalidArgument, "invalid sort option"),
    (Code::OutOfRange, "mvcc: required revision has been compacted"),
    (Code::OutOfRange, "mvcc: required revision is a future revision"),
    (Code::NotFound, "requested lease not found"),
    (Code::FailedPrecondition, "lease already exists"),
    (Code::InvalidArgument, "request is too large"),
    (Code::OutOfRange, "too large lease TTL"),
    (Code::FailedPrecondition, "root user does not exist"),
    (Code::FailedPrecondition, "root user does not have root role"),
    (Code::FailedPrecondition, "user name already exists"),
    (Code::InvalidArgument, "user name is empty"),
    (Code::FailedPrecondition, "user name not found"),
    (Code::FailedPrecondition, "role name already exists"),
    (Code::FailedPrecondition, "role name not found"),
    (Code::InvalidArgument, "role name is empty"),
    (Code::InvalidArgument, "permission not given"),
    (Code::PermissionDenied, "permission denied"),
    (Code::FailedPrecondition, "role is not granted to the user"),
    (Code::FailedPrecondition, "permission is not granted to the role"),
    (Code::Unauthenticated, "invalid auth token"),
    (Code::InvalidArgument, "invalid auth management"),
];

/// An error with a text of etcd.
pub(super) fn etcd(code: Code, text: &str) -> Status {
    Status::new(code, format!("etcdserver: {text}"))
}

/// The call is not supported, and why.
pub(super) fn unsupported(why: &str) -> Status {
    Status::unimplemented(format!("not supported by Synod: {why}"))
}

/// Converts an error of the keyspace or of the partition.
pub(super) fn status(error: Error) -> Status {
    let message = error.message();
    if let Some((code, text)) = REPORTED.iter().find(|(_, text)| message.starts_with(text)) {
        return etcd(*code, text);
    }
    match error.code() {
        ErrorCode::Timeout => etcd(Code::Unavailable, "request timed out"),
        ErrorCode::NotLeader | ErrorCode::Unavailable if error.may_have_happened() => {
            etcd(Code::Unavailable, "request timed out, possibly due to previous leader failure")
        }
        ErrorCode::NotLeader | ErrorCode::Unavailable => etcd(Code::Unavailable, "leader changed"),
        ErrorCode::ResourceExhausted if message.starts_with("the partition is full") => {
            etcd(Code::ResourceExhausted, "mvcc: database space exceeded")
        }
        ErrorCode::ResourceExhausted if message.contains("overloaded") || message.contains("too many") => {
            etcd(Code::ResourceExhausted, "too many requests")
        }
        ErrorCode::ResourceExhausted => Status::resource_exhausted(message),
        ErrorCode::Forbidden => etcd(Code::PermissionDenied, "permission denied"),
        ErrorCode::Unauthenticated => etcd(Code::Unauthenticated, "invalid auth token"),
        ErrorCode::Cancelled => Status::cancelled(message),
        ErrorCode::Invalid if message.starts_with("request too large") => {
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
                Error::new(
                    ErrorCode::Compacted,
                    "mvcc: required revision has been compacted: 3, but the oldest one is 5",
                ),
                Code::OutOfRange,
                "etcdserver: mvcc: required revision has been compacted",
            ),
            (
                Error::ambiguous(ErrorCode::Unavailable, "no response from the leader"),
                Code::Unavailable,
                "etcdserver: request timed out, possibly due to previous leader failure",
            ),
            (
                Error::new(ErrorCode::ResourceExhausted, "the partition is full: its state has 9 bytes"),
                Code::ResourceExhausted,
                "etcdserver: mvcc: database space exceeded",
            ),
        ] {
            let status = status(error);
            assert_eq!((status.code(), status.message()), (code, text));
        }
    }
}
