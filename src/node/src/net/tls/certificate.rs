//! The common name of a client certificate. Synod itself uses only URIs, but some protocols have users with such names.

use tokio_rustls::rustls::pki_types::CertificateDer;

/// The last common name in the subject of a certificate. `None` if there is none, or it is empty.
pub(crate) fn common_name(certificate: &CertificateDer<'_>) -> Option<String> {
    let (_, certificate) = x509_parser::parse_x509_certificate(certificate).ok()?;
    let name = certificate.subject().iter_common_name().last()?.as_str().ok()?;
    (!name.is_empty()).then(|| name.to_owned())
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, DistinguishedName, DnType, KeyPair};

    use super::*;

    #[test]
    fn common_name_is_found_among_other_names() {
        let long = "x".repeat(300);
        for (names, expected) in [
            (vec![], None),
            (vec![(DnType::CommonName, "")], None),
            (vec![(DnType::OrganizationName, "shop")], None),
            (vec![(DnType::OrganizationName, "shop"), (DnType::CommonName, "alice")], Some("alice")),
            (vec![(DnType::CommonName, &*long), (DnType::CountryName, "DE")], Some(&*long)),
        ] {
            let mut params = CertificateParams::default();
            params.distinguished_name = DistinguishedName::new();
            names.iter().for_each(|(kind, name)| params.distinguished_name.push(kind.clone(), *name));
            let certificate = params.self_signed(&KeyPair::generate().unwrap()).unwrap();
            assert_eq!(common_name(certificate.der()).as_deref(), expected);
        }
    }
}
