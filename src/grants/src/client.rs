//! The name and the scope of a client, as URIs in its certificate:
//!
//! ```text
//!   synod://shop/main/clients/cart?issued=1772366400000&all=read&write=orders&delete=carts
//!   synod://shop/main/clients/cart/etcd/read
//! ```
//!
//! PERSISTED. Nodes ignore a URI that they do not know. The etcd permission has its own, so a client can get it before its
//! nodes are upgraded.

use std::collections::BTreeMap;

use form_urlencoded::Serializer;
use synod_types::{AccessLevel, Application, Error, ErrorCode, check_label};
use tokio_rustls::rustls::pki_types::CertificateDer;
use tokio_rustls::rustls::pki_types::pem::PemObject as _;
use webpki::EndEntityCert;

/// Maximum size of the URI. A node that forwards a call sends the certificate in its metadata.
const URI_BYTES_MAX: usize = 4 << 10;

/// A client with a certificate of its own, and its permissions for the data of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientIdentity {
    /// `namespace/name`.
    pub group: String,
    /// A label. Sessions and revocations belong to it, and not to one certificate.
    pub name: String,
    /// Unix time in milliseconds. The validity starts earlier, because clocks differ.
    pub issued_ms: u64,
    /// The permission for all applications.
    pub level: Option<AccessLevel>,
    /// Additional permissions for single applications.
    pub applications: BTreeMap<String, AccessLevel>,
    /// The permission for keyspaces that etcd's Auth protects.
    pub etcd: Option<AccessLevel>,
}

impl ClientIdentity {
    /// The word for a level in manifests, options and URIs.
    pub const fn word(level: AccessLevel) -> &'static str {
        match level {
            AccessLevel::Read => "read",
            AccessLevel::Write => "write",
            AccessLevel::Administer => "delete",
        }
    }

    /// The reverse of [`ClientIdentity::word`].
    pub fn level_of(word: &str) -> Option<AccessLevel> {
        AccessLevel::ALL.into_iter().find(|level| Self::word(*level) == word)
    }

    /// Checks the names and the size before a certificate is issued.
    ///
    /// # Errors
    /// [`ErrorCode::Invalid`].
    pub fn check(&self) -> Result<(), Error> {
        check_label("client", &self.name)?;
        self.applications.keys().try_for_each(|name| Application::new(name.as_str()).map(drop))?;
        let bytes = self.uri().len();
        if bytes <= URI_BYTES_MAX {
            return Ok(());
        }
        let message = format!(
            "the scope of client \"{}\" takes {bytes} bytes, and a certificate has space for {URI_BYTES_MAX}: list \
             fewer applications, or allow all of them",
            self.name
        );
        Err(Error::new(ErrorCode::Invalid, message))
    }

    /// The URIs for the certificate.
    pub fn uris(&self) -> Vec<String> {
        [self.uri()].into_iter().chain(self.etcd.map(|level| self.etcd_uri(level))).collect()
    }

    fn etcd_uri(&self, level: AccessLevel) -> String {
        format!("synod://{}/clients/{}/etcd/{}", self.group, self.name, Self::word(level))
    }

    /// The URI with the name and the permissions for applications.
    pub fn uri(&self) -> String {
        let mut query = Serializer::new(String::new());
        query.append_pair("issued", &self.issued_ms.to_string());
        query.extend_pairs(self.level.map(|level| ("all", Self::word(level))));
        query.extend_pairs(self.applications.iter().map(|(name, level)| (Self::word(*level), name)));
        format!("synod://{}/clients/{}?{}", self.group, self.name, query.finish())
    }

    /// The client that a certificate in DER is for. This does not verify the certificate.
    pub fn of(certificate: &[u8]) -> Option<Self> {
        let certificate = CertificateDer::from(certificate);
        Self::of_uris(&Vec::from_iter(EndEntityCert::try_from(&certificate).ok()?.valid_uri_names()))
    }

    fn of_uris(uris: &[&str]) -> Option<Self> {
        let client = uris.iter().copied().find_map(Self::parse)?;
        let etcd =
            AccessLevel::ALL.into_iter().rfind(|level| uris.contains(&client.etcd_uri(*level).as_str()));
        Some(Self { etcd, ..client })
    }

    /// As [`ClientIdentity::of`], for the first certificate in PEM.
    pub fn of_pem(certificate: &str) -> Option<Self> {
        Self::of(&CertificateDer::from_pem_slice(certificate.as_bytes()).ok()?)
    }

    /// An unknown parameter might be a restriction of a later release, so it makes the URI invalid.
    fn parse(uri: &str) -> Option<Self> {
        let (path, query) = uri.strip_prefix("synod://")?.split_once('?')?;
        let [namespace, group, "clients", name] = path.split('/').collect::<Vec<_>>()[..] else {
            return None;
        };
        check_label("client", name).ok()?;
        let mut client = Self {
            group: format!("{namespace}/{group}"),
            name: name.to_owned(),
            issued_ms: 0,
            level: None,
            applications: BTreeMap::new(),
            etcd: None,
        };
        for (key, value) in form_urlencoded::parse(query.as_bytes()) {
            match &*key {
                "issued" => client.issued_ms = value.parse().ok()?,
                "all" => client.level = Some(Self::level_of(&value)?),
                level => drop(client.applications.insert(value.into_owned(), Self::level_of(level)?)),
            }
        }
        Some(client)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cart(applications: &[(&str, AccessLevel)]) -> ClientIdentity {
        ClientIdentity {
            group: "shop/main".to_owned(),
            name: "cart".to_owned(),
            issued_ms: 17,
            level: Some(AccessLevel::Read),
            applications: applications.iter().map(|(name, level)| ((*name).to_owned(), *level)).collect(),
            etcd: None,
        }
    }

    #[test]
    fn uri_keeps_its_format() {
        let client = cart(&[("orders", AccessLevel::Write), ("carts", AccessLevel::Administer)]);
        let uri = "synod://shop/main/clients/cart?issued=17&all=read&delete=carts&write=orders";
        assert_eq!(client.uri(), uri);
        assert_eq!(ClientIdentity::parse(uri), Some(client));
    }

    #[test]
    fn etcd_permission_has_a_uri_of_its_own_for_one_client_of_one_group() {
        let client = ClientIdentity { etcd: Some(AccessLevel::Write), ..cart(&[]) };
        let uris = [
            "synod://shop/main/clients/cart?issued=17&all=read",
            "synod://shop/main/clients/cart/etcd/write",
        ];
        assert_eq!(client.uris(), uris);
        assert_eq!(ClientIdentity::of_uris(&uris), Some(client));
        for other in
            ["synod://shop/other/clients/cart/etcd/write", "synod://shop/main/clients/till/etcd/write"]
        {
            assert_eq!(ClientIdentity::of_uris(&[uris[0], other]), Some(cart(&[])), "{other}");
        }
    }

    #[test]
    fn name_of_an_application_cannot_widen_the_scope() {
        let client = cart(&[("a&all=delete", AccessLevel::Read), ("ä +%26?#/", AccessLevel::Write)]);
        assert!(client.uri().is_ascii());
        assert_eq!(ClientIdentity::parse(&client.uri()), Some(client));
    }

    #[test]
    fn unknown_parameters_and_other_uris_name_no_client() {
        for uri in [
            "synod://shop/main",
            "synod://shop/main/clients/cart",
            "synod://shop/main/clients/?all=read",
            "synod://shop/main/clients/a/b?all=read",
            "synod://shop/main/clients/cart?all=read&only_from=10.0.0.1",
            "synod://shop/main/clients/cart?all=admin",
        ] {
            assert_eq!(ClientIdentity::parse(uri), None, "{uri}");
        }
    }

    #[test]
    fn scope_has_a_maximum_size() {
        let names = Vec::from_iter((0..400).map(|number| format!("application-{number}")));
        let applications = Vec::from_iter(names.iter().map(|name| (name.as_str(), AccessLevel::Write)));
        assert_eq!(cart(&applications[..100]).check(), Ok(()));
        assert!(cart(&applications).check().unwrap_err().message().contains("list fewer applications"));
    }
}
