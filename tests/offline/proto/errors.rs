//! Errors and limits on the wire.

use prost::Message;
use synod_proto::types::v1 as wire;
use synod_types::{Error, ErrorCode, Limits, OutOfRange, Reason};
use tonic::{Code, Status};

/// `google.rpc.Status`.
#[derive(Message)]
struct Details {
    #[prost(int32)]
    code: i32,
    #[prost(string)]
    message: String,
    #[prost(message, repeated)]
    details: Vec<prost_types::Any>,
}

/// `google.rpc.ErrorInfo`.
#[derive(Message)]
struct ErrorInfo {
    #[prost(string)]
    reason: String,
}

#[test]
fn error_round_trips_through_status() {
    for code in ErrorCode::ALL {
        let sent = wire::Error::from(Error::ambiguous(code, "why"));
        let status = Status::from(sent.clone());
        assert_eq!(wire::Error::from_status(&status), sent);
    }
}

#[test]
fn broken_connection_is_ambiguous() {
    let error = Error::from(wire::Error::from_status(&Status::unknown("reset")));
    assert_eq!(error.code(), ErrorCode::Unavailable);
    assert!(error.may_have_happened());
}

#[test]
fn limits_round_trip_and_zero_is_default() {
    let limits = Limits { waiters: 7, ..Limits::default() };
    assert_eq!(Limits::from(&wire::Limits::from(&limits)), limits);
    assert_eq!(Limits::from(&wire::Limits::default()), Limits::default());
}

#[test]
fn reason_and_fields_round_trip_with_any_message() {
    let range = Some(OutOfRange { value: 0, min: 1, max: 2 });
    for &reason in Reason::ALL {
        let sent = Error::new(reason.code(), "why").with_reason(Some(reason)).with_field("a", range);
        let received = Error::from(wire::Error::from(sent.clone()));
        assert_eq!((received.reason(), received.fields()), (Some(reason), sent.fields()));
    }
    let newer = wire::Error { reason: 999, ..Reason::EmptyKey.error("").into() };
    assert_eq!(Error::from(newer).reason(), None);
}

#[test]
fn details_tell_a_busy_lock_from_a_timeout() {
    for (code, reason) in [(ErrorCode::Expired, "EXPIRED"), (ErrorCode::Timeout, "TIMEOUT")] {
        let status = Status::from(wire::Error::from(Error::ambiguous(code, "why")));
        let details = Details::decode(status.details()).unwrap();
        assert_eq!((details.code, &*details.message), (Code::DeadlineExceeded.into(), "why"));
        assert_eq!(ErrorInfo::decode(&*details.details[0].value).unwrap().reason, reason);
        assert!(wire::Error::decode(&*details.details[1].value).unwrap().may_have_happened);
    }
}

#[test]
fn schema_has_every_code_and_type() {
    for code in ErrorCode::ALL {
        let listed = wire::ErrorCode::try_from(code.number().cast_signed()).unwrap();
        assert_eq!(listed.as_str_name(), format!("ERROR_CODE_{code}"));
    }
    for kind in synod_types::PrimitiveKind::ALL {
        let listed = wire::Kind::try_from(kind.number().cast_signed()).unwrap();
        assert_eq!(listed.as_str_name(), format!("KIND_{}", kind.as_str().to_uppercase().replace('-', "_")));
    }
}

#[test]
fn message_gives_an_error_no_reason_and_no_field() {
    for (code, message) in [
        (ErrorCode::ResourceExhausted, "the replica is overloaded"),
        (ErrorCode::Invalid, "key not found"),
        (ErrorCode::Invalid, "ttl_ms is 0: use 1 to 2"),
    ] {
        let received = Error::from(wire::Error::from(Error::new(code, message)));
        assert_eq!(received.reason(), None, "{message}");
        assert!(received.fields().is_empty(), "{message}");
    }
}
