//! Permissions for the data of a group.

use std::fmt::{self, Write as _};

use crate::{Error, ErrorCode, fnv1a32};

/// What a user can do with primitives. Each level includes the previous ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(u8)]
pub enum AccessLevel {
    /// Read and watch.
    Read = 1,
    /// Create and change primitives, acquire locks, and enter elections.
    Write = 2,
    /// Delete primitives, and take locks and leadership from other clients.
    Administer = 3,
}

impl AccessLevel {
    /// Every level, from the lowest to the highest.
    pub const ALL: [Self; 3] = [Self::Read, Self::Write, Self::Administer];

    /// The number on the wire and in the log.
    pub const fn number(self) -> u32 {
        self as u32
    }

    /// The level with this number, or `None` for 0 and unknown numbers.
    pub fn from_number(number: u32) -> Option<Self> {
        Self::ALL.into_iter().find(|level| level.number() == number)
    }

    /// The verb in RBAC rules for the resource `partitiongroups/data`.
    pub const fn verb(self) -> &'static str {
        match self {
            Self::Read => "get",
            Self::Write => "update",
            Self::Administer => "delete",
        }
    }

    /// The error for a user without this permission. It says how an administrator grants it.
    /// `group` is `namespace/name`. Without `application`, the permission is for all applications.
    pub fn denial(self, user: &str, group: &str, application: Option<&str>) -> Error {
        let (namespace, name) = group.split_once('/').unwrap_or(("default", group));
        let (what, object) = match application {
            Some(application) => {
                (format!("application \"{application}\" of group"), format!("{name}/{application}"))
            }
            None => ("all applications of group".to_owned(), name.to_owned()),
        };
        let denied = format!("\"{user}\" cannot {self} {what} \"{group}\"");
        if user.starts_with(CERTIFICATE_PREFIX) {
            return Error::new(ErrorCode::Forbidden, format!("{denied}, because {NARROW_CERTIFICATE}"));
        }
        let role = match application {
            Some(application) => format!("synod-{self}:{name}:{application}"),
            None => format!("synod-{self}:{name}"),
        };
        let rule = Rule {
            verb: self.verb(),
            resource: "partitiongroups.synod.dev/data",
            namespace,
            object: &object,
        };
        let commands = rule.commands(&role, user);
        Error::new(ErrorCode::Forbidden, format!("{denied}: ask an administrator to run {commands}"))
    }
}

/// Precedes the name of a client with a certificate, where the name of a user could be.
pub const CERTIFICATE_PREFIX: &str = "certificate:";

const NARROW_CERTIFICATE: &str = "the scope of its certificate is too narrow: on Kubernetes, add the permission where the client is \
    declared. On plain machines, run `synod group certificates --client NAME` with one `--allow` for each permission: read, write or delete";

/// One permission in RBAC.
#[derive(Clone, Copy, Debug)]
pub struct Rule<'a> {
    /// The operation.
    pub verb: &'a str,
    /// The type of object, with its API group and subresource.
    pub resource: &'a str,
    /// Empty for all namespaces.
    pub namespace: &'a str,
    /// The name of the object. Empty for all objects.
    pub object: &'a str,
}

impl Rule<'_> {
    /// The commands that create a role with only this permission, and bind it to the user.
    pub fn commands(self, role: &str, user: &str) -> String {
        let Self { verb, resource, namespace, object } = self;
        let (scope, kind) = match namespace {
            "" => (String::new(), "clusterrole"),
            _ => (format!(" --namespace {}", Quoted(namespace)), "role"),
        };
        let only =
            if object.is_empty() { String::new() } else { format!(" --resource-name={}", Quoted(object)) };
        let (binding, role) = (role_binding(role, user), Quoted(&object_name(role)).to_string());
        format!(
            "`kubectl{scope} create {kind} {role} --verb={verb} --resource={resource}{only}` and \
             `kubectl{scope} create {kind}binding {binding} --{kind}={role}`"
        )
    }
}

impl fmt::Display for AccessLevel {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Self::Read => "read",
            Self::Write => "write",
            Self::Administer => "administer",
        })
    }
}

/// The name of a binding between a role and a user, and the option for the user: arguments of `kubectl create
/// rolebinding`. Different pairs have different names.
fn role_binding(role: &str, user: &str) -> String {
    let account = user.strip_prefix("system:serviceaccount:").filter(|account| account.contains(':'));
    let subject = match account {
        Some(account) => format!("--serviceaccount={}", Quoted(account)),
        None => format!("--user={}", Quoted(user)),
    };
    let name = object_name(&format!("{role}:{}", account.unwrap_or(user)));
    format!("{} {subject}", Quoted(&name))
}

/// Replaces the characters that the names of RBAC objects cannot have.
fn object_name(text: &str) -> String {
    let name = text.replace(['/', '%'], "-");
    if name == text { name } else { format!("{name}-{:08x}", fnv1a32(text.as_bytes())) }
}

/// A word for a shell, in quotes if it needs them.
struct Quoted<'a>(&'a str);

impl fmt::Display for Quoted<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_./:@".contains(&byte)) {
            return formatter.write_str(self.0);
        }
        formatter.write_char('\'')?;
        formatter.write_str(&self.0.replace('\'', r"'\''"))?;
        formatter.write_char('\'')
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn denial_contains_the_commands_that_grant_the_permission() {
        let denial = AccessLevel::Write.denial("system:serviceaccount:web:cart", "shop/main", Some("orders"));
        assert_eq!(denial.code(), ErrorCode::Forbidden);
        assert_eq!(
            denial.message(),
            "\"system:serviceaccount:web:cart\" cannot write application \"orders\" of group \"shop/main\": ask an \
             administrator to run `kubectl --namespace shop create role synod-write:main:orders --verb=update \
             --resource=partitiongroups.synod.dev/data --resource-name=main/orders` and `kubectl --namespace shop \
             create rolebinding synod-write:main:orders:web:cart --serviceaccount=web:cart \
             --role=synod-write:main:orders`"
        );
    }

    #[test]
    fn only_a_client_with_a_certificate_gets_advice_about_its_scope() {
        let message = |user| AccessLevel::Write.denial(user, "shop/main", Some("orders")).to_string();
        let expected = "\"certificate:cart\" cannot write application \"orders\" of group \"shop/main\", because the scope";
        let of_certificate = message("certificate:cart");
        assert!(of_certificate.starts_with(expected) && !of_certificate.contains("kubectl"));
        assert!(!message("cart").contains("scope"));
    }

    #[test]
    fn denial_quotes_names_that_a_shell_would_interpret() {
        let denial = AccessLevel::Read.denial("it's $(me)", "shop/main", Some("a';rm -rf *"));
        for expected in [
            r"--user='it'\''s $(me)'",
            r"--resource-name='main/a'\'';rm -rf *'",
            r"create role 'synod-read:main:a'\'';rm -rf *' ",
        ] {
            assert!(denial.message().contains(expected), "{denial}");
        }
        assert_eq!(role_binding("r", "system:serviceaccount:a:$(b)"), "'r:a:$(b)' --serviceaccount='a:$(b)'");
    }

    #[test]
    fn names_of_bindings_are_unique_and_valid() {
        let names =
            [("r", "a/b"), ("r", "a-b"), ("r", "a%b"), ("r", "system:serviceaccount:a:b"), ("r:a", "b")]
                .map(|(role, user)| role_binding(role, user));
        for (position, name) in names.iter().enumerate() {
            let own = name.split(' ').next().unwrap();
            assert!(!own.contains(['/', '%']), "{name}");
            assert!(!names[..position].contains(name), "{name}");
        }
    }

    #[test]
    fn numbers_identify_levels() {
        for level in AccessLevel::ALL {
            assert_eq!(AccessLevel::from_number(level.number()), Some(level));
        }
        assert_eq!(AccessLevel::from_number(0), None);
    }
}
