//! Requests to a partition and their responses.

use std::sync::Arc;

use bytes::Bytes;
use synod_proto::session::v1::Consistency;
use synod_types::{Monotonic, SessionId};
use tokio::sync::oneshot;

use crate::error::Result;
use crate::ownership::session_liveness::SessionLiveness;

/// Identifies a request or a watch within one pipeline.
pub(crate) type RequestId = u64;

/// A request to a partition.
#[derive(Debug)]
pub(crate) struct Request {
    pub(crate) id: RequestId,
    pub(crate) work: Work,
    /// When the caller stops waiting. Without a deadline, the request is retried for as long as its session is alive.
    pub(crate) deadline: Option<Monotonic>,
    /// Receives the response, if a caller waits for it.
    pub(crate) answer: Option<oneshot::Sender<Result<Answer>>>,
    /// For the log of slow requests.
    pub(crate) trace_id: Option<Box<[u8; 16]>>,
}

/// A write or a read.
#[derive(Debug)]
pub(crate) enum Work {
    Write {
        /// An encoded command.
        command: Bytes,
        scope: SessionScope,
    },
    Read {
        /// An encoded query.
        query: Bytes,
        consistency: Consistency,
    },
}

/// The session that a write requires.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SessionScope {
    /// Any session. One is opened if there is none.
    Any,
    /// Only this session. The write fails when it has ended.
    Only(SessionId),
    /// The session that is open now. The write fails if there is none.
    Current,
}

/// The response to a request.
#[derive(Clone, Debug)]
pub(crate) struct Answer {
    /// The encoded response.
    pub(crate) result: Bytes,
    /// The index of the last command that the response reflects.
    pub(crate) index: u64,
    /// The session that executed a write.
    pub(crate) liveness: Option<Arc<SessionLiveness>>,
}
