//! The defaults of rustls that docs/security.md states. An update of that library can change them.

use tokio_rustls::rustls::NamedGroup;

#[test]
fn key_exchange_has_the_documented_order() {
    let groups = Vec::from_iter(synod_proto::crypto::provider().kx_groups.iter().map(|group| group.name()));
    assert_eq!(groups, [NamedGroup::secp384r1, NamedGroup::X25519, NamedGroup::secp256r1]);
}
