//! The standard details of a gRPC status, which the gRPC libraries of all languages can read.

use prost::{Message, Name as _};
use synod_types::ErrorCode;
use tonic::Code;

use crate::types::v1::Error;

/// `google.rpc.Status`.
#[derive(Message)]
struct Details {
    #[prost(int32, tag = "1")]
    code: i32,
    #[prost(string, tag = "2")]
    message: String,
    #[prost(message, repeated, tag = "3")]
    details: Vec<Any>,
}

/// `google.protobuf.Any`.
#[derive(Message)]
struct Any {
    #[prost(string, tag = "1")]
    type_url: String,
    #[prost(bytes, tag = "2")]
    value: Vec<u8>,
}

/// `google.rpc.ErrorInfo`.
#[derive(Message)]
struct ErrorInfo {
    #[prost(string, tag = "1")]
    reason: String,
    #[prost(string, tag = "2")]
    domain: String,
}

/// The encoded details of an error. The status has its message, so the copy of the error in them has none.
pub(crate) fn of(code: Code, error: &Error) -> Vec<u8> {
    let any = |name: &str, value| Any { type_url: format!("type.googleapis.com/{name}"), value };
    let reason = ErrorCode::from_number(error.code).as_str().to_owned();
    let info = ErrorInfo { reason, domain: "synod.dev".to_owned() };
    let details = vec![
        any("google.rpc.ErrorInfo", info.encode_to_vec()),
        any(&Error::full_name(), Error { message: String::new(), ..error.clone() }.encode_to_vec()),
    ];
    Details { code: code.into(), message: error.message.clone(), details }.encode_to_vec()
}
