//! Converts client requests to wire messages and to inputs of the models.

use prost::Message as _;
use synod_proto::primitive::v1::{Query, Scan};
use synod_proto::session::v1 as session;
use synod_proto::session::v1::{Consistency, Request, request};
use synod_replica::Tag;
use synod_types::{Index, SessionId};

use super::PARTITION;
use crate::linearizability::models::primitives::Input;
use crate::linearizability::wire;
use crate::sim::workload::{ClientRequest, retaining_streams};

impl ClientRequest {
    pub(super) fn to_wire(
        &self,
        tag: Tag,
        request_id: Option<(SessionId, u64)>,
        acknowledged: u64,
        seen: Index,
    ) -> Request {
        let body = match self {
            Self::Create(command)
            | Self::Command(command)
            | Self::WithoutSession(command)
            | Self::Deleted(command) => {
                let (session, sequence) = request_id.unwrap_or_default();
                let acknowledged = if request_id.is_some() { acknowledged } else { 0 };
                request::Body::Propose(session::Propose {
                    session_id: session.get(),
                    sequence,
                    acknowledged,
                    command: command.encode_to_vec().into(),
                })
            }
            Self::Query(query) => query_request(query, Consistency::Linearizable, seen),
            Self::Sequential(query) => query_request(query, Consistency::Sequential, seen),
            Self::Scan(scan) => scan_request(scan, Consistency::Linearizable, seen),
            Self::SequentialScan(scan) => scan_request(scan, Consistency::Sequential, seen),
        };
        Request { tag, body: Some(body) }
    }

    /// The request as an input of the models.
    pub(in crate::sim) fn input(&self, session: SessionId, sequence: u64) -> Option<Input> {
        let retains = |primitive: u64| retaining_streams().iter().any(|(_, id, _)| id.get() == primitive);
        match self {
            Self::Create(_) | Self::Deleted(_) => None,
            Self::Command(command) if retains(command.primitive) => None,
            Self::Command(command) => wire::command(session, sequence, PARTITION, command),
            Self::WithoutSession(command) => wire::command(SessionId(0), 0, PARTITION, command),
            Self::Query(query) | Self::Sequential(query) => wire::query(PARTITION, query),
            Self::Scan(scan) | Self::SequentialScan(scan) => wire::scan(PARTITION, scan),
        }
    }
}

fn query_request(query: &Query, consistency: Consistency, seen: Index) -> request::Body {
    request::Body::Query(session::Query {
        consistency: consistency as i32,
        seen_index: seen.get(),
        query: query.encode_to_vec().into(),
    })
}

fn scan_request(scan: &Scan, consistency: Consistency, seen: Index) -> request::Body {
    request::Body::Scan(session::Scan {
        consistency: consistency as i32,
        seen_index: seen.get(),
        scan: scan.encode_to_vec().into(),
    })
}
