//! Problems that end a move before the freeze, with their remedies.

use rcgen::{BasicConstraints, IsCa};
use rustix::process::Signal;
use synod_harness::Certificates;
use synod_proto::etcd::etcdserverpb::alarm_request::AlarmAction;
use synod_proto::etcd::etcdserverpb::{AlarmRequest, AlarmType, CompactionRequest, StatusRequest};
use tokio::io::{self, AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};

use super::client::put;
use super::command::Running;
use super::site::{ABORT, CONFIRMED, Plan, Site};

pub(super) async fn ends_before_the_freeze(site: &Site, command: Running, code: i32, texts: &[&str]) {
    assert!(!command.exits(code, texts).await.err.contains("step freeze"));
    site.assert_etcd_serves("unused").await;
}

#[tokio::test]
#[ignore = "needs ETCD"]
async fn compaction_or_long_key_discards_the_copy_and_the_check_lists_all_problems_with_real_etcd() {
    let site = Site::start(Plan { limits: "keyBytes: 256", ..Plan::ONE }).await;
    let mut client = site.client();
    ends_before_the_freeze(&site, site.import(&["--check"]), 0, &[]).await;

    site.paused_at("follow", CONFIRMED).await.kill().await;
    client.call(put("key", "1")).await;
    let revision = client.call(put("key", "2")).await.header.unwrap().revision;
    client.call(CompactionRequest { revision, physical: true }).await;
    ends_before_the_freeze(&site, site.import(CONFIRMED), 4, &["compaction", "repeat the command"]).await;

    let command = site.paused_at("follow", CONFIRMED).await;
    client.call(put(&"/long".repeat(60), "")).await;
    ends_before_the_freeze(&site, command, 2, &["/long/long", "limits.keyBytes"]).await;
    ends_before_the_freeze(&site, site.import(CONFIRMED), 2, &["/long/long", "limits.keyBytes"]).await;

    client
        .call(AlarmRequest {
            action: AlarmAction::Activate.into(),
            member_id: 1,
            alarm: AlarmType::Nospace.into(),
        })
        .await;
    site.import(&["--check"]).exits(2, &["NOSPACE", "limits.keyBytes"]).await;
    site.synod("keyspace put etcd key 1").succeeds().await;
    site.import(CONFIRMED).exits(2, &["already written", "NOSPACE", "limits.keyBytes"]).await;
    assert_eq!(client.alarms().await.len(), 1);
}

#[tokio::test]
#[ignore = "needs ETCD and the full effort"]
async fn data_that_outgrows_the_partition_ends_the_move() {
    let site = Site::start(Plan { limits: "stateBytes: 16Mi", ..Plan::ONE }).await;
    let (mut client, command) = (site.client(), site.paused_at("follow", CONFIRMED).await);
    for number in 0..40 {
        client.call(put(&number.to_string(), &"v".repeat(500_000))).await;
    }
    ends_before_the_freeze(&site, command, 2, &["limits.stateBytes"]).await;
    ends_before_the_freeze(&site, site.import(&["--check"]), 2, &["limits.stateBytes"]).await;
}

#[tokio::test]
#[ignore = "needs ETCD and the full effort"]
async fn urls_must_name_all_members_of_the_same_etcd() {
    let (site, other) = tokio::join!(Site::start(Plan::THREE), Site::start(Plan::ONE));
    let from = |urls: &[String]| {
        site.synod(&format!("import etcd --yes --stop-command false --from {}", urls.join(",")))
    };
    let urls = [site.url(0), site.url(1), site.url(2), other.url(0)];
    ends_before_the_freeze(&site, from(&urls[..2]), 2, &["missing from --from", &urls[2]]).await;
    ends_before_the_freeze(&site, from(&urls), 2, &["different clusters"]).await;

    site.paused_at("follow", CONFIRMED).await.kill().await;
    from(&urls[3..]).exits(4, &["another etcd"]).await;
    other.assert_etcd_serves("unused").await;
    site.import(ABORT).exits(0, &["aborted"]).await;
}

#[tokio::test]
#[ignore = "needs ETCD and the full effort"]
async fn compaction_that_overtakes_a_running_command_discards_the_copy() {
    let mut site = Site::start(Plan::ONE).await;
    let (mut client, command) = (site.client(), site.paused_at("verify", CONFIRMED).await);
    // Its watch ends, and cannot start again before the compaction.
    command.signal(Signal::STOP);
    site.restart_etcd();
    client.call(put("key", "1")).await;
    let revision = client.call(put("key", "2")).await.header.unwrap().revision;
    client.call(CompactionRequest { revision, physical: true }).await;
    command.signal(Signal::CONT);
    ends_before_the_freeze(&site, command, 4, &["compaction has overtaken", "repeat the command"]).await;
    site.import(CONFIRMED).succeeds().await;
    assert_eq!(client.header().await.revision, revision + 1);
}

/// Relays a connection to etcd, and changes the major version in its responses to 9.
async fn relay_as_version_9(client: TcpStream, address: String, version: String) -> io::Result<()> {
    let (mut requests, mut to_client) = client.into_split();
    let (mut responses, mut to_etcd) = TcpStream::connect(address).await?.into_split();
    tokio::spawn(async move { io::copy(&mut requests, &mut to_etcd).await });
    let mut bytes: Vec<u8> = Vec::with_capacity(64 << 10);
    while responses.read_buf(&mut bytes).await? > 0 {
        if let Some(start) = bytes.windows(version.len()).position(|found| found == version.as_bytes()) {
            bytes[start] = b'9';
        }
        to_client.write_all(&bytes).await?;
        bytes.clear();
    }
    Ok(())
}

#[tokio::test]
#[ignore = "needs ETCD and the full effort"]
async fn untested_version_ends_the_move() {
    let site = Site::start(Plan::ONE).await;
    let (address, version) =
        (site.url(0).replace("http://", ""), site.client().call(StatusRequest {}).await.version);
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let line =
        format!("import etcd --yes --stop-command false --from http://{}", listener.local_addr().unwrap());
    tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            tokio::spawn(relay_as_version_9(client, address.clone(), version.clone()));
        }
    });
    ends_before_the_freeze(&site, site.synod(&line), 2, &["not tested with etcd version", "snapshot file"])
        .await;
}

#[tokio::test]
#[ignore = "needs ETCD"]
async fn bug_check_covers_the_etcd_port_and_the_syntax_of_the_stop_command_with_real_etcd() {
    let site = Site::start(Plan { has_tls: true, ..Plan::ONE }).await;
    let wrong = ["--yes", "--keyspace=typo", "--application=shop", "--stop-command", "echo 'open"];
    let texts = ["correct --keyspace", "default application", "--stop-command is invalid"];
    ends_before_the_freeze(&site, site.import(&wrong), 2, &texts).await;
    let plain = format!("import etcd --check --timeout 2s --from {}", site.url(0).replace("https", "http"));
    site.synod(&plain).exits(2, &["requires TLS", "requires a client certificate"]).await;
    let allowed = ["--check", "--keyspace=typo", "--allow-port-mismatch", "--stop-command", "sh stop"];
    ends_before_the_freeze(&site, site.import(&allowed), 0, &["serves the keyspace", "passed"]).await;
}

#[tokio::test]
#[ignore = "needs ETCD"]
async fn bug_check_tries_the_certificates_of_clients_and_compares_the_settings_with_real_etcd() {
    let mut site = Site::start(Plan { has_tls: true, ..Plan::ONE }).await;
    let flags = ["--max-txn-ops=300", "--max-request-bytes=2000000", "--auto-compaction-retention=5m"];
    site.change_etcd(&flags).await;
    let other_ca = Certificates::for_host("127.0.0.1");
    other_ca.issue_with(&[], |_| {}).write(&site.path("foreign"), &other_ca.pem());
    let with = |name: &str| {
        let files = [format!("--check-cert={name}/tls.crt"), format!("--check-key={name}/tls.key")];
        site.import(&["--check", &files[0], &files[1]])
    };
    let texts = [
        "admits this command",
        "admits the client with server/tls.crt",
        "version 1",
        "--max-txn-ops 300: raise limits.transactionOperations",
        "set limits.requestBytes to 2000000",
        "--quota-backend-bytes 8000000000",
        "--max-age 5m",
        "requires a client certificate, as etcd does",
    ];
    ends_before_the_freeze(&site, with("server"), 0, &texts).await;
    ends_before_the_freeze(&site, with("foreign"), 2, &["rejects the client with foreign/tls.crt"]).await;
    let as_ca = site.ca.issue_with(&[], |params| params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained));
    as_ca.write(&site.path("as-ca"), &site.ca.pem());
    ends_before_the_freeze(&site, with("as-ca"), 2, &["rejects the client with as-ca/tls.crt", "CA:FALSE"])
        .await;

    site.etcd_tls_dir = "foreign";
    site.restart_node(0);
    let texts = ["reject the certificate of the etcd port", "--etcd-tls-dir", "--allow-port-mismatch"];
    ends_before_the_freeze(&site, site.import(CONFIRMED), 2, &texts).await;

    // etcd loads its own certificate for each connection.
    as_ca.write(&site.path("server"), &site.ca.pem());
    let unusable = site.import(&["--check", "--timeout=1s"]).ended().await;
    assert!(
        unusable.err.lines().any(|line| line.starts_with("problem: etcd at") && line.contains("CA:FALSE")),
        "{unusable:?}"
    );
}
