//! The gRPC service. It checks requests, reads from the catalog, and forwards changes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures::StreamExt as _;
use futures::stream::BoxStream;
use synod_api::v1alpha1::manifest::{self, Object};
use synod_proto::controller::v1::controller_server::{Controller, ControllerServer};
use synod_proto::controller::v1::{
    CreateGroupRequest, CreatePrimitiveRequest, DeleteGroupRequest, DeleteGroupResponse,
    DeletePrimitiveRequest, DeletePrimitiveResponse, GetAdminCertificateRequest, GetAdminCertificateResponse,
    GetGrantRequest, GetGrantResponse, GetGroupRequest, GetPrimitiveRequest, Group, ListGroupsRequest,
    ListGroupsResponse, ListPrimitivesRequest, ListPrimitivesResponse, Primitive, WatchGroupsRequest,
    WatchGroupsResponse,
};
use synod_proto::types::v1 as wire;
use synod_types::{AccessLevel, DEFAULT_APPLICATION, DEFAULT_NAMESPACE, Error, ErrorCode, PrimitiveKind};
use tokio::sync::watch;
use tonic::{Request, Response, Status};

use super::access::{Access, Caller, Permission, Resource, Verb};
use super::catalog::{GroupKey, Groups};
use super::directory::Directory;
use super::grants;
use super::options::options_of;
use super::primitives::{PrimitiveKey, create_primitive, delete_primitive, list_primitives};

/// The controller service for the groups of a directory.
pub struct ControllerService<D> {
    directory: Arc<D>,
    access: Access,
}

impl<D: Directory> ControllerService<D> {
    /// Creates the service for a tonic server.
    pub fn server(directory: Arc<D>, access: Access) -> ControllerServer<Self> {
        ControllerServer::new(Self { directory, access }).max_decoding_message_size(manifest::FILE_BYTES_MAX)
    }

    /// Authenticates the caller and returns the message of the request.
    async fn open<T>(&self, request: Request<T>) -> Result<(Caller, T), Status> {
        let caller = self.access.identify(request.metadata()).await.map_err(status)?;
        Ok((caller, request.into_inner()))
    }

    /// Authenticates the caller, checks a permission, and returns the message of the request.
    async fn permit<T>(
        &self,
        request: Request<T>,
        permission: impl FnOnce(&T) -> Permission,
    ) -> Result<T, Status> {
        let (caller, request) = self.open(request).await?;
        caller.check(&permission(&request)).await.map_err(status)?;
        Ok(request)
    }

    /// Finds a group. The name can be empty if the namespace has only one group, apart from copies that were restored from it.
    fn resolve(&self, namespace: &str, name: &str) -> Result<(GroupKey, Arc<Group>), Error> {
        let namespace = or_default(namespace, DEFAULT_NAMESPACE);
        let groups = self.directory.groups().borrow().clone();
        let here: Vec<_> = groups.iter().filter(|((space, _), _)| *space == namespace).collect();
        // A group that has not read its backup yet serves no one.
        let is_copy = |own: &Group| {
            let is_source = |source: &str, other: &Group| {
                other.name != own.name
                    && (source.is_empty() || source.split_once('/') == Some((namespace, &other.name)))
            };
            own.origin
                .as_ref()
                .is_some_and(|origin| here.iter().any(|(_, other)| is_source(&origin.group, other)))
        };
        let originals: Vec<_> = here.iter().filter(|(_, group)| name.is_empty() && !is_copy(group)).collect();
        let found = match originals[..] {
            [one] => Some(one),
            _ => here.iter().find(|((_, candidate), _)| candidate == name),
        };
        if let Some((key, group)) = found {
            return Ok(((*key).clone(), (*group).clone()));
        }
        let names: Vec<_> = here.iter().map(|((_, name), _)| name.as_str()).collect();
        Err(match (names.is_empty(), name.is_empty()) {
            (true, _) => {
                let elsewhere = self.elsewhere(&groups);
                let message = format!("no group found in namespace \"{namespace}\"{elsewhere}");
                Error::new(ErrorCode::NotFound, message)
            }
            (false, true) => Error::new(
                ErrorCode::Invalid,
                format!(
                    "namespace \"{namespace}\" has several groups, specify one of them: {}",
                    names.join(", ")
                ),
            ),
            (false, false) => Error::new(
                ErrorCode::NotFound,
                format!(
                    "group \"{name}\" not found in namespace \"{namespace}\"; existing groups: {}",
                    names.join(", ")
                ),
            ),
        })
    }

    /// As [`Self::resolve`], for a call that signs a credential, or that uses the operator's own for the caller.
    fn resolve_for(
        &self,
        caller: &Caller,
        namespace: &str,
        name: &str,
    ) -> Result<(GroupKey, Arc<Group>), Error> {
        let (key, group) = self.resolve(namespace, name)?;
        if self.directory.is_revoked(&key, caller.name()) {
            let message = format!(
                "user \"{}\" is revoked in group \"{}\": ask an administrator to change its entry in spec.security.revoked",
                caller.name(),
                key.1
            );
            return Err(Error::new(ErrorCode::Unauthenticated, message));
        }
        Ok((key, group))
    }

    /// Lists other namespaces with groups. Empty if access control is enabled, because the caller might not be
    /// allowed to see them.
    fn elsewhere(&self, groups: &Groups) -> String {
        let others = namespaces(groups).into_iter().collect::<Vec<_>>().join(", ");
        match (self.access.is_open(), others.is_empty()) {
            (false, _) => String::new(),
            (true, true) => " or in any other namespace".to_owned(),
            (true, false) => format!("; namespaces with groups: {others}"),
        }
    }

    async fn primitives(&self, key: &GroupKey, application: &str) -> Result<Vec<Primitive>, Error> {
        list_primitives(&*self.directory, key, application).await
    }
}

/// Permission for an operation on one or all groups of a namespace.
fn with_group(verb: Verb, namespace: &str, name: &str) -> Permission {
    let namespace = or_default(namespace, DEFAULT_NAMESPACE);
    Permission::new(verb, Resource::PartitionGroups, namespace).named(name)
}

/// Permission for an operation on the primitives of a namespace.
fn with_primitives(verb: Verb, namespace: &str) -> Permission {
    Permission::new(verb, Resource::Primitives, or_default(namespace, DEFAULT_NAMESPACE))
}

fn or_default<'a>(given: &'a str, default: &'a str) -> &'a str {
    if given.is_empty() { default } else { given }
}

fn namespaces(groups: &Groups) -> BTreeSet<&str> {
    groups.keys().map(|(namespace, _)| namespace.as_str()).collect()
}

pub(super) fn status(error: Error) -> Status {
    wire::Error::from(error).into()
}

/// Parses a manifest that must contain exactly one object.
fn one_object(text: &str) -> Result<Object, Error> {
    let read = manifest::read("the manifest", text.as_bytes());
    let mut manifests = read.map_err(|error| Error::new(ErrorCode::Invalid, error.to_string()))?;
    let found = manifests.len();
    match manifests.pop() {
        Some(manifest) if found == 1 => Ok(manifest.object),
        _ => {
            let message = format!("the manifest contains {found} objects, but must contain exactly 1");
            Err(Error::new(ErrorCode::Invalid, message))
        }
    }
}

/// Parses a primitive type in any letter case, for example `map` or `Map`.
fn kind_of(text: &str) -> Result<PrimitiveKind, Error> {
    text.to_lowercase().parse()
}

fn wrong_kind(object: &Object, wanted: &str) -> Error {
    Error::new(ErrorCode::Invalid, format!("the manifest is a {}, not a {wanted}", object.kind()))
}

#[tonic::async_trait]
impl<D: Directory> Controller for ControllerService<D> {
    type WatchGroupsStream = BoxStream<'static, Result<WatchGroupsResponse, Status>>;

    async fn list_groups(
        &self,
        request: Request<ListGroupsRequest>,
    ) -> Result<Response<ListGroupsResponse>, Status> {
        let listing =
            |it: &ListGroupsRequest| Permission::new(Verb::List, Resource::PartitionGroups, &it.namespace);
        let ListGroupsRequest { namespace } = self.permit(request, listing).await?;
        let groups = self.directory.groups().borrow().clone();
        let here = groups.values().filter(|group| namespace.is_empty() || group.namespace == namespace);
        Ok(Response::new(ListGroupsResponse { groups: here.map(|group| (**group).clone()).collect() }))
    }

    async fn get_group(&self, request: Request<GetGroupRequest>) -> Result<Response<Group>, Status> {
        let reading = |it: &GetGroupRequest| with_group(Verb::Get, &it.namespace, &it.name);
        let GetGroupRequest { namespace, name } = self.permit(request, reading).await?;
        let (_, group) = self.resolve(&namespace, &name).map_err(status)?;
        Ok(Response::new((*group).clone()))
    }

    async fn watch_groups(
        &self,
        request: Request<WatchGroupsRequest>,
    ) -> Result<Response<Self::WatchGroupsStream>, Status> {
        let (caller, filter) = self.open(request).await?;
        let permission =
            Permission::new(Verb::Watch, Resource::PartitionGroups, &filter.namespace).named(&filter.name);
        caller.check(&permission).await.map_err(status)?;
        let watcher =
            Watcher { filter, groups: self.directory.groups(), sent: BTreeMap::new(), is_new: true };
        let batches = futures::stream::unfold(watcher, |mut watcher| async move {
            let changes = watcher.next().await?;
            Some((futures::stream::iter(changes.into_iter().map(Ok)), watcher))
        });
        // If the permission is revoked, the stream ends. The client gets the reason when it opens another watch.
        Ok(Response::new(batches.flatten().take_until(Box::pin(caller.until_revoked(permission))).boxed()))
    }

    async fn create_group(&self, request: Request<CreateGroupRequest>) -> Result<Response<Group>, Status> {
        let (caller, CreateGroupRequest { manifest }) = self.open(request).await?;
        let object = one_object(&manifest).map_err(status)?;
        let (namespace, name) = (object.namespace().to_owned(), object.name().to_owned());
        caller.check(&with_group(Verb::Create, &namespace, "")).await.map_err(status)?;
        let group = object.into_group().map_err(|object| status(wrong_kind(&object, "PartitionGroup")))?;
        self.directory.create_group(group).await.map_err(status)?;
        let (_, group) = self.resolve(&namespace, &name).map_err(status)?;
        Ok(Response::new((*group).clone()))
    }

    async fn delete_group(
        &self,
        request: Request<DeleteGroupRequest>,
    ) -> Result<Response<DeleteGroupResponse>, Status> {
        let deleting = |it: &DeleteGroupRequest| with_group(Verb::Delete, &it.namespace, &it.name);
        let DeleteGroupRequest { namespace, name } = self.permit(request, deleting).await?;
        if name.is_empty() {
            let message = "specify the name of the group to delete";
            return Err(status(Error::new(ErrorCode::Invalid, message)));
        }
        let ((namespace, name), _) = self.resolve(&namespace, &name).map_err(status)?;
        self.directory.delete_group(&namespace, &name).await.map_err(status)?;
        Ok(Response::new(DeleteGroupResponse {}))
    }

    async fn get_admin_certificate(
        &self,
        request: Request<GetAdminCertificateRequest>,
    ) -> Result<Response<GetAdminCertificateResponse>, Status> {
        let (caller, GetAdminCertificateRequest { namespace, name }) = self.open(request).await?;
        let administration = Permission::new(
            Verb::Update,
            Resource::GroupAdministration,
            or_default(&namespace, DEFAULT_NAMESPACE),
        );
        caller.check(&administration.named(&name)).await.map_err(status)?;
        let ((namespace, name), group) = self.resolve_for(&caller, &namespace, &name).map_err(status)?;
        if group.ca_pem.is_empty() {
            return Ok(Response::new(GetAdminCertificateResponse::default()));
        }
        if self.access.is_open() {
            let message = "the operator returns certificates of administrators only with access control: start it \
                           with --access=rbac";
            return Err(status(Error::new(ErrorCode::Forbidden, message)));
        }
        self.directory
            .admin_certificate(&namespace, &name, caller.name())
            .await
            .map(Response::new)
            .map_err(status)
    }

    async fn get_grant(
        &self,
        request: Request<GetGrantRequest>,
    ) -> Result<Response<GetGrantResponse>, Status> {
        let (caller, GetGrantRequest { namespace, name, applications }) = self.open(request).await?;
        caller.check(&with_group(Verb::Get, &namespace, &name)).await.map_err(status)?;
        let (key, group) = self.resolve_for(&caller, &namespace, &name).map_err(status)?;
        if !group.requires_grant {
            return Ok(Response::new(GetGrantResponse::default()));
        }
        if self.access.is_open() {
            let message = "the operator has no access control, so it cannot grant access to this group: start it with \
                           --access=rbac, or set spec.security.access of the group to Open";
            return Err(status(Error::new(ErrorCode::Forbidden, message)));
        }
        let issued = grants::issue(&*self.directory, &caller, &key, applications).await;
        issued.map(Response::new).map_err(status)
    }

    async fn list_primitives(
        &self,
        request: Request<ListPrimitivesRequest>,
    ) -> Result<Response<ListPrimitivesResponse>, Status> {
        let (caller, ListPrimitivesRequest { namespace, group, application }) = self.open(request).await?;
        caller.check(&with_primitives(Verb::List, &namespace)).await.map_err(status)?;
        let (key, _) = self.resolve_for(&caller, &namespace, &group).map_err(status)?;
        let primitives = self.primitives(&key, &application).await.map_err(status)?;
        Ok(Response::new(ListPrimitivesResponse { primitives }))
    }

    async fn get_primitive(
        &self,
        request: Request<GetPrimitiveRequest>,
    ) -> Result<Response<Primitive>, Status> {
        let (caller, GetPrimitiveRequest { namespace, group, application, kind, name }) =
            self.open(request).await?;
        caller.check(&with_primitives(Verb::Get, &namespace)).await.map_err(status)?;
        let kind = kind_of(&kind).map_err(status)?;
        let application = or_default(&application, DEFAULT_APPLICATION);
        let (key, _) = self.resolve_for(&caller, &namespace, &group).map_err(status)?;
        let found = self.primitives(&key, application).await.map_err(status)?;
        let fits = |primitive: &Primitive| primitive.kind == kind.as_str() && primitive.name == name;
        found.into_iter().find(fits).map(Response::new).ok_or_else(|| {
            let message = format!(
                "{kind} \"{name}\" not found in application \"{application}\" of group \"{}\"",
                key.1
            );
            status(Error::new(ErrorCode::NotFound, message))
        })
    }

    async fn create_primitive(
        &self,
        request: Request<CreatePrimitiveRequest>,
    ) -> Result<Response<Primitive>, Status> {
        let (caller, CreatePrimitiveRequest { manifest }) = self.open(request).await?;
        let object = one_object(&manifest).map_err(status)?;
        let namespace = object.namespace().to_owned();
        caller.check(&with_primitives(Verb::Create, &namespace)).await.map_err(status)?;
        let Object::Primitive(declared) = object else {
            return Err(status(wrong_kind(&object, "Primitive")));
        };
        let (key, _) = self.resolve_for(&caller, &namespace, &declared.spec.group).map_err(status)?;
        let primitive = PrimitiveKey::from(&*declared);
        let options = options_of(&declared);
        let etcd =
            grants::check_primitive(&caller, &key, &primitive, AccessLevel::Write).await.map_err(status)?;
        let created = create_primitive(&*self.directory, &key, &primitive, options.clone(), etcd);
        let partitions = created.await.map_err(status)?;
        let PrimitiveKey { application, kind, name } = primitive;
        let (namespace, group) = key;
        let kind = kind.as_str().to_owned();
        Ok(Response::new(Primitive {
            usage: None,
            namespace,
            group,
            application,
            kind,
            name,
            partitions,
            options,
        }))
    }

    async fn delete_primitive(
        &self,
        request: Request<DeletePrimitiveRequest>,
    ) -> Result<Response<DeletePrimitiveResponse>, Status> {
        let (caller, DeletePrimitiveRequest { namespace, group, application, kind, name }) =
            self.open(request).await?;
        caller.check(&with_primitives(Verb::Delete, &namespace)).await.map_err(status)?;
        let kind = kind_of(&kind).map_err(status)?;
        let application = or_default(&application, DEFAULT_APPLICATION).to_owned();
        let (key, _) = self.resolve_for(&caller, &namespace, &group).map_err(status)?;
        let primitive = PrimitiveKey { application, kind, name };
        let etcd = grants::check_primitive(&caller, &key, &primitive, AccessLevel::Administer)
            .await
            .map_err(status)?;
        delete_primitive(&*self.directory, &key, &primitive, etcd).await.map_err(status)?;
        Ok(Response::new(DeletePrimitiveResponse {}))
    }
}

/// The state of one watch.
struct Watcher {
    filter: WatchGroupsRequest,
    groups: watch::Receiver<Groups>,
    sent: BTreeMap<GroupKey, Arc<Group>>,
    is_new: bool,
}

impl Watcher {
    /// Waits for the next changes. Returns `None` when the catalog is closed.
    async fn next(&mut self) -> Option<Vec<WatchGroupsResponse>> {
        loop {
            if !std::mem::take(&mut self.is_new) {
                self.groups.changed().await.ok()?;
            }
            let groups = self.groups.borrow_and_update().clone();
            let changes = self.changes(&groups);
            if !changes.is_empty() {
                return Some(changes);
            }
        }
    }

    fn changes(&mut self, groups: &Groups) -> Vec<WatchGroupsResponse> {
        let mut changes = Vec::new();
        self.sent.retain(|key, last| {
            let exists = groups.contains_key(key);
            if !exists {
                changes.push(WatchGroupsResponse { group: Some((**last).clone()), deleted: true });
            }
            exists
        });
        let WatchGroupsRequest { namespace, name } = &self.filter;
        for (key, group) in groups.iter() {
            let fits = (namespace.is_empty() || *namespace == key.0) && (name.is_empty() || *name == key.1);
            let is_changed = self.sent.get(key).is_none_or(|last| last.revision != group.revision);
            if fits && is_changed {
                changes.push(WatchGroupsResponse { group: Some((**group).clone()), deleted: false });
                self.sent.insert(key.clone(), group.clone());
            }
        }
        changes
    }
}
