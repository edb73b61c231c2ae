//! Permissions, and the error message if one is missing.

use synod_types::Rule;

/// An operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Verb {
    /// Read one object.
    Get,
    /// Read all objects.
    List,
    /// Watch changes.
    Watch,
    /// Create an object.
    Create,
    /// Change an object.
    Update,
    /// Delete an object.
    Delete,
}

/// A type of object.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Resource {
    /// Groups.
    PartitionGroups,
    /// Primitives.
    Primitives,
    /// The administration of the members of groups.
    GroupAdministration,
    /// The data of groups. The name is that of a group, or `GROUP/APPLICATION`.
    GroupData,
    /// The keyspaces of groups that etcd's Auth protects.
    GroupEtcd,
}

/// An operation on a type of object, in one or all namespaces.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Permission {
    /// The operation.
    pub verb: Verb,
    /// The type of object.
    pub resource: Resource,
    /// The namespace. Empty for all namespaces.
    pub namespace: String,
    /// The name of the object. Empty for all objects.
    pub name: String,
}

impl Verb {
    /// The name in RBAC rules.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Get => "get",
            Self::List => "list",
            Self::Watch => "watch",
            Self::Create => "create",
            Self::Update => "update",
            Self::Delete => "delete",
        }
    }
}

impl Resource {
    /// The name and the subresource in RBAC rules.
    pub const fn parts(self) -> (&'static str, Option<&'static str>) {
        match self {
            Self::PartitionGroups => ("partitiongroups", None),
            Self::Primitives => ("primitives", None),
            Self::GroupAdministration => ("partitiongroups", Some("admin")),
            Self::GroupData => ("partitiongroups", Some("data")),
            Self::GroupEtcd => ("partitiongroups", Some("etcd")),
        }
    }
}

impl std::fmt::Display for Resource {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.parts() {
            (name, None) => write!(formatter, "{name}.synod.dev"),
            (name, Some(subresource)) => write!(formatter, "{name}.synod.dev/{subresource}"),
        }
    }
}

impl Permission {
    /// Permission for an operation in a namespace, or in all namespaces if `namespace` is empty.
    pub fn new(verb: Verb, resource: Resource, namespace: &str) -> Self {
        Self { verb, resource, namespace: namespace.to_owned(), name: String::new() }
    }

    /// Limits the permission to one object, if `name` is not empty.
    #[must_use]
    pub fn named(self, name: &str) -> Self {
        Self { name: name.to_owned(), ..self }
    }

    /// The error message for a user without this permission. It names the user and the permission, and the commands
    /// with which an administrator grants it and nothing else.
    pub(super) fn denial_message(&self, user: &str) -> String {
        let Self { namespace, name, .. } = self;
        let (verb, resource) = (self.verb.as_str(), self.resource.to_string());
        let (plural, subresource) = self.resource.parts();
        let separator = if name.is_empty() { "" } else { ":" };
        let role = format!("synod-{verb}-{}{separator}{name}", subresource.unwrap_or(plural));
        let commands = Rule { verb, resource: &resource, namespace, object: name }.commands(&role, user);
        if namespace.is_empty() {
            return format!(
                "\"{user}\" cannot {verb} {resource} in all namespaces: specify a namespace \
                 that it can access, or ask an administrator to run {commands}"
            );
        }
        let object = if name.is_empty() { String::new() } else { format!(" \"{name}\"") };
        let note = match (self.resource, self.verb) {
            (Resource::GroupData, Verb::Get) => {
                "; the ClusterRole synod-data-reader is for users who must read the data of all groups"
            }
            (Resource::GroupAdministration, _) => "; this permission also allows changing the group",
            _ => "",
        };
        format!(
            "\"{user}\" cannot {verb} {resource}{object} in namespace \"{namespace}\": \
             ask an administrator to run {commands}{note}"
        )
    }
}
