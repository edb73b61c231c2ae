//! Issuing of certificates. Hosts select their names and lifetimes, and store them.

use std::ops::Range;

use rcgen::ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, Error, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, PKCS_ECDSA_P256_SHA256, SanType,
};
use synod_grants::ClientIdentity;
use time::OffsetDateTime;

/// A certificate and its new private key, in PEM format.
pub type Issued = (String, String);

/// A validity period of `seconds` from `now`, in seconds since 1970. It starts an hour earlier, because clocks differ.
pub const fn period(now: i64, seconds: i64) -> Range<i64> {
    now - 3_600..now + seconds
}

/// Generates a CA. `name` returns its common name for its public key.
pub fn generate_ca(name: impl FnOnce(&[u8]) -> String, period: Range<i64>) -> Result<Issued, Error> {
    let key = generate_key()?;
    let mut params = params(&name(key.public_key_raw()), period);
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
    Ok((params.self_signed(&key)?.pem(), key.serialize_pem()))
}

/// A CA that can sign.
pub struct Signer(Issuer<'static, KeyPair>);

impl Signer {
    /// Parses the certificate and the private key of a CA.
    pub fn new(certificate: &str, key: &str) -> Result<Self, Error> {
        Issuer::from_ca_cert_pem(certificate, KeyPair::from_pem(key)?).map(Self)
    }

    /// Issues a certificate for a client. With `is_server`, it is also valid for a server.
    pub fn issue(
        &self,
        common_name: &str,
        names: Vec<SanType>,
        is_server: bool,
        period: Range<i64>,
    ) -> Result<Issued, Error> {
        self.sign(params(common_name, period), names, is_server)
    }

    /// Issues the certificate of a client with a scope. It has no common name, because an etcd port takes that for a user.
    pub fn issue_client(&self, client: &ClientIdentity, period: Range<i64>) -> Result<Issued, Error> {
        let mut params = params("", period);
        params.distinguished_name = DistinguishedName::new();
        params.distinguished_name.push(DnType::OrganizationalUnitName, "Synod clients");
        let names = client.uris().into_iter().map(|uri| uri.try_into().map(SanType::URI));
        self.sign(params, names.collect::<Result<_, _>>()?, false)
    }

    fn sign(
        &self,
        mut params: CertificateParams,
        names: Vec<SanType>,
        is_server: bool,
    ) -> Result<Issued, Error> {
        let key = generate_key()?;
        params.subject_alt_names = names;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = if is_server { vec![ServerAuth, ClientAuth] } else { vec![ClientAuth] };
        params.use_authority_key_identifier_extension = true;
        Ok((params.signed_by(&key, &self.0)?.pem(), key.serialize_pem()))
    }
}

/// The default of `rcgen` is P-384, which needs much more CPU time for each handshake and each grant.
fn generate_key() -> Result<KeyPair, Error> {
    KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)
}

fn params(common_name: &str, period: Range<i64>) -> CertificateParams {
    let at = |second| OffsetDateTime::from_unix_timestamp(second).unwrap_or(OffsetDateTime::UNIX_EPOCH);
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, common_name);
    (params.not_before, params.not_after) = (at(period.start), at(period.end));
    params
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bug_keys_are_on_the_curve_p256() {
        let (ca, ca_key) = generate_ca(|_| "CA".to_owned(), 0..1).unwrap();
        let (_, key) = Signer::new(&ca, &ca_key).unwrap().issue("node", Vec::new(), true, 0..1).unwrap();
        for key in [ca_key, key] {
            assert_eq!(KeyPair::from_pem(&key).unwrap().algorithm(), &PKCS_ECDSA_P256_SHA256);
        }
    }
}
