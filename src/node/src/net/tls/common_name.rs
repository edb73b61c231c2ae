//! The common name of a client certificate. Synod itself uses only URIs, but some protocols have users with such names.

use tokio_rustls::rustls::pki_types::CertificateDer;
use webpki::EndEntityCert;

/// The encoded object identifier 2.5.4.3.
const COMMON_NAME: [u8; 3] = [0x55, 4, 3];

/// The last common name in the subject of a certificate. `None` if there is none, or it is empty.
pub(crate) fn common_name(certificate: &CertificateDer<'_>) -> Option<String> {
    let certificate = EndEntityCert::try_from(certificate).ok()?;
    let (mut rest, mut name) = (certificate.subject(), None);
    while !rest.is_empty() {
        let (attributes, others) = element(rest)?;
        let (attribute, _) = element(attributes)?;
        let (kind, value) = element(attribute)?;
        if kind == COMMON_NAME {
            name = Some(element(value)?.0);
        }
        rest = others;
    }
    String::from_utf8(name?.to_vec()).ok().filter(|name| !name.is_empty())
}

/// The content of the first DER element, and the bytes after the element.
fn element(der: &[u8]) -> Option<(&[u8], &[u8])> {
    let (length, rest) = match der {
        [_, length @ ..=0x7f, rest @ ..] => (usize::from(*length), rest),
        [_, 0x81, length, rest @ ..] => (usize::from(*length), rest),
        [_, 0x82, high, low, rest @ ..] => (usize::from(u16::from_be_bytes([*high, *low])), rest),
        _ => return None,
    };
    rest.split_at_checked(length)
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
