//! A CA, and the certificates that it issues.

use std::fmt::Display;
use std::fs;
use std::path::Path;
use std::sync::Arc;

use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, CertifiedIssuer, DistinguishedName,
    DnType, IsCa, KeyIdMethod, KeyPair, KeyUsagePurpose, PKCS_ECDSA_P256_SHA256, RevokedCertParams, SanType,
    date_time_ymd,
};
use tonic::transport::{Certificate, Channel, ClientTlsConfig, Endpoint, Error, Identity};

/// A CA that issues certificates for one host, by default 127.0.0.1.
#[derive(Clone)]
pub struct Certificates {
    issuer: Arc<CertifiedIssuer<'static, KeyPair>>,
    host: String,
}

/// A certificate and its private key.
#[derive(Clone, Debug)]
pub struct Pair {
    /// In PEM.
    pub certificate: String,
    /// In PEM.
    pub key: String,
}

impl Default for Certificates {
    fn default() -> Self {
        Self::for_host("127.0.0.1")
    }
}

impl Certificates {
    /// A new CA for an IP address or a DNS name.
    pub fn for_host(host: impl Display) -> Self {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        // OpenSSL treats a certificate with the name of its issuer as self-signed.
        params.distinguished_name.push(DnType::CommonName, "CA");
        let issuer = CertifiedIssuer::self_signed(params, generate_key()).unwrap();
        Self { issuer: Arc::new(issuer), host: host.to_string() }
    }

    /// The certificate of the CA.
    pub fn pem(&self) -> String {
        self.issuer.pem()
    }

    /// A certificate for the host and these URIs.
    pub fn issue(&self, uris: &[&str]) -> Pair {
        self.issue_with(uris, |_| {})
    }

    /// As [`Certificates::issue`], with changes such as another validity or common name.
    pub fn issue_with(&self, uris: &[&str], change: impl FnOnce(&mut CertificateParams)) -> Pair {
        let key = generate_key();
        let mut params = CertificateParams::new([self.host.clone()]).unwrap();
        params.subject_alt_names.extend(uris.iter().map(|uri| SanType::URI((*uri).try_into().unwrap())));
        change(&mut params);
        Pair { certificate: params.signed_by(&key, &*self.issuer).unwrap().pem(), key: key.serialize_pem() }
    }

    /// The certificate of a client of the group `default/sample`, with a scope such as `all=read&write=orders`.
    pub fn client(&self, name: &str, scope: &str) -> Pair {
        self.client_with(name, scope, |_| {})
    }

    /// As [`Certificates::client`], with changes.
    pub fn client_with(&self, name: &str, scope: &str, change: impl FnOnce(&mut CertificateParams)) -> Pair {
        self.issue_with(&[&format!("synod://{}/clients/{name}?{scope}", crate::GROUP)], |params| {
            params.distinguished_name = DistinguishedName::new();
            params.distinguished_name.push(DnType::OrganizationalUnitName, "clients");
            change(params);
        })
    }

    /// A revocation list in PEM and in DER, for the certificates with these serial numbers.
    pub fn revocation_list(&self, serials: &[u64]) -> (String, Vec<u8>) {
        let time = date_time_ymd(2020, 1, 1);
        let revoked = |serial: &u64| RevokedCertParams {
            serial_number: (*serial).into(),
            revocation_time: time,
            reason_code: None,
            invalidity_date: None,
        };
        let params = CertificateRevocationListParams {
            this_update: time,
            next_update: date_time_ymd(2020, 2, 1),
            crl_number: 1.into(),
            issuing_distribution_point: None,
            revoked_certs: serials.iter().map(revoked).collect(),
            key_identifier_method: KeyIdMethod::Sha256,
        };
        let list = params.signed_by(&*self.issuer).unwrap();
        (list.pem().unwrap(), list.der().to_vec())
    }

    /// Writes the TLS directory of a node, with a new certificate for these URIs.
    pub fn write(&self, dir: &Path, uris: &[&str]) {
        self.issue(uris).write(dir, &self.pem());
    }

    /// The gRPC server at `host:port`, for a client that trusts only this CA and has the certificate `own`.
    pub fn endpoint(&self, address: impl Display, own: Option<&Pair>) -> Endpoint {
        let mut tls = ClientTlsConfig::new().ca_certificate(Certificate::from_pem(self.pem()));
        if let Some(Pair { certificate, key }) = own {
            tls = tls.identity(Identity::from_pem(certificate, key));
        }
        Endpoint::from_shared(format!("https://{address}")).unwrap().tls_config(tls).unwrap()
    }

    /// Connects with a new certificate for a URI, or without a certificate.
    pub async fn connect(&self, address: impl Display, uri: Option<&str>) -> Result<Channel, Error> {
        self.endpoint(address, uri.map(|uri| self.issue(&[uri])).as_ref()).connect().await
    }
}

impl Pair {
    /// Writes the TLS directory of a node that trusts `ca`, the certificate last.
    pub fn write(&self, dir: &Path, ca: &str) {
        fs::create_dir_all(dir).unwrap();
        for (name, pem) in [("ca.crt", ca), ("tls.key", &self.key), ("tls.crt", &self.certificate)] {
            fs::write(dir.join(name), pem).unwrap();
        }
    }
}

/// A key on the curve that the operator uses.
fn generate_key() -> KeyPair {
    KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).unwrap()
}
