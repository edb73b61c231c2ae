//! The policies of the port: access, certificates, compression, and when it opens.

use std::net::{SocketAddr, TcpListener};
use std::time::Duration;

use futures::stream;
use synod_harness::{Certificates, GROUP, Group, endpoint, eventually, soon};
use synod_node::{ClientAccess, StartError};
use synod_proto::admin::v1::StatusRequest;
use synod_proto::admin::v1::admin_client::AdminClient;
use synod_proto::etcd::etcdserverpb::cluster_client::ClusterClient;
use synod_proto::etcd::etcdserverpb::{LeaseKeepAliveRequest, MemberListRequest, PutRequest};
use synod_proto::keyspace::v1::import_request::{Abort, Begin, BeginMove, Commit, Step};
use synod_proto::keyspace::v1::{ImportRequest, ImportResponse, Source};
use synod_proto::primitive::v1::command::Operation as Write;
use synod_proto::session::v1::session_client::SessionClient;
use synod_proto::session::v1::{ClientFrame, Hello};
use synod_types::PrimitiveKind;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tonic::Code;
use tonic::codec::CompressionEncoding::Gzip;
use tonic::transport::Endpoint;

use super::{Clients, Server, Watching, options};
use crate::etcd::{FRAME_BYTES_MAX, Settings, serve};

/// A group with TLS and restricted access, and one of its followers.
async fn restricted_group() -> (Group, usize) {
    let group = Group::default().with_tls(&format!("synod://{GROUP}/0"));
    let group = group.started(3).await.bootstrapped(1).await;
    let follower = (group.leader().await + 1) % 3;
    (group, follower)
}

async fn open(
    group: &mut Group,
    node: usize,
    port: u16,
    settings: Settings,
) -> Result<SocketAddr, StartError> {
    let address = SocketAddr::new(group.address, port);
    serve(group.nodes.get_mut(&node).unwrap(), address, options(), settings).await
}

fn clients(endpoint: Endpoint) -> Clients {
    Clients::new(endpoint.connect_lazy())
}

/// Opens a stream on the port for clients.
async fn session(endpoint: Endpoint) -> Result<(), Code> {
    let hello = Some(Hello { group: GROUP.into(), ..Default::default() });
    let frames = stream::iter([ClientFrame { hello, ..Default::default() }]);
    SessionClient::new(endpoint.connect_lazy())
        .stream(synod_proto::session_stream(frames))
        .await
        .map(drop)
        .map_err(|it| it.code())
}

#[tokio::test]
async fn bug_passwords_open_no_other_port() {
    let (mut group, node) = restricted_group().await;
    let settings = Settings { access: Some(ClientAccess::Open), ..Settings::default() };
    let encrypted = open(&mut group, node, 0, settings.clone()).await.unwrap();
    let plain = open(&mut group, node, 0, Settings { plain_text: true, ..settings }).await.unwrap();
    let (_, alice) = clients(endpoint(plain)).with_users().await;
    for port in [group.ca().endpoint(encrypted, None), endpoint(plain)] {
        let mut clients = clients(port.clone());
        clients.put(&alice, "a").await.unwrap();
        assert_eq!(clients.get(&alice, "a", "").await.unwrap(), 1);
        assert_eq!(clients.put("", "a").await.unwrap_err().message(), "etcdserver: user name is empty");
        assert_eq!(session(port).await, Err(Code::Unimplemented));
    }
    assert_eq!(
        session(group.ca().endpoint(group.ports[&node].client, None)).await,
        Err(Code::Unauthenticated)
    );
    let unconfirmed = open(&mut group, node, 0, Settings { plain_text: true, ..Settings::default() }).await;
    assert!(format!("{unconfirmed:?}").contains("restricted access requires TLS"), "{unconfirmed:?}");
}

#[tokio::test]
async fn own_ca_admits_its_clients_only_to_this_port_and_is_reloaded() {
    let (mut group, node) = restricted_group().await;
    let (ca, dir) = (Certificates::for_host(group.address), group.dir.path().join("etcd-tls"));
    ca.write(&dir, &[]);
    let settings = Settings { tls_dir: Some(dir.clone()), ..Settings::default() };
    let own_port = open(&mut group, node, 0, settings.clone()).await.unwrap();
    clients(group.endpoint(own_port)).with_users().await;

    let settings = Settings { access: Some(ClientAccess::Restricted), ..settings };
    let address = open(&mut group, node, 0, settings).await.unwrap();
    let alice = |ca: &Certificates, uris: &[&str]| {
        ca.issue_with(uris, |params| params.distinguished_name.push(rcgen::DnType::CommonName, "alice"))
    };
    let mut own = clients(ca.endpoint(address, Some(&alice(&ca, &[]))));
    own.put("", "a").await.unwrap();
    assert_eq!(own.put("", "z").await.unwrap_err().code(), Code::PermissionDenied);
    let missing = clients(ca.endpoint(address, None)).put("", "a").await.unwrap_err();
    assert_eq!(missing.code(), Code::Unauthenticated, "{missing}");

    let scoped =
        clients(ca.endpoint(address, Some(&ca.client("cart", "all=read")))).put("", "a").await.unwrap_err();
    assert!(scoped.message().contains("a certificate with a scope"), "{scoped}");

    let (uri, ports) = (format!("synod://{GROUP}"), group.ports[&node]);
    for (issuer, is_of_group) in [(&ca, false), (group.ca(), true)] {
        let pair = alice(issuer, &[uri.as_str()]);
        assert_eq!(clients(ca.endpoint(address, Some(&pair))).put("", "a").await.is_err(), is_of_group);
        assert_eq!(session(group.ca().endpoint(ports.client, Some(&pair))).await.is_ok(), is_of_group);
        let mut admin = AdminClient::new(group.ca().endpoint(ports.admin, Some(&pair)).connect_lazy());
        assert_eq!(admin.status(StatusRequest {}).await.is_ok(), is_of_group);
    }

    let next = Certificates::for_host(group.address);
    next.write(&dir, &[]);
    let put = async |issuer: &Certificates| {
        clients(next.endpoint(address, Some(&alice(issuer, &[])))).put("", "a").await
    };
    eventually("the new CA applies", async || put(&next).await).await;
    put(&ca).await.unwrap_err();
}

#[tokio::test]
async fn bug_port_with_its_own_ca_applies_the_list_of_that_ca() {
    let mut server = Server::start().await;
    let ca = Certificates::for_host(server.group.address);
    let dir = server.group.dir.path().join("etcd-tls");
    ca.write(&dir, &[]);
    std::fs::write(dir.join("ca.crl"), ca.revocation_list(&[1]).0).unwrap();
    let settings =
        Settings { tls_dir: Some(dir), access: Some(ClientAccess::Restricted), ..Settings::default() };
    let address = open(&mut server.group, 0, 0, settings).await.unwrap();
    for (serial, is_admitted) in [(2, true), (1, false)] {
        let pair = ca.issue_with(&[], |params| params.serial_number = Some(serial.into()));
        assert_eq!(clients(ca.endpoint(address, Some(&pair))).put("", "a").await.is_ok(), is_admitted);
    }
}

#[tokio::test]
async fn list_of_members_can_be_public_and_have_other_urls() {
    let mut server = Server::start().await;
    let advertise_urls = vec!["https://{node}.db:2379".to_owned(), "http://db:80".to_owned()];
    let settings = Settings { advertise_urls, public_member_list: true, ..Settings::default() };
    let public = open(&mut server.group, 0, 0, settings).await.unwrap();
    server.clients().with_users().await;
    let list = async |address: SocketAddr| {
        ClusterClient::new(endpoint(address).connect_lazy()).member_list(MemberListRequest::default()).await
    };
    assert_eq!(list(server.address).await.unwrap_err().code(), Code::InvalidArgument);
    let members = list(public).await.unwrap().into_inner().members;
    assert_eq!(members[0].client_ur_ls, ["https://node-0.db:2379", "http://db:80"]);
    assert_eq!(clients(endpoint(public)).get("", "a", "").await.unwrap_err().code(), Code::InvalidArgument);
}

#[tokio::test]
async fn requests_with_gzip_are_accepted_up_to_their_inflated_size() {
    let server = Server::start().await;
    let mut clients = server.clients();
    clients.kv = clients.kv.send_compressed(Gzip);
    clients.watch = clients.watch.send_compressed(Gzip);
    let mut watching = Watching::open(&mut clients, "").await;
    assert!(watching.create("a", "").await.created);
    clients.put("", "a").await.unwrap();
    assert_eq!(watching.next().await.unwrap().events.len(), 1);
    let renewal = stream::iter([LeaseKeepAliveRequest { id: 7 }]);
    let mut renewed =
        clients.lease.send_compressed(Gzip).lease_keep_alive(renewal).await.unwrap().into_inner();
    assert_eq!(renewed.message().await.unwrap().unwrap().id, 7);
    let large = PutRequest { key: "a".into(), value: vec![0; FRAME_BYTES_MAX].into(), ..Default::default() };
    let rejected = clients.kv.put(large).await.unwrap_err();
    assert!(
        rejected.code() == Code::ResourceExhausted && rejected.message().contains("decompress"),
        "{rejected}"
    );
}

#[tokio::test]
async fn bug_port_in_use_opens_when_it_is_free_but_serves_no_empty_keyspace() {
    let mut group = Server::start().await.group;
    let other = TcpListener::bind((group.address, 0)).unwrap();
    let port = other.local_addr().unwrap().port();
    assert!(matches!(open(&mut group, 0, port, Settings::default()).await, Err(StartError::Listen(_))));
    let late = Settings { binds_late: true, ..Settings::default() };
    let address = open(&mut group, 0, port, late.clone()).await.unwrap();
    drop(other);
    eventually("the node has the port", async || TcpStream::connect(address).await).await;
    let rejected = clients(endpoint(address)).put("", "a").await.unwrap_err();
    assert!(format!("{rejected:?}").contains("awaiting an import"), "{rejected:?}");
    let plain = open(&mut group, 0, 0, Settings::default()).await.unwrap();
    clients(endpoint(plain)).put("", "a").await.unwrap();
    clients(endpoint(address)).put("", "b").await.unwrap();
    open(&mut group, 0, port, late).await.unwrap();
    soon("a node stops while it waits for a port", group.stop(0)).await;
}

#[tokio::test]
async fn port_stays_free_for_etcd_until_an_import_is_committed() {
    let Server { mut group, primitives, .. } = Server::start().await;
    let keyspace = primitives.open(PrimitiveKind::Keyspace, "etcd").unwrap();
    let send = async |import_id: u64, run: u64, step: Step| -> ImportResponse {
        let request = ImportRequest { import_id, run, step: Some(step) };
        keyspace.with_new_deadline().write(Write::KeyspaceImport(request)).await.unwrap().0
    };
    let source = Some(Source { cluster_id: 7, ..Default::default() });
    let begun = send(0, 0, Step::BeginMove(BeginMove { revision: 1, compacted_revision: 0, source })).await;
    let port = TcpListener::bind((group.address, 0)).unwrap().local_addr().unwrap().port();
    let settings = Settings { binds_late: true, await_import: true, ..Settings::default() };
    let address = open(&mut group, 0, port, settings).await.unwrap();
    let stays_closed = async || {
        let opens = eventually("the port opens", async || TcpStream::connect(address).await);
        timeout(Duration::from_millis(400), opens).await.is_err()
    };
    assert!(stays_closed().await, "during a move");
    send(begun.import_id, begun.progress.unwrap().run, Step::Abort(Abort {})).await;
    assert!(stays_closed().await, "after an abort");
    let begun = send(0, 0, Step::Begin(Begin { revision: 5, compacted_revision: 5 })).await;
    send(begun.import_id, 0, Step::Commit(Commit::default())).await;
    let put = async || clients(endpoint(address)).put("", "a").await;
    assert_eq!(eventually("the node has the port", put).await, 6);
}
