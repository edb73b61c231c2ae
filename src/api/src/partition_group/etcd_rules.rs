//! The CEL rules of `spec.etcd`. `testdata/partition_group_rules.yaml` has test cases for each.

use kube::core::Rule;

use crate::rule::rule;

/// A name that can contain `{node}`, or an IPv6 address.
const HOST: &str = r"([A-Za-z0-9._-]|[{]node[}])+|\\[[0-9A-Fa-f.]*(:[0-9A-Fa-f.]*){2,7}\\]";

/// 1 to 65535.
const PORT: &str = "[1-9][0-9]{0,3}|[1-5][0-9]{4}|6[0-4][0-9]{3}|65[0-4][0-9]{2}|655[0-2][0-9]|6553[0-5]";

pub(super) fn plain_text_excludes_certificates() -> Rule {
    rule(
        "!has(self.plainText) || !self.plainText || (has(self.access) && self.access == 'Open' && !has(self.tlsSecretName))",
        "a port without TLS has no certificates: use it with access Open, and without tlsSecretName",
    )
    .field_path(".plainText")
}

pub(super) fn import_keeps_its_revisions() -> Rule {
    rule(
        "!(has(self.awaitImport) && self.awaitImport && has(self.revisionsByClock) && self.revisionsByClock)",
        "an import keeps the revisions of its source: remove revisionsByClock or awaitImport",
    )
    .field_path(".revisionsByClock")
}

pub(super) fn urls_have_host_and_port() -> Rule {
    rule(
        format!("self.all(item, item.matches('^https?://({HOST}):({PORT})$'))"),
        "each URL must have http or https, a host and a port, and no path: use for example https://etcd.shop.svc:2379",
    )
}

pub(super) fn certificates_need_tls() -> Rule {
    rule(
        "!has(self.etcd) || !has(self.etcd.access) || self.etcd.access != 'Certificate' || has(self.etcd.tlsSecretName) || \
         self.security.tls.type != 'PlainText'",
        "client certificates need TLS, and the group has none: use Open, or set tlsSecretName",
    )
    .field_path(".etcd.access")
}
