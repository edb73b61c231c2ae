//! The audit log: who accessed which data, and with which result. Never contains values.
//!
//! An access is logged when the replica answers it, with the index of the partition at that time. This is not the index of
//! the write itself: several accesses can have the same one. If the client disconnects before that, the write is logged
//! as unanswered, because it might still be executed.
//!
//! Only the tag links a reply to its request. So a request is rejected if its tag is in use: otherwise, a client could choose
//! the result that is logged.

pub(crate) mod calls;

use std::collections::BTreeMap;
use std::fmt::{self, Write as _};
use std::net::{IpAddr, SocketAddr};

use synod_primitives::{key_of_query, keys_of};
use synod_proto::decode_request;
use synod_proto::keyspace::v1::Identity;
use synod_proto::keyspace::v1::change_users_request::Change;
use synod_proto::primitive::v1::command::Operation as Write;
use synod_proto::primitive::v1::query::Operation as Read;
use synod_proto::primitive::v1::scan::Operation as Listing;
use synod_proto::primitive::v1::{Command, Query, Scan};
use synod_proto::session::v1::in_chosen_session::Request as InSession;
use synod_proto::session::v1::{InChosenSession, Propose, Reply, Request, reply, request, watch};
use synod_replica::{ClientId, Tag};
use synod_types::{Error, ErrorCode, Index, PrimitiveId};

use super::accounts::Origin;
use crate::memory::outbox::Outgoing;
use crate::service::access::Name;

/// The target of the log messages, for filters.
pub(super) const TARGET: &str = "synod::audit";

/// Maximum size of the key in an entry, or of all keys of a transaction. The replica has not checked their size yet.
const KEY_BYTES_MAX: usize = 16 << 10;

/// What the audit log contains.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum AuditLevel {
    /// Nothing.
    #[default]
    None,
    /// All writes to primitives, changes by administrators, copies of all data, and denied calls.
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
    /// The name in the certificate of that node.
    pub(crate) forwarded_by: Option<Name>,
    /// Whether the etcd users in its requests were authenticated. Clients of other ports can put any name there.
    pub(crate) names_etcd_users: bool,
}

/// An access that is not answered yet.
#[derive(Debug, PartialEq, Eq)]
struct Access {
    operation: String,
    primitive: PrimitiveId,
    /// The application and the name, if the primitive exists or the request would create it.
    name: Option<(String, String)>,
    key: String,
    /// The user of etcd that the request names.
    etcd_user: Option<String>,
    /// The address of the client, if another node has forwarded the request.
    caller_address: Option<IpAddr>,
    is_write: bool,
}

impl Access {
    /// The access of a request, if it has one.
    fn of(request: &Request) -> Option<Self> {
        let is_write =
            matches!(request.body, Some(request::Body::Propose(_) | request::Body::InChosenSession(_)));
        let access = |operation, primitive, key: &str, identity: Option<&Identity>| {
            let etcd_user = identity.filter(|it| !it.user.is_empty()).map(|it| shortened(&it.user));
            let (primitive, key) = (PrimitiveId(primitive), shortened(key));
            Some(Self { operation, primitive, name: None, key, etcd_user, caller_address: None, is_write })
        };
        match request.body.as_ref()? {
            request::Body::Propose(Propose { command, .. })
            | request::Body::InChosenSession(InChosenSession {
                request: Some(InSession::Propose(Propose { command, .. })),
                ..
            }) => {
                let command = decode_request::<Command>(command.clone()).ok()?.ok()?;
                let operation = command.operation.as_ref()?;
                let created = if let Write::Create(create) = operation {
                    Some(create)
                } else {
                    command.first_use.as_ref()
                };
                let name = created.map(|it| (shortened(&it.application), shortened(&it.name)));
                let key = match operation {
                    Write::KeyspaceChangeUsers(request) => {
                        request.change.as_ref().map(of_users).unwrap_or_default().into()
                    }
                    _ => keys_of(operation),
                };
                let access = access(variant(operation), command.primitive, &key, writer(operation))?;
                Some(Self { name, ..access })
            }
            request::Body::Query(query) => {
                let query = decode_request::<Query>(query.query.clone()).ok()?.ok()?;
                let operation = query.operation.as_ref()?;
                access(variant(operation), query.primitive, key_of_query(operation), reader(operation))
            }
            request::Body::Scan(scan) => {
                let scan = decode_request::<Scan>(scan.scan.clone()).ok()?.ok()?;
                let operation = scan.operation?;
                let name = variant(&operation);
                match operation {
                    Listing::KeyspaceRange(request) => {
                        let read = Read::KeyspaceRange(request);
                        access(name, scan.primitive, key_of_query(&read), reader(&read))
                    }
                    Listing::KeyspaceTransact(request) => {
                        let write = Write::KeyspaceTransact(request);
                        access(name, scan.primitive, &keys_of(&write), writer(&write))
                    }
                    Listing::MapList(_) | Listing::SetList(_) => access(name, scan.primitive, "", None),
                }
            }
            request::Body::Watch(watch) => {
                let key = match &watch.filter {
                    Some(watch::Filter::Key(key)) => String::from_utf8_lossy(key),
                    _ => "".into(),
                };
                access("Watch".to_owned(), watch.primitive, &key, None)
            }
            _ => None,
        }
    }
}

/// A change of etcd's users, with its user and its role, and without passwords and keys.
fn of_users(change: &Change) -> String {
    let (user, role) = match change {
        Change::Enable(_) | Change::Disable(_) => (None, None),
        Change::AddUser(it) => (Some(&it.name), None),
        Change::ChangePassword(it) => (Some(&it.name), None),
        Change::DeleteUser(it) => (Some(&it.name), None),
        Change::GrantRole(it) => (Some(&it.user), Some(&it.role)),
        Change::RevokeRole(it) => (Some(&it.name), Some(&it.role)),
        Change::AddRole(it) => (None, Some(&it.name)),
        Change::DeleteRole(it) => (None, Some(&it.role)),
        Change::GrantPermission(it) => (None, Some(&it.name)),
        Change::RevokePermission(it) => (None, Some(&it.role)),
    };
    let named = |what, name: Option<&String>| {
        name.map(|name| format!(" {what} {:?}", shortened(name))).unwrap_or_default()
    };
    [variant(change), named("user", user), named("role", role)].concat()
}

/// The client of etcd for which a gateway sends a write.
fn writer(operation: &Write) -> Option<&Identity> {
    match operation {
        Write::KeyspaceTransact(request) => request.identity.as_ref(),
        Write::KeyspaceCompact(request) => request.identity.as_ref(),
        Write::KeyspaceGrantLease(request) => request.identity.as_ref(),
        Write::KeyspaceRenewLeases(request) => request.identity.as_ref(),
        Write::KeyspaceRevokeLease(request) => request.identity.as_ref(),
        Write::KeyspaceChangeUsers(request) => request.identity.as_ref(),
        _ => None,
    }
}

/// The client of etcd for which a gateway sends a read.
fn reader(operation: &Read) -> Option<&Identity> {
    match operation {
        Read::KeyspaceRange(request) => request.identity.as_ref(),
        Read::KeyspaceChanges(request) => request.identity.as_ref(),
        Read::KeyspaceGetLease(request) => request.identity.as_ref(),
        Read::KeyspaceListLeases(request) => request.identity.as_ref(),
        Read::KeyspaceCheckIdentity(request) => request.identity.as_ref(),
        Read::KeyspaceGetUser(request) => request.identity.as_ref(),
        Read::KeyspaceGetRole(request) => request.identity.as_ref(),
        Read::KeyspaceListUsers(request) => request.identity.as_ref(),
        Read::KeyspaceExport(request) => request.identity.as_ref(),
        _ => None,
    }
}

/// The key, or its beginning and its size if it is too long.
fn shortened(key: &str) -> String {
    if key.len() <= KEY_BYTES_MAX {
        return key.to_owned();
    }
    let beginning = key.get(..key.floor_char_boundary(KEY_BYTES_MAX)).unwrap_or_default();
    format!("{beginning}... ({} bytes)", key.len())
}

/// The name of the variant of an enum. Its `Debug` output begins with the name.
pub(super) fn variant(operation: &impl fmt::Debug) -> String {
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

/// A request that can still get a reply.
#[derive(Debug, PartialEq, Eq)]
enum InFlight {
    /// A request that is logged with its reply.
    Access(Access),
    /// A watch that has started. It gets another reply if it fails.
    Watch,
    /// A request that ends the watch with this tag.
    Cancel(Tag),
    /// Any other request.
    Other,
}

/// The audit log of a replica.
#[derive(Debug, Default)]
pub(crate) struct Audit {
    level: AuditLevel,
    sources: BTreeMap<ClientId, (Source, Option<Name>)>,
    in_flight: BTreeMap<(ClientId, Tag), InFlight>,
}

impl Audit {
    pub(crate) fn new(level: AuditLevel) -> Self {
        Self { level, ..Self::default() }
    }

    pub(crate) fn connected(&mut self, client: ClientId, origin: &Origin, source: Option<Source>) {
        self.sources.extend(source.map(|source| (client, (source, origin.user.clone()))));
    }

    /// Records the accesses of requests. A deletion can remove the name of its primitive, so the name is read before.
    ///
    /// Removes the requests whose tag is in use, and returns the replies to them.
    pub(crate) fn received(
        &mut self,
        replica: &str,
        (client, origin): (ClientId, &Origin),
        requests: &mut Vec<Request>,
        name_of: impl Fn(PrimitiveId) -> Option<(String, String)>,
    ) -> Option<Outgoing> {
        if self.level == AuditLevel::None {
            return None;
        }
        let mut rejected = Vec::new();
        requests.retain(|request| {
            let tag = request.tag;
            let access = Access::of(request);
            let caller_address = origin.callers.get(tag).map(|it| it.to_canonical());
            let access = access.map(|access| Access {
                name: name_of(access.primitive).or(access.name),
                caller_address,
                ..access
            });
            if self.in_flight.contains_key(&(client, tag)) {
                if let Some(access) = access {
                    self.log(replica, client, access, None, ErrorCode::Invalid.as_str());
                }
                rejected.push(tag_in_use(tag));
                return false;
            }
            let in_flight = match (access, &request.body) {
                (Some(access), _) => InFlight::Access(access),
                (None, Some(request::Body::CancelWatch(cancel))) => InFlight::Cancel(cancel.watch),
                (None, _) => InFlight::Other,
            };
            self.in_flight.insert((client, tag), in_flight);
            true
        });
        if rejected.is_empty() { None } else { Some(Outgoing::of_replies(rejected)) }
    }

    /// Logs an access that is answered.
    pub(crate) fn answered(
        &mut self,
        replica: &str,
        (client, tag): (ClientId, Tag),
        index: Index,
        body: Option<&reply::Body>,
        name_of: impl Fn(PrimitiveId) -> Option<(String, String)>,
    ) {
        let Some(request) = self.in_flight.remove(&(client, tag)) else { return };
        if matches!(body, Some(reply::Body::Watching(_))) {
            self.in_flight.insert((client, tag), InFlight::Watch);
        }
        // A watch that has not started yet is not cancelled.
        if let InFlight::Cancel(watch) = request
            && self.in_flight.get(&(client, watch)) == Some(&InFlight::Watch)
        {
            self.in_flight.remove(&(client, watch));
        }
        let InFlight::Access(access) = request else { return };
        let result = match body {
            Some(reply::Body::Error(error)) => ErrorCode::from_number(error.code).as_str(),
            _ => "ok",
        };
        let name = access.name.clone().or_else(|| name_of(access.primitive));
        // Without a look at the state, there is no index.
        let index = Some(index).filter(|index| *index != Index(0));
        self.log(replica, client, Access { name, ..access }, index, result);
    }

    /// Waits for the logged accesses to leave the process. Call it before their replies do.
    pub(crate) fn flush(&self) {
        if self.level != AuditLevel::None {
            super::log_output::flush();
        }
    }

    /// Logs the accesses of a client that is gone.
    pub(crate) fn disconnected(&mut self, replica: &str, client: ClientId) {
        let of_client = (client, Tag::MIN)..=(client, Tag::MAX);
        let unanswered: Vec<_> = self.in_flight.extract_if(of_client, |_, _| true).collect();
        for (_, request) in unanswered {
            if let InFlight::Access(access) = request {
                self.log(replica, client, access, None, "unanswered");
            }
        }
        self.sources.remove(&client);
    }

    fn log(&self, replica: &str, client: ClientId, access: Access, index: Option<Index>, result: &str) {
        let Access { operation, primitive, name, key, etcd_user, caller_address, is_write } = access;
        let is_denied =
            [ErrorCode::Forbidden, ErrorCode::Unauthenticated].iter().any(|it| it.as_str() == result);
        if !is_write && !is_denied && self.level < AuditLevel::All {
            return;
        }
        let (Source { user, address, forwarded_by, names_etcd_users }, caller) =
            self.sources.get(&client).cloned().unwrap_or_default();
        let etcd_user = etcd_user.filter(|_| names_etcd_users);
        let (application, name) =
            name.unwrap_or_else(|| (String::new(), format!("{:016x}", primitive.get())));
        let (address, index) = (address.map(tracing::field::display), index.map(Index::get));
        tracing::info!(
            target: TARGET, replica, user, etcd_user = etcd_user.as_deref(), address, operation, application,
            primitive = name, key, index, result, caller = caller.as_ref().map(Name::as_str),
            caller_address = caller_address.map(tracing::field::display),
            forwarded_by = forwarded_by.as_ref().map(Name::as_str), "access"
        );
    }
}

fn tag_in_use(tag: Tag) -> Reply {
    let message = format!("tag {tag} is already used by another request: use a new tag");
    Reply { tag, index: 0, body: Some(reply::Body::Error(Error::new(ErrorCode::Invalid, message).into())) }
}

#[cfg(test)]
mod tests {
    use prost::Message as _;
    use synod_proto::keyspace::v1 as keyspace;
    use synod_proto::map::v1::{PutRequest, TransactRequest};
    use synod_proto::primitive::v1::command::Operation;
    use synod_proto::session::v1::{CancelWatch, Query as SessionQuery, Watch, Watching};

    use super::*;

    fn put(tag: Tag, key: &str) -> Request {
        let put = PutRequest { key: key.into(), value: "secret".into(), ..PutRequest::default() };
        let command = Command { primitive: 7, operation: Some(Operation::MapPut(put)), ..Command::default() };
        let propose = Propose { command: command.encode_to_vec().into(), ..Propose::default() };
        Request { tag, body: Some(request::Body::Propose(propose)) }
    }

    /// Whether the request reaches the replica. If not, it gets a reply.
    fn admits(audit: &mut Audit, request: Request) -> bool {
        let mut requests = vec![request];
        let rejected =
            audit.received("replica", (1, &Origin::new(None, None, None)), &mut requests, |_| None);
        assert_eq!(rejected.is_some(), requests.is_empty());
        rejected.is_none()
    }

    fn answer(audit: &mut Audit, tag: Tag, body: Option<&reply::Body>) {
        audit.answered("replica", (1, tag), Index(1), body, |_| None);
    }

    #[test]
    fn bug_request_cannot_share_its_tag_with_a_write() {
        let (write, empty) = (put(5, "color"), Request { tag: 5, body: None });
        for (first, second) in [(write.clone(), empty.clone()), (empty, write)] {
            let mut audit = Audit::new(AuditLevel::Writes);
            assert!(admits(&mut audit, first));
            assert!(!admits(&mut audit, second.clone()));
            answer(&mut audit, 5, None);
            assert!(admits(&mut audit, second));
        }
    }

    #[test]
    fn tag_of_a_watch_is_in_use_until_the_watch_ends() {
        let cancel = Request { tag: 6, body: Some(request::Body::CancelWatch(CancelWatch { watch: 5 })) };
        let mut audit = Audit::new(AuditLevel::Writes);
        assert!(admits(&mut audit, Request { tag: 5, body: Some(request::Body::Watch(Watch::default())) }));
        // Too early: the watch starts afterwards.
        assert!(admits(&mut audit, cancel.clone()));
        answer(&mut audit, 6, None);
        answer(&mut audit, 5, Some(&reply::Body::Watching(Watching::default())));
        assert!(admits(&mut audit, cancel));
        assert!(!admits(&mut audit, put(5, "color")));
        answer(&mut audit, 6, None);
        assert!(admits(&mut audit, put(5, "color")));
    }

    #[test]
    fn change_of_users_names_the_user_and_the_role_but_no_secret() {
        let key = |change| {
            let request = keyspace::ChangeUsersRequest { identity: None, change: Some(change) };
            let operation = Some(Operation::KeyspaceChangeUsers(request));
            let command = Command { operation, ..Command::default() }.encode_to_vec().into();
            let body = Some(request::Body::Propose(Propose { command, ..Propose::default() }));
            Access::of(&Request { tag: 3, body }).unwrap().key
        };
        let mut grant = Change::GrantRole(Default::default());
        if let Change::GrantRole(request) = &mut grant {
            request.user = "alice".into();
            request.role = "root".into();
        }
        assert_eq!(key(grant), r#"GrantRole user "alice" role "root""#);
        assert_eq!(key(Change::Enable("secret".into())), "Enable");
    }

    #[test]
    fn command_with_too_many_fields_is_not_decoded() {
        let operations = vec![Default::default(); synod_proto::REQUEST_PARTS_MAX / 2 + 1];
        let operation = Some(Operation::MapTransact(TransactRequest { primitive: None, operations }));
        let command = Command { operation, ..Command::default() }.encode_to_vec().into();
        let body = Some(request::Body::Propose(Propose { command, ..Propose::default() }));
        assert!(Access::of(&Request { tag: 3, body }).is_none());
    }

    #[test]
    fn access_has_operation_and_key_but_no_value() {
        let access = Access::of(&put(3, "color")).unwrap();
        assert_eq!((access.operation.as_str(), access.key.as_str()), ("MapPut", "color"));
        assert!(!format!("{access:?}").contains("secret"));
    }

    #[test]
    fn access_has_the_user_of_an_etcd_client() {
        let identity = Some(Identity { user: "alice".into(), checked_index: 7 });
        let write = keyspace::TransactRequest { identity: identity.clone(), ..Default::default() };
        let command = Command { operation: Some(Write::KeyspaceTransact(write)), ..Command::default() };
        let propose = Propose { command: command.encode_to_vec().into(), ..Propose::default() };
        let read = keyspace::RangeRequest { identity, ..Default::default() };
        let query = Query { operation: Some(Read::KeyspaceRange(read)), ..Query::default() };
        let query = SessionQuery { query: query.encode_to_vec().into(), ..SessionQuery::default() };
        for body in [request::Body::Propose(propose), request::Body::Query(query)] {
            let access = Access::of(&Request { tag: 3, body: Some(body) }).unwrap();
            assert_eq!(access.etcd_user.as_deref(), Some("alice"));
        }
    }

    #[test]
    fn bug_long_key_is_truncated() {
        // The limit is in the middle of a character.
        let access = Access::of(&put(3, &"€".repeat(100_000))).unwrap();
        assert_eq!(access.key, format!("{}... (300000 bytes)", "€".repeat(KEY_BYTES_MAX / 3)));
    }
}
