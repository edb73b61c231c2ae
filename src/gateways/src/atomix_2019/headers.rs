//! The header of each request, and the errors of the node's own services.

use synod_proto::atomix_2019::headers::RequestHeader;
use synod_proto::atomix_2019::{counter, election, lock, map, set, value};
use synod_proto::types::v1::Error as WireError;
use synod_types::{ErrorCode, PrimitiveKind};
use tonic::Status;

/// A request with a header.
pub(super) trait Headed {
    /// The type of the primitive. `None` if the gateway has chosen the name.
    const KIND: Option<PrimitiveKind>;

    /// Removes the header.
    fn take_header(&mut self) -> Option<RequestHeader>;
}

macro_rules! headed {
    ($($package:ident as $Kind:ident: $($Request:ident),+;)+) => {$($(
        impl Headed for $package::$Request {
            const KIND: Option<PrimitiveKind> = Some(PrimitiveKind::$Kind);

            fn take_header(&mut self) -> Option<RequestHeader> {
                self.header.take()
            }
        }
    )+)+};
}

headed! {
    counter as Counter: CreateRequest, CloseRequest, SetRequest, GetRequest, IncrementRequest, DecrementRequest, CheckAndSetRequest;
    election as Election: CreateRequest, KeepAliveRequest, CloseRequest, EnterRequest, WithdrawRequest, AnointRequest, PromoteRequest,
        EvictRequest, GetLeadershipRequest, EventRequest;
    lock as Lock: CreateRequest, KeepAliveRequest, CloseRequest, LockRequest, UnlockRequest, IsLockedRequest;
    map as Map: CreateRequest, KeepAliveRequest, CloseRequest, SizeRequest, ExistsRequest, PutRequest, ReplaceRequest, GetRequest,
        RemoveRequest, ClearRequest, EventRequest, EntriesRequest;
    set as Set: CreateRequest, KeepAliveRequest, CloseRequest, SizeRequest, ContainsRequest, AddRequest, RemoveRequest, ClearRequest,
        EventRequest, IterateRequest;
    value as Value: CreateRequest, KeepAliveRequest, CloseRequest, SetRequest, GetRequest, CheckAndSetRequest, EventRequest;
}

/// The code of an error.
pub(super) fn code(status: &Status) -> ErrorCode {
    ErrorCode::from_number(WireError::from_status(status).code)
}

/// Turns errors with these codes into `None`.
pub(super) fn unless<T>(result: Result<T, Status>, codes: &[ErrorCode]) -> Result<Option<T>, Status> {
    match result {
        Err(status) if codes.contains(&code(&status)) => Ok(None),
        result => result.map(Some),
    }
}

/// A version for a client, which stores it with a sign.
pub(super) fn signed(version: u64) -> i64 {
    i64::try_from(version).unwrap_or(i64::MAX)
}
