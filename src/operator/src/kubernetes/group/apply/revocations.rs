//! Updates the [ledger](crate::kubernetes::client::ledger) of the clients of a group, and gives its nodes the list of revoked callers.

use std::collections::BTreeSet;

use futures::StreamExt as _;
use k8s_openapi::api::core::v1::Secret;
use k8s_openapi::jiff::Timestamp;
use kube::runtime::reflector::ObjectRef;
use kube::{Api, Client, Resource as _, ResourceExt as _};
use synod_api::conditions::reasons;
use synod_api::names;
use synod_api::v1alpha1::{AccessType, GroupClient, TlsType};
use synod_controller::membership::AdminChannel;
use synod_controller::message::join_names;
use synod_controller::revocations::{self, Credential, Wanted};
use synod_proto::access::v1::{CallerKind, Revocation, RevocationList};

use crate::kubernetes::apply::ApplyError;
use crate::kubernetes::client::ledger::{Declared, Facts, Ledger};
use crate::kubernetes::create_or_replace::create_or_replace;
use crate::kubernetes::find::Find as _;
use crate::kubernetes::group::state::GroupState;
use crate::kubernetes::group::{Context, belongs_to};
use crate::kubernetes::{client, policy};

/// Maximum number of concurrent requests per group.
const CONCURRENT_REQUESTS: usize = 64;

/// What a node with a pod has reported about its list.
pub(crate) enum Reported {
    NoResponse,
    List(Box<AdminChannel>, RevocationList),
}

/// The revocations of a group.
#[derive(Default)]
pub(crate) struct Revocations {
    /// With the names of the pods.
    pub(crate) reported: Vec<(String, Reported)>,
    /// The reason and the message of the condition. `None` while no caller is revoked.
    pub(crate) outcome: Option<(&'static str, String)>,
    /// For `status.revokedUsers`.
    pub(crate) users: Vec<String>,
}

impl Revocations {
    fn lists(&self) -> impl Iterator<Item = &RevocationList> {
        self.reported.iter().filter_map(|(_, reported)| match reported {
            Reported::List(_, list) => Some(list),
            Reported::NoResponse => None,
        })
    }

    /// Sends a list to the nodes that have another one. Returns the reason and the message if some lack it.
    async fn send(&self, wanted: &Wanted) -> Option<(&'static str, String)> {
        let requests: Vec<_> =
            self.reported.iter().map(|(pod, reported)| send(pod, reported, wanted)).collect();
        let outcomes: Vec<_> = futures::stream::iter(requests).buffered(CONCURRENT_REQUESTS).collect().await;
        let lacking: Vec<_> = outcomes.into_iter().flatten().collect();
        let (pod, reason, cause) = lacking.first()?;
        let pods = join_names(&Vec::from_iter(lacking.iter().map(|(pod, ..)| *pod)));
        Some((*reason, format!("revoked callers might still have access to {pods}: {pod} {cause}")))
    }
}

/// Returns the pod, the reason and the cause if a node might lack the list.
async fn send<'a>(
    pod: &'a str,
    reported: &Reported,
    wanted: &Wanted,
) -> Option<(&'a str, &'static str, String)> {
    let (reason, cause) = match reported {
        Reported::List(_, own) if wanted.is_on_node(own) => return None,
        Reported::List(channel, _) => {
            let error = revocations::send(channel, &wanted.list).await.err()?;
            (reasons::CANNOT_WRITE, format!("has not accepted the list: {}", error.message()))
        }
        _ if wanted.list.entries.is_empty() => return None,
        Reported::NoResponse => {
            (reasons::MEMBERS_MISSING, "does not respond; see the condition Degraded".to_owned())
        }
    };
    Some((pod, reason, cause))
}

impl GroupState<'_> {
    /// Like the renewal of certificates, this also happens while a group is paused or invalid. Revocations reach the nodes even if
    /// the ledger cannot be written.
    pub(crate) async fn revoke(&mut self, context: &Context) -> Result<(), ApplyError> {
        let security = &self.group.spec.security;
        let mut declared = revocations::declared(&security.revoked);
        if security.tls.tls_type == TlsType::PlainText {
            let message = "spec.security.revoked has no effect, because replicas without TLS cannot authenticate callers";
            self.revocations.outcome =
                (!declared.entries.is_empty()).then(|| (reasons::PLAIN_TEXT, message.to_owned()));
            return Ok(());
        }
        let now = Timestamp::now();
        let (ledger, written) = self.update_ledger(context, &declared.entries, now.as_second()).await;
        declared.entries.extend(ledger.revocations());
        let now_ms = now.as_millisecond().cast_unsigned();
        let wanted = Wanted::new(declared, self.revocations.lists(), now_ms);
        self.revocations.users = self.revoked_users(&wanted.list, now_ms);
        let lacking = self.revocations.send(&wanted).await;
        let not_lifted =
            wanted.problem("spec.security.revoked").map(|message| (reasons::NOT_LIFTED, message));
        self.revocations.outcome = lacking.or(not_lifted).or_else(|| match (wanted.list.entries.len(), security.access) {
            (0, _) => None,
            (_, AccessType::Open) => {
                let message =
                    "revoked callers can connect without credentials, because spec.security.access is Open";
                Some((reasons::OPEN_ACCESS, message.to_owned()))
            }
            (count, AccessType::Rbac) => Some((
                reasons::RECONCILED,
                format!("every running replica has the list; revoked callers: {count}"),
            )),
        });
        written
    }

    /// The users whose new credentials the nodes would reject.
    fn revoked_users(&self, list: &RevocationList, now_ms: u64) -> Vec<String> {
        let rejects_new = |entry: &&Revocation| {
            Credential { kind: CallerKind::User, name: &entry.name, issued_ms: now_ms }.is_revoked_by(entry)
        };
        let mut users = BTreeSet::from_iter(list.entries.iter().filter(rejects_new).map(|entry| &entry.name));
        // While no node reports its list, only the status knows the entries that the spec has lost.
        if self.revocations.lists().next().is_none() {
            let declared = &self.group.spec.security.revoked;
            let known = self.group.status.iter().flat_map(|status| &status.revoked_users);
            users
                .extend(known.filter(|user| declared.iter().all(|entry| entry.user.as_ref() != Some(*user))));
        }
        users.into_iter().cloned().collect()
    }

    /// Returns the next version of the ledger, and whether it could be stored. After a conflict, the watch of the Secret queues the
    /// group again.
    async fn update_ledger(
        &self,
        context: &Context,
        of_spec: &[Revocation],
        now: i64,
    ) -> (Ledger, Result<(), ApplyError>) {
        let Self { scope, .. } = self;
        let name = ObjectRef::new(&names::ca_secret(&scope.name)).within(&scope.namespace);
        let secret = context.cache.secrets.get(&name).filter(|secret| belongs_to(&**secret, &scope.uid));
        let ledger = secret.as_deref().map(Ledger::read).unwrap_or_default();
        let declared = client::declared(&context.cache, self.group);
        let deleted = deleted(&context.client, &scope.namespace, &ledger, &declared).await;
        let needs_policy = secret.is_some() && declared.iter().any(|client| ledger.is_exceeded_by(client));
        let has_policy = needs_policy && policy::check::<GroupClient>(&context.client).await.is_ok();
        let latest = self.revocations.lists().max_by_key(|list| list.version);
        let of_nodes = latest.map_or(&[][..], |list| &list.entries);
        let next = ledger.next(&Facts {
            declared: &declared,
            deleted: &deleted,
            has_policy,
            of_spec,
            of_nodes,
            now,
        });
        let Some(secret) = secret.filter(|_| next != ledger) else { return (next, Ok(())) };
        let written = async {
            let mut secret = Secret::clone(&secret);
            next.write(&mut secret)?;
            let api = Api::namespaced(context.client.clone(), &scope.namespace);
            create_or_replace(&api, names::PARTITION_GROUP_FIELD_MANAGER, &secret).await.map(drop)
        };
        let written = written.await;
        (next, written)
    }
}

/// The UIDs of the deleted clients in a ledger. The cache can also lack a client because it is stale, because the operator has no
/// permission, or because the object cannot be decoded. So this asks the API server.
async fn deleted(
    client: &Client,
    namespace: &str,
    ledger: &Ledger,
    declared: &[Declared],
) -> BTreeSet<String> {
    let api = Api::<GroupClient>::namespaced(client.clone(), namespace);
    let known: BTreeSet<_> = declared.iter().map(|client| &client.uid).collect();
    let mut deleted = BTreeSet::new();
    for (name, entry) in ledger.clients.iter().filter(|(_, entry)| !known.contains(&entry.uid)) {
        match api.find_metadata(name).await {
            Ok(Some(it))
                if it.uid().as_ref() == Some(&entry.uid) && it.metadata.deletion_timestamp.is_none() =>
            {
                continue;
            }
            Ok(_) => {}
            // Kubernetes deletes all clients with their CRD, and its 404 then looks like that of a proxy.
            Err(kube::Error::Api(status)) if status.code == 404 && is_crd_removed(client).await => {}
            Err(error) => {
                tracing::warn!(client = name, %error, "cannot check whether a client was deleted, will retry");
                break;
            }
        }
        deleted.insert(entry.uid.clone());
    }
    deleted
}

/// Whether the API server lists Synod's resources without the clients.
async fn is_crd_removed(client: &Client) -> bool {
    let served = client.list_api_group_resources(synod_api::API_VERSION).await;
    served.is_ok_and(|served| served.resources.iter().all(|it| it.name != GroupClient::plural(&())))
}
