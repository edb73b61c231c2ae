//! Conversions between protobuf messages and the types of `synod-types`.

use synod_types::{Error, ErrorCode, Limits, OutOfRange, Reason};

use crate::stream::v1::Retention;
use crate::types::v1 as wire;

/// The name of the binary trailer with the encoded [`wire::Error`] of a failed unary call.
pub const ERROR_METADATA: &str = "synod-error-bin";

/// Shows the retention of a stream as text.
pub(crate) fn retention<S: serde::Serializer>(retention: &i32, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(match Retention::try_from(*retention) {
        Ok(Retention::Limits) => "Limits",
        Ok(Retention::Interest) => "Interest",
        Ok(Retention::WorkQueue) => "WorkQueue",
        Err(_) => "Unknown",
    })
}

impl From<Error> for wire::Error {
    fn from(error: Error) -> Self {
        let fields = error.fields().iter().map(|field| wire::InvalidField {
            name: field.name.clone(),
            range: field.range.map(|OutOfRange { value, min, max }| wire::OutOfRange { value, min, max }),
        });
        Self {
            code: error.code().number(),
            message: error.message().to_owned(),
            may_have_happened: error.may_have_happened(),
            leader: None,
            is_final: false,
            min_session_time_ms: 0,
            reason: error.reason().map_or(0, Reason::number),
            fields: fields.collect(),
        }
    }
}

impl From<wire::Error> for Error {
    fn from(error: wire::Error) -> Self {
        let code = ErrorCode::from_number(error.code);
        let plain = Self::new(code, error.message).with_ambiguity(error.may_have_happened);
        error.fields.into_iter().fold(plain.with_reason(Reason::from_number(error.reason)), |error, field| {
            let range =
                field.range.map(|wire::OutOfRange { value, min, max }| OutOfRange { value, min, max });
            error.with_field(field.name, range)
        })
    }
}

impl From<&Limits> for wire::Limits {
    fn from(limits: &Limits) -> Self {
        let Limits {
            request_bytes,
            key_bytes,
            value_bytes,
            transaction_operations,
            sessions,
            session_result_bytes,
            waiters,
            history_changes,
            history_bytes,
            state_bytes,
            object_bytes,
        } = *limits;
        Self {
            request_bytes,
            key_bytes,
            value_bytes,
            transaction_operations,
            sessions,
            session_result_bytes,
            waiters,
            history_changes,
            history_bytes,
            state_bytes,
            object_bytes,
            message_bytes: 0,
            application_bytes: 0,
        }
    }
}

impl From<&wire::Limits> for Limits {
    fn from(limits: &wire::Limits) -> Self {
        let default = Self::default();
        let or = |given, otherwise| if given == 0 { otherwise } else { given };
        Self {
            request_bytes: or(limits.request_bytes, default.request_bytes),
            key_bytes: or(limits.key_bytes, default.key_bytes),
            value_bytes: or(limits.value_bytes, default.value_bytes),
            transaction_operations: or(limits.transaction_operations, default.transaction_operations),
            sessions: or(limits.sessions, default.sessions),
            session_result_bytes: or(limits.session_result_bytes, default.session_result_bytes),
            waiters: or(limits.waiters, default.waiters),
            history_changes: or(limits.history_changes, default.history_changes),
            history_bytes: or(limits.history_bytes, default.history_bytes),
            state_bytes: or(limits.state_bytes, default.state_bytes),
            object_bytes: or(limits.object_bytes, default.object_bytes),
        }
    }
}

/// Conversions between errors and gRPC statuses, for unary calls.
#[cfg(feature = "grpc")]
mod status {
    use bytes::Bytes;
    use prost::Message as _;
    use tonic::metadata::MetadataValue;
    use tonic::{Code, Status};

    use super::{ERROR_METADATA, Error, ErrorCode, wire};

    /// The gRPC code for an error code, for callers that do not decode the trailer.
    fn grpc_code(code: ErrorCode) -> Code {
        match code {
            ErrorCode::Invalid => Code::InvalidArgument,
            ErrorCode::NotFound | ErrorCode::UnknownPrimitive => Code::NotFound,
            ErrorCode::AlreadyExists => Code::AlreadyExists,
            ErrorCode::Conflict | ErrorCode::NotHeld | ErrorCode::Locked => Code::Aborted,
            ErrorCode::Forbidden => Code::PermissionDenied,
            ErrorCode::Expired | ErrorCode::Timeout => Code::DeadlineExceeded,
            ErrorCode::WrongPartition => Code::FailedPrecondition,
            ErrorCode::NotLeader | ErrorCode::Unavailable => Code::Unavailable,
            ErrorCode::ResourceExhausted => Code::ResourceExhausted,
            ErrorCode::Compacted => Code::OutOfRange,
            ErrorCode::SessionNotFound | ErrorCode::StaleSequence | ErrorCode::Corrupt => Code::DataLoss,
            ErrorCode::Unauthenticated => Code::Unauthenticated,
            ErrorCode::NotSupported => Code::Unimplemented,
            ErrorCode::Cancelled => Code::Cancelled,
            _ => Code::Internal,
        }
    }

    /// The error for a status without the trailer, which comes from a proxy or from the transport.
    fn from_transport(status: &Status) -> Error {
        let mut message = status.message().to_owned();
        let mut source = std::error::Error::source(status);
        while let Some(cause) = source {
            // The message is only "transport error": the sources have the cause.
            let text = cause.to_string();
            if !message.contains(&text) {
                message = format!("{message}: {text}");
            }
            source = cause.source();
        }
        match status.code() {
            Code::InvalidArgument => Error::new(ErrorCode::Invalid, message),
            Code::NotFound => Error::new(ErrorCode::NotFound, message),
            Code::PermissionDenied => Error::new(ErrorCode::Forbidden, message),
            Code::Unauthenticated => Error::new(ErrorCode::Unauthenticated, message),
            Code::Unimplemented => Error::new(ErrorCode::NotSupported, message),
            Code::ResourceExhausted => Error::new(ErrorCode::ResourceExhausted, message),
            Code::DeadlineExceeded => Error::ambiguous(ErrorCode::Timeout, message),
            _ => Error::ambiguous(ErrorCode::Unavailable, message),
        }
    }

    impl From<wire::Error> for Status {
        fn from(error: wire::Error) -> Self {
            let code = grpc_code(ErrorCode::from_number(error.code));
            let details = crate::status_details::of(code, &error);
            let mut status = Self::with_details(code, error.message.clone(), details.into());
            let encoded = MetadataValue::from_bytes(&error.encode_to_vec());
            status.metadata_mut().insert_bin(ERROR_METADATA, encoded);
            status
        }
    }

    impl wire::Error {
        /// The error of a failed call: from the trailer, or derived from the status if the trailer is missing.
        pub fn from_status(status: &Status) -> Self {
            let trailer = status.metadata().get_bin(ERROR_METADATA).and_then(|value| value.to_bytes().ok());
            trailer
                .and_then(|bytes: Bytes| Self::decode(bytes).ok())
                .unwrap_or_else(|| from_transport(status).into())
        }
    }
}
