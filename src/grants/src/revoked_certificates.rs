//! Certificate revocation lists, as in the file `ca.crl`.
//!
//! The lists do not go to rustls, which uses only the first list of an issuer, and rejects every certificate of an issuer whose
//! list it cannot verify. Their signatures and dates do not matter here: the file is trusted as much as `ca.crt` next to it.

use std::collections::{BTreeMap, BTreeSet};

use tokio_rustls::rustls::pki_types::CertificateDer;
use tokio_rustls::rustls::pki_types::pem::{PemObject as _, SectionKind};
use x509_parser::num_bigint::BigUint;
use x509_parser::oid_registry::OID_X509_EXT_ISSUER;
use x509_parser::x509::X509Name;

const DAMAGED: &str =
    "a revocation list is incomplete or damaged: copy the lists of the CA again, all in PEM or all in DER";
const EMPTY: &str = "no revocation list found: copy the list of the CA again, or delete the file if no certificate is revoked";
const INDIRECT: &str =
    "a revocation list names certificates of another issuer: use a list that this issuer has signed";

/// The certificates that any list of a file revokes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RevokedCertificates(BTreeMap<Issuer, BTreeSet<BigUint>>);

/// The attributes of a name, without their order and string types. Some tools encode those differently in lists and in certificates.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Issuer(BTreeSet<(Vec<u8>, Vec<u8>)>);

impl Issuer {
    fn of(name: &X509Name<'_>) -> Self {
        let attributes = name.iter_attributes();
        Self(
            attributes.map(|part| (part.attr_type().as_bytes().to_vec(), part.as_slice().to_vec())).collect(),
        )
    }
}

impl RevokedCertificates {
    /// Reads one or more lists of version 1 or 2, in PEM or DER.
    ///
    /// # Errors
    /// The problem and its fix, if the file has no list or any part of it is unusable.
    pub fn parse(file: &[u8]) -> Result<Self, String> {
        // DER is never valid UTF-8: the length of a signed list needs a byte above 127.
        let der = match std::str::from_utf8(file) {
            Ok(text) => decode_pem(text)?,
            Err(_) => file.to_vec(),
        };
        if der.is_empty() {
            return Err(EMPTY.to_owned());
        }
        let mut revoked = Self::default();
        let mut unread = der.as_slice();
        while !unread.is_empty() {
            let (rest, list) = x509_parser::parse_x509_crl(unread).map_err(|_| DAMAGED)?;
            unread = rest;
            let serials = revoked.0.entry(Issuer::of(list.issuer())).or_default();
            for entry in list.iter_revoked_certificates() {
                if entry.find_extension(&OID_X509_EXT_ISSUER).is_some() {
                    return Err(INDIRECT.to_owned());
                }
                serials.insert(entry.serial().clone());
            }
        }
        Ok(revoked)
    }

    /// The number of revoked certificates.
    pub fn len(&self) -> usize {
        self.0.values().map(BTreeSet::len).sum()
    }

    /// Whether no certificate is revoked.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The serial numbers of all issuers, big-endian.
    pub fn serials(&self) -> impl Iterator<Item = Vec<u8>> {
        self.0.values().flatten().map(BigUint::to_bytes_be)
    }

    /// Whether the list of any issuer has one of [`Self::serials`].
    pub fn has_serial(&self, serial: &[u8]) -> bool {
        let serial = BigUint::from_bytes_be(serial);
        self.0.values().any(|serials| serials.contains(&serial))
    }

    /// Whether a certificate is revoked. One that cannot be parsed might be, so it counts as revoked.
    pub fn contains(&self, certificate: &CertificateDer<'_>) -> bool {
        if self.is_empty() {
            return false;
        }
        let Ok((_, certificate)) = x509_parser::parse_x509_certificate(certificate) else { return true };
        let serials = self.0.get(&Issuer::of(certificate.issuer()));
        serials.is_some_and(|serials| serials.contains(&certificate.serial))
    }

    /// Whether any of the certificates in a PEM file is revoked.
    pub fn contains_any_of(&self, pem: &[u8]) -> bool {
        CertificateDer::pem_slice_iter(pem).flatten().any(|certificate| self.contains(&certificate))
    }
}

/// Returns the lists in DER, one after the other. Text around them is allowed, as `openssl crl -text` writes it.
fn decode_pem(text: &str) -> Result<Vec<u8>, &'static str> {
    let sections: Result<Vec<_>, _> = <(SectionKind, Vec<u8>)>::pem_slice_iter(text.as_bytes()).collect();
    let sections = sections.map_err(|_| DAMAGED)?;
    // The parser skips a section whose first line is damaged.
    let boundaries = text.lines().filter(|line| line.starts_with('-') || line.contains("-----")).count();
    if boundaries != 2 * sections.len() {
        return Err(DAMAGED);
    }
    let lists = sections.into_iter().filter(|(kind, _)| *kind == SectionKind::Crl);
    Ok(lists.flat_map(|(_, der)| der).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// From `openssl ca -gencrl` without a CRL number. It revokes `revoked.crt`.
    const VERSION_1: &str = include_str!("../testdata/version-1.crl");

    fn der() -> Vec<u8> {
        decode_pem(VERSION_1).unwrap()
    }

    #[test]
    fn bug_list_of_version_1_revokes_in_every_form() {
        let certificate = |pem| CertificateDer::from_pem_slice(pem).unwrap();
        for file in [
            VERSION_1.into(),
            der(),
            der().repeat(2),
            VERSION_1.replace('\n', "\r\n").into_bytes(),
            format!("Certificate Revocation List (CRL):\n{VERSION_1}\n# end\n").into_bytes(),
        ] {
            let list = RevokedCertificates::parse(&file).unwrap();
            assert!(list.contains(&certificate(include_bytes!("../testdata/revoked.crt"))));
            assert!(!list.contains(&certificate(include_bytes!("../testdata/valid.crt"))));
        }
    }

    #[test]
    fn bug_incomplete_list_makes_the_file_invalid_wherever_it_is() {
        for whole in [VERSION_1.trim_end().into(), der()] {
            let complete = if whole == der() { der() } else { VERSION_1.into() };
            for length in 1..whole.len() {
                let part = &whole[..length];
                for file in [part.to_vec(), [complete.as_slice(), part].concat(), [part, &complete].concat()]
                {
                    assert!(RevokedCertificates::parse(&file).is_err(), "{length}: {file:?}");
                }
            }
        }
    }

    #[test]
    fn file_without_a_list_or_with_mixed_formats_is_invalid() {
        for (file, problem) in [
            (Vec::new(), EMPTY),
            (b"not found\n".to_vec(), EMPTY),
            (include_bytes!("../testdata/valid.crt").to_vec(), EMPTY),
            ([VERSION_1.as_bytes(), &der()].concat(), DAMAGED),
            ([der().as_slice(), VERSION_1.as_bytes()].concat(), DAMAGED),
        ] {
            assert_eq!(RevokedCertificates::parse(&file).unwrap_err(), problem);
        }
    }
}
