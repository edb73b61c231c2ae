//! The defaults of rustls that docs/security.md states. An update of that library can change them.

use std::sync::Arc;

use synod_proto::crypto::provider;
use tokio_rustls::rustls::NamedGroup::{X25519, X25519MLKEM768, secp256r1, secp384r1};
use tokio_rustls::rustls::{ClientConfig, NamedGroup, RootCertStore, ServerConfig};
use tokio_rustls::{TlsAcceptor, TlsConnector};

/// The key exchange that a server chooses if a client offers these, in this order.
async fn negotiate(offered: &[NamedGroup]) -> NamedGroup {
    let identity = rcgen::generate_simple_self_signed(["replica".to_owned()]).unwrap();
    let server = ServerConfig::builder_with_provider(Arc::new(provider()))
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(vec![identity.cert.der().clone()], identity.signing_key.into())
        .unwrap();

    let mut roots = RootCertStore::empty();
    roots.add(identity.cert.der().clone()).unwrap();
    let mut restricted = provider();
    restricted.kx_groups.retain(|group| offered.contains(&group.name()));
    restricted.kx_groups.sort_by_key(|group| offered.iter().position(|name| *name == group.name()));
    let client = ClientConfig::builder_with_provider(Arc::new(restricted))
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_root_certificates(roots)
        .with_no_client_auth();

    let (near, far) = tokio::io::duplex(1 << 16);
    let connecting = TlsConnector::from(Arc::new(client)).connect("replica".try_into().unwrap(), near);
    let (_, accepted) =
        tokio::try_join!(connecting, TlsAcceptor::from(Arc::new(server)).accept(far)).unwrap();
    accepted.get_ref().1.negotiated_key_exchange_group().unwrap().name()
}

#[tokio::test]
async fn key_exchange_is_post_quantum_and_accepts_the_curves() {
    let preferred = Vec::from_iter(provider().kx_groups.iter().map(|group| group.name()));
    assert_eq!(negotiate(&preferred).await, X25519MLKEM768);
    assert_eq!(negotiate(&[X25519, X25519MLKEM768]).await, X25519MLKEM768);
    assert_eq!(negotiate(&[secp384r1]).await, secp384r1);
    assert_eq!(negotiate(&[X25519]).await, X25519);
    assert_eq!(negotiate(&[secp256r1]).await, secp256r1);
}
