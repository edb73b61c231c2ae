//! TLS for the etcd ports of `synod dev`.

use synod_proto::etcd::etcdserverpb::cluster_client::ClusterClient;
use synod_proto::etcd::etcdserverpb::kv_client::KvClient;
use synod_proto::etcd::etcdserverpb::{MemberListRequest, PutRequest};
use tonic::transport::{Certificate, ClientTlsConfig, Endpoint};

use super::server::Synod;

#[tokio::test]
async fn every_node_of_synod_dev_requires_tls_if_it_has_certificates() {
    let dir = tempfile::tempdir().unwrap();
    let own = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    let (certificate, key) = (own.cert.pem(), own.signing_key.serialize_pem());
    for (name, content) in [("ca.crt", &certificate), ("tls.crt", &certificate), ("tls.key", &key)] {
        std::fs::write(dir.path().join(name), content).unwrap();
    }
    let synod = Synod::with_arguments(3, &["--etcd-tls-dir", dir.path().to_str().unwrap()]).await;
    let put = PutRequest { key: "a".into(), ..Default::default() };
    for port in synod.ports() {
        let endpoint = |scheme| Endpoint::from_shared(format!("{scheme}://127.0.0.1:{port}")).unwrap();
        let tls = ClientTlsConfig::new().ca_certificate(Certificate::from_pem(&certificate));
        let channel = endpoint("https").tls_config(tls).unwrap().connect_lazy();
        KvClient::new(channel.clone()).put(put.clone()).await.unwrap();
        let listed = ClusterClient::new(channel).member_list(MemberListRequest::default()).await.unwrap();
        assert!(listed.into_inner().members[0].client_ur_ls[0].starts_with("https://"));
        KvClient::new(endpoint("http").connect_lazy()).put(put.clone()).await.unwrap_err();
    }
}
