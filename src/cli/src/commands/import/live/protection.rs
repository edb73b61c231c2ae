//! Finds out how each member of etcd restricts its callers: from its handshake, its flags and its revocation list.

use std::fs;
use std::path::Path;

use bytes::Bytes;
use futures::future::join_all;
use synod_grants::RevokedCertificates;
use tokio::time::{Instant, sleep, timeout};

use super::difference::{Class, Difference};
use super::flags::{self, Flags, Published};
use super::link::Link;
use super::source::{ATTEMPT, Member};
use super::tls::{self, Subject};
use super::{Mover, RETRY_PAUSE};

const SETTINGS: &str = "name the file with its configuration or its variables in --from-settings, or /dev/null if it has only its command line";

/// How a member restricts its callers.
#[derive(Default)]
pub(super) struct Protection {
    /// `None` if they are not known.
    pub(super) flags: Option<Flags>,
    /// Set if it requires a certificate.
    pub(super) client_cas: Option<Vec<Subject>>,
    /// The CAs with which this command verifies it.
    pub(super) server_cas: Vec<Subject>,
    /// The serial numbers of its revocation list.
    pub(super) revoked: Vec<Bytes>,
    pub(super) has_users: bool,
}

impl Mover<'_> {
    /// As [`Mover::protections`], and waits until a member answers.
    pub(super) async fn await_protections(&self, has_users: bool) -> (Vec<Protection>, Vec<Difference>) {
        let start = Instant::now();
        loop {
            let (members, differences) = self.protections(has_users).await;
            if !members.is_empty() || start.elapsed() >= self.timeout {
                return (members, differences);
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    /// Returns the protection of each member that answers, and what is unknown about them.
    pub(super) async fn protections(&self, has_users: bool) -> (Vec<Protection>, Vec<Difference>) {
        let answers = join_all(self.etcd.members.iter().map(|member| self.ask(member))).await;
        let mut members = Vec::new();
        let mut differences = Vec::new();
        for (member, published) in self.etcd.members.iter().zip(answers) {
            let Some(published) = published else { continue };
            let flags = known_flags(&member.url, &published, self.options.from_settings.as_deref());
            let flags = flags.map_err(|unknown| differences.push(unknown)).ok();
            let of_flag = flags.as_ref().and_then(|flags| flags.get("client-crl-file")).map(Path::new);
            let list = self.options.from_crl.as_deref().or(of_flag);
            let revoked =
                list.and_then(|list| serials(list).map_err(|unknown| differences.push(unknown)).ok());
            members.push(Protection {
                flags,
                client_cas: published.client_cas,
                server_cas: self.options.from_ca.as_deref().map(tls::subjects).unwrap_or_default(),
                revoked: revoked.unwrap_or_default(),
                has_users,
            });
        }
        if members.is_empty() {
            let message = "cannot compare the settings: no member of etcd answers";
            differences.push(Difference::new(Class::Unreachable, message, "start etcd"));
        }
        (members, differences)
    }

    /// `None` if the member does not run. A node can have its port then.
    async fn ask(&self, member: &Member) -> Option<Published> {
        self.etcd.attempt(member, ATTEMPT, Link::own_status).await.ok()?;
        let published = timeout(5 * ATTEMPT, flags::published(&member.url, self.options)).await.ok()??;
        if published.arguments.is_none() {
            // It might have stopped just now.
            self.etcd.attempt(member, ATTEMPT, Link::own_status).await.ok()?;
        }
        Some(published)
    }
}

/// The flags of a member, if they explain what it does. Otherwise, the missing ones could restrict its callers.
fn known_flags(url: &str, published: &Published, file: Option<&str>) -> Result<Flags, Difference> {
    let unknown = |why: &str| {
        Difference::new(Class::Unknown, format!("cannot tell which callers etcd admits: {why}"), SETTINGS)
    };
    let mut flags = Flags::default();
    flags.add_arguments(published.arguments.iter().flatten().map(String::as_str));
    let has_config_file = flags.get("config-file").is_some();
    match file {
        None if has_config_file || flags.get("listen-client-urls").is_none() => {
            return Err(unknown("it does not show all its settings"));
        }
        None if published.client_cas.is_some() => {
            return Err(unknown(
                "a variable might set a revocation list, or the names of the allowed certificates",
            ));
        }
        None => {}
        Some(text) => {
            // As in etcd, a configuration file replaces the command line, and the command line overrides variables.
            flags = Flags::default();
            flags.add_file(text);
            if !has_config_file {
                flags.add_arguments(published.arguments.iter().flatten().map(String::as_str));
            }
        }
    }
    if url.starts_with("https:") && flags.get("cert-file").is_none() && !flags.is_on("auto-tls") {
        return Err(unknown("it uses TLS, but its known settings have no --cert-file"));
    }
    if published.client_cas.is_some()
        && flags.get("trusted-ca-file").is_none()
        && !flags.is_on("client-cert-auth")
    {
        return Err(unknown("it requires certificates, but its known settings have no --trusted-ca-file"));
    }
    Ok(flags)
}

fn serials(list: &Path) -> Result<Vec<Bytes>, Difference> {
    let unknown = |why: String| {
        Difference::new(
            Class::Unknown,
            format!(
                "cannot read \"{}\", the revocation list of etcd's --client-crl-file: {why}",
                list.display()
            ),
            "copy that list to this host, and name it in --from-crl",
        )
    };
    // etcd has named the path, and to read a pipe or a device might never end.
    if list.metadata().is_ok_and(|metadata| !metadata.is_file()) {
        return Err(unknown("it is not a regular file".to_owned()));
    }
    let file = fs::read(list).map_err(|error| unknown(error.to_string()))?;
    Ok(RevokedCertificates::parse(&file).map_err(unknown)?.serials().map(Bytes::from).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flags_are_known_only_if_they_explain_what_the_member_does() {
        const TLS: &str = "ETCD_CERT_FILE=a\nETCD_TRUSTED_CA_FILE=b";
        for (url, arguments, file, is_known) in [
            ("http:", Some("etcd --listen-client-urls http://a:1"), None, true),
            ("http:", Some("etcd"), None, false),
            ("http:", None, None, false),
            ("http:", None, Some(""), true),
            ("http:", Some("etcd --listen-client-urls http://a:1 --config-file a"), None, false),
            ("https:", Some("etcd --listen-client-urls https://a:1"), Some(""), false),
            ("https:", Some("etcd --listen-client-urls https://a:1 --cert-file a"), Some(""), false),
            (
                "https:",
                Some("etcd --listen-client-urls https://a:1 --cert-file a --client-cert-auth"),
                None,
                false,
            ),
            (
                "https:",
                Some("etcd --listen-client-urls https://a:1 --cert-file a --client-cert-auth"),
                Some(""),
                true,
            ),
            ("https:", Some("etcd --config-file a --cert-file a --client-cert-auth"), Some(""), false),
            ("https:", None, Some("ETCD_NAME=a"), false),
            ("https:", None, Some(TLS), true),
        ] {
            let published = Published {
                arguments: arguments.map(|line: &str| line.split(' ').map(str::to_owned).collect()),
                client_cas: (url == "https:").then(Vec::new),
            };
            let found = known_flags(url, &published, file);
            assert_eq!(found.is_ok(), is_known, "{url} {arguments:?} {file:?}: {found:?}");
        }
    }
}
