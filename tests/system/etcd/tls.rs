//! TLS for the etcd ports of `synod dev`.

use synod_harness::{Certificates, endpoint};
use synod_proto::etcd::etcdserverpb::cluster_client::ClusterClient;
use synod_proto::etcd::etcdserverpb::kv_client::KvClient;
use synod_proto::etcd::etcdserverpb::{MemberListRequest, PutRequest};

use super::server::Synod;

#[tokio::test]
async fn every_node_of_synod_dev_requires_tls_if_it_has_certificates() {
    let dir = tempfile::tempdir().unwrap();
    let ca = Certificates::default();
    ca.write(dir.path(), &[]);
    let synod = Synod::with_arguments(3, &["--etcd-tls-dir", dir.path().to_str().unwrap()]).await;
    let put = PutRequest { key: "a".into(), ..Default::default() };
    for port in synod.ports() {
        let address = format!("127.0.0.1:{port}");
        let channel = ca.endpoint(&address, None).connect_lazy();
        KvClient::new(channel.clone()).put(put.clone()).await.unwrap();
        let listed = ClusterClient::new(channel).member_list(MemberListRequest::default()).await.unwrap();
        assert!(listed.into_inner().members[0].client_ur_ls[0].starts_with("https://"));
        KvClient::new(endpoint(address).connect_lazy()).put(put.clone()).await.unwrap_err();
    }
}
