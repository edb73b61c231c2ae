//! The causes of errors that code must distinguish within one [`ErrorCode`].

use crate::{Error, ErrorCode};

macro_rules! reasons {
    ($($name:ident = $number:literal, $code:ident, $title:expr;)*) => {
        /// The cause of an error. The numbers are on the wire: they never change.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Reason {
            $(#[doc = concat!("A cause of `", stringify!($code), "`.")] $name = $number,)*
        }

        impl Reason {
            /// Every reason.
            pub const ALL: &[Self] = &[$(Self::$name,)*];

            /// The code of its errors.
            pub const fn code(self) -> ErrorCode {
                match self {
                    $(Self::$name => ErrorCode::$code,)*
                }
            }

            /// The start of its messages, if all have the same.
            pub const fn title(self) -> Option<&'static str> {
                match self {
                    $(Self::$name => $title,)*
                }
            }
        }
    };
}

reasons! {
    PartitionFull = 1, ResourceExhausted, Some("the partition is full");
    TooManyRequests = 2, ResourceExhausted, None;
    RequestTooLarge = 3, Invalid, Some("request too large");
    OutdatedFence = 4, NotHeld, None;
    // Errors of a keyspace. Their titles are the exact texts of etcd, which its clients compare.
    EmptyKey = 5, Invalid, Some("key is not provided");
    KeyNotFound = 6, Invalid, Some("key not found");
    ValueProvided = 7, Invalid, Some("value is provided");
    LeaseProvided = 8, Invalid, Some("lease is provided");
    TooManyOperations = 9, Invalid, Some("too many operations in txn request");
    DuplicateKey = 10, Invalid, Some("duplicate key given in txn request");
    InvalidSortOption = 11, Invalid, Some("invalid sort option");
    CompactedRevision = 12, Compacted, Some("mvcc: required revision has been compacted");
    FutureRevision = 13, Invalid, Some("mvcc: required revision is a future revision");
    LeaseNotFound = 14, NotFound, Some("requested lease not found");
    LeaseExists = 15, AlreadyExists, Some("lease already exists");
    NoRootUser = 16, Conflict, Some("root user does not exist");
    NoRootRole = 17, Conflict, Some("root user does not have root role");
    UserExists = 18, AlreadyExists, Some("user name already exists");
    EmptyUser = 19, Invalid, Some("user name is empty");
    UserNotFound = 20, NotFound, Some("user name not found");
    RoleExists = 21, AlreadyExists, Some("role name already exists");
    RoleNotFound = 22, NotFound, Some("role name not found");
    EmptyRole = 23, Invalid, Some("role name is empty");
    PermissionNotGiven = 24, Invalid, Some("permission not given");
    PermissionDenied = 25, Forbidden, Some("permission denied");
    RoleNotGranted = 26, Conflict, Some("role is not granted to the user");
    PermissionNotGranted = 27, Conflict, Some("permission is not granted to the role");
    InvalidToken = 28, Unauthenticated, Some("invalid auth token");
    InvalidAuthManagement = 29, Invalid, Some("invalid auth management");

    WriteInProgress = 30, Unavailable, None;
    DataLost = 31, Corrupt, None;
    VolumeFull = 32, ResourceExhausted, None;
    UnconfirmedFence = 33, NotHeld, None;
    KeyspaceCatchingUp = 34, Conflict, Some("the keyspace is catching up with etcd");
    KeyspaceFrozen = 35, Conflict, Some("the keyspace is frozen");
    // Only the gateway for etcd reports it, so it is never the result of a logged command.
    KeyspaceAwaitingImport = 36, Conflict, Some("the keyspace is awaiting an import");
    // Only a client reports it, for a hibernated group.
    NoNodes = 37, Unavailable, None;
    ApplicationFull = 60, ResourceExhausted, None;
}

impl Reason {
    /// The number on the wire.
    pub const fn number(self) -> u32 {
        self as u32
    }

    /// The reason with this number, if this version knows it.
    pub fn from_number(number: u32) -> Option<Self> {
        Self::ALL.iter().copied().find(|reason| reason.number() == number)
    }

    /// An error with this reason and the message `title: detail`. Either part can be missing. Nothing was written.
    pub fn error(self, detail: impl Into<String>) -> Error {
        let detail = detail.into();
        let message = match self.title() {
            Some(title) if detail.is_empty() => title.to_owned(),
            Some(title) => format!("{title}: {detail}"),
            None => detail,
        };
        Error::new(self.code(), message).with_reason(Some(self))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn message_has_title_and_detail() {
        assert_eq!(Reason::EmptyUser.error("").message(), "user name is empty");
        assert_eq!(Reason::EmptyUser.error("authenticate").message(), "user name is empty: authenticate");
        assert_eq!(Reason::TooManyRequests.error("try again").message(), "try again");
    }
}
