//! The audit log: who accessed which data, and with which result. Never contains values.
//!
//! An access is logged when the replica answers it, with the index of the partition at that time. This is not the index of
//! the write itself: several accesses can have the same one. If the client disconnects before that, the write is logged
//! as unanswered, because it might still be executed.

use std::collections::BTreeMap;
use std::fmt::{self, Write as _};
use std::net::SocketAddr;

use synod_primitives::{key_of_query, keys_of, name_of};
use synod_proto::decode_request;
use synod_proto::primitive::v1::{Command, Query, Scan};
use synod_proto::session::v1::{Propose, Request, reply, request, watch};
use synod_replica::{ClientId, Tag};
use synod_storage::state::StateRead;
use synod_types::{ErrorCode, Index, PrimitiveId};

/// The target of the log messages, for filters.
const TARGET: &str = "synod::audit";

/// What the audit log contains.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum AuditLevel {
    /// Nothing.
    #[default]
    None,
    /// All writes to primitives.
    Writes,
    /// All writes and reads.
    All,
}

/// Where the requests of a client come from.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Source {
    /// The name of the user, or the names in its certificate. Empty if clients are not authenticated.
    pub(crate) user: String,
    /// The address of the client, or of the node that forwarded its call.
    pub(crate) address: Option<SocketAddr>,
}

/// An access that is not answered yet.
#[derive(Debug, PartialEq, Eq)]
struct Access {
    operation: String,
    primitive: PrimitiveId,
    /// The application and the name, if the primitive exists.
    name: Option<(String, String)>,
    key: String,
}

impl Access {
    /// The access of a request, if it has one at this level.
    fn of(level: AuditLevel, request: &Request) -> Option<Self> {
        let access = |operation, primitive, key: &str| {
            Some(Self { operation, primitive: PrimitiveId(primitive), name: None, key: key.to_owned() })
        };
        match request.body.as_ref()? {
            request::Body::Propose(Propose { command, .. }) => {
                let command = decode_request::<Command>(command.clone()).ok()?.ok()?;
                let operation = command.operation.as_ref()?;
                access(variant(operation), command.primitive, &keys_of(operation))
            }
            _ if level < AuditLevel::All => None,
            request::Body::Query(query) => {
                let query = decode_request::<Query>(query.query.clone()).ok()?.ok()?;
                let operation = query.operation.as_ref()?;
                access(variant(operation), query.primitive, key_of_query(operation))
            }
            request::Body::Scan(scan) => {
                let scan = decode_request::<Scan>(scan.scan.clone()).ok()?.ok()?;
                access(variant(scan.operation.as_ref()?), scan.primitive, "")
            }
            request::Body::Watch(watch) => {
                let key = match &watch.filter {
                    Some(watch::Filter::Key(key)) => String::from_utf8_lossy(key),
                    _ => "".into(),
                };
                access("Watch".to_owned(), watch.primitive, &key)
            }
            _ => None,
        }
    }
}

/// The name of the variant of an enum. Its `Debug` output begins with the name.
fn variant(operation: &impl fmt::Debug) -> String {
    struct Name(String);
    impl fmt::Write for Name {
        fn write_str(&mut self, text: &str) -> fmt::Result {
            let end = text.find(|c: char| !c.is_alphanumeric());
            self.0.push_str(text.get(..end.unwrap_or(text.len())).unwrap_or_default());
            // An error ends the output before the value.
            if end.is_some() { Err(fmt::Error) } else { Ok(()) }
        }
    }
    let mut name = Name(String::new());
    let _ = write!(name, "{operation:?}");
    name.0
}

/// The audit log of a replica.
#[derive(Debug, Default)]
pub(crate) struct Audit {
    level: AuditLevel,
    sources: BTreeMap<ClientId, Source>,
    unanswered: BTreeMap<(ClientId, Tag), Access>,
}

impl Audit {
    pub(crate) fn new(level: AuditLevel) -> Self {
        Self { level, ..Self::default() }
    }

    pub(crate) fn connected(&mut self, client: ClientId, source: Option<Source>) {
        self.sources.extend(source.map(|source| (client, source)));
    }

    /// Records the accesses of requests. A deletion can remove the name of its primitive, so the name is read before.
    pub(crate) fn received(
        &mut self,
        replica: &str,
        client: ClientId,
        requests: &[Request],
        store: &dyn StateRead,
    ) {
        if self.level == AuditLevel::None {
            return;
        }
        for request in requests {
            if let Some(access) = Access::of(self.level, request) {
                let name = name_of(store, access.primitive);
                // A client that reuses a tag must not hide an access.
                if let Some(hidden) = self.unanswered.insert((client, request.tag), Access { name, ..access })
                {
                    self.log(replica, client, hidden, None, "unanswered");
                }
            }
        }
    }

    /// Logs an access that is answered.
    pub(crate) fn answered(
        &mut self,
        replica: &str,
        (client, tag): (ClientId, Tag),
        index: Index,
        body: Option<&reply::Body>,
        store: &dyn StateRead,
    ) {
        let Some(access) = self.unanswered.remove(&(client, tag)) else { return };
        let result = match body {
            Some(reply::Body::Error(error)) => ErrorCode::from_number(error.code).as_str(),
            _ => "ok",
        };
        let name = access.name.clone().or_else(|| name_of(store, access.primitive));
        // Without a look at the state, there is no index.
        let index = Some(index).filter(|index| *index != Index(0));
        self.log(replica, client, Access { name, ..access }, index, result);
    }

    /// Logs the accesses of a client that is gone.
    pub(crate) fn disconnected(&mut self, replica: &str, client: ClientId) {
        let of_client = (client, Tag::MIN)..=(client, Tag::MAX);
        let unanswered: Vec<_> = self.unanswered.extract_if(of_client, |_, _| true).collect();
        for (_, access) in unanswered {
            self.log(replica, client, access, None, "unanswered");
        }
        self.sources.remove(&client);
    }

    fn log(&self, replica: &str, client: ClientId, access: Access, index: Option<Index>, result: &str) {
        let Source { user, address } = self.sources.get(&client).cloned().unwrap_or_default();
        let Access { operation, primitive, name, key } = access;
        let (application, name) =
            name.unwrap_or_else(|| (String::new(), format!("{:016x}", primitive.get())));
        let (address, index) = (address.map(tracing::field::display), index.map(Index::get));
        tracing::info!(
            target: TARGET, replica, user, address, operation, application, primitive = name, key, index, result,
            "access"
        );
    }
}

#[cfg(test)]
mod tests {
    use synod_proto::map::v1::{PutRequest, TransactRequest};
    use synod_proto::primitive::v1::command::Operation;

    use super::*;

    #[test]
    fn command_with_too_many_fields_is_not_decoded() {
        let operations = vec![Default::default(); synod_proto::REQUEST_PARTS_MAX / 2 + 1];
        let operation = Some(Operation::MapTransact(TransactRequest { primitive: None, operations }));
        let command = Command { operation, ..Command::default() }.encode_to_vec().into();
        let body = Some(request::Body::Propose(Propose { command, ..Propose::default() }));
        assert!(Access::of(AuditLevel::Writes, &Request { tag: 3, body }).is_none());
    }

    #[test]
    fn access_has_operation_and_key_but_no_value() {
        let put = PutRequest { key: "color".into(), value: "secret".into(), ..PutRequest::default() };
        let command = Command { primitive: 7, operation: Some(Operation::MapPut(put)), ..Command::default() };
        let propose = Propose { command: command.encode_to_vec().into(), ..Propose::default() };
        let request = Request { tag: 3, body: Some(request::Body::Propose(propose)) };
        let access = Access::of(AuditLevel::Writes, &request).unwrap();
        assert_eq!((access.operation.as_str(), access.key.as_str()), ("MapPut", "color"));
        assert!(!format!("{access:?}").contains("secret"));
    }
}
