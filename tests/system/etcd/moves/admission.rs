//! A group that would admit more callers than etcd, or answer before it has the data, does not get the data.

use std::fs;

use synod_harness::{Certificates, eventually};

use super::bad_input::ends_before_the_freeze;
use super::client::{Client, below, put};
use super::site::{CONFIRMED, Plan, Site};

const REVOKED: u64 = 0x1234;

/// Checks that no option accepts a difference, and that one `problem:` has each text.
async fn is_refused(site: &Site, options: &[&str], texts: &[&str]) {
    let ended = site.import(&[CONFIRMED, &["--allow-port-mismatch"], options].concat()).exits(2, &[]).await;
    for text in texts {
        let is_named = ended.err.lines().any(|line| line.starts_with("problem:") && line.contains(text));
        assert!(is_named, "expected {text:?}: {ended:?}");
    }
    assert!(!ended.err.contains("step freeze"));
    site.client().call(put("probe", "")).await;
}

#[tokio::test]
#[ignore = "needs ETCD"]
async fn bug_move_ends_before_the_freeze_until_the_group_admits_no_more_than_real_etcd() {
    let mut site = Site::start(Plan { has_tls: true, ..Plan::ONE }).await;
    let (list, list_in_der) = site.ca.revocation_list(&[7, REVOKED]);
    fs::write(site.path("list.der"), list_in_der).unwrap();
    let strict = "etcd: {awaitImport: true, access: Certificate}";
    let lax = "access: Open\netcd: {access: Open, allowedOrigins: ['*']}";
    let two_cas = site.ca.pem() + &Certificates::default().pem();
    site.ca.issue(&[]).write(&site.path("port"), &two_cas);
    site.etcd_tls_dir = "port";
    site.change_group(strict, lax);
    let hosts = format!("--client-cert-allowed-hostname={}", site.host);
    site.change_etcd(&["--client-crl-file=list.der", "--cors=https://a:443", &hosts]).await;
    let texts = [
        "--client-crl-file revokes: 2",
        "client-cert-allowed-hostname",
        "set etcd.access to Certificate",
        "the client port serves the same keys",
        "trusts a CA that etcd does not",
        "etcd.allowedOrigins",
        "etcd.awaitImport",
    ];
    is_refused(&site, &[], &texts).await;
    site.assert_etcd_serves("unused").await;

    // The list of the port is out of date.
    site.ca.issue(&[]).write(&site.path("port"), &site.ca.pem());
    fs::write(site.path("port/ca.crl"), site.ca.revocation_list(&[7]).0).unwrap();
    site.change_group(lax, strict);
    site.change_etcd(&["--client-crl-file=list.der"]).await;
    is_refused(&site, &[], &["revokes: 1, such as the serial number 1234"]).await;
    is_refused(&site, &["--from-crl=absent"], &["cannot read \"absent\""]).await;

    // The node loses its list after the check, and a repeated command finds that, too.
    fs::write(site.path("port/ca.crl"), &list).unwrap();
    site.restart_node(0);
    let command = site.paused_at("verify", CONFIRMED).await;
    fs::remove_file(site.path("port/ca.crl")).unwrap();
    site.restart_node(0);
    assert!(!command.exits(2, &["revokes: 2", "etcd is not frozen"]).await.err.contains("step freeze"));
    is_refused(&site, &[], &["revokes: 2"]).await;

    fs::write(site.path("port/ca.crl"), &list).unwrap();
    site.restart_node(0);
    site.import(CONFIRMED).succeeds().await;
    site.assert_synod_serves().await;
    let client_with = |serial: u64| {
        let pair = site.ca.issue_with(&[], |params| params.serial_number = Some(serial.into()));
        Client::new(vec![site.ca.endpoint(site.url(0).replace("https://", ""), Some(&pair)).connect_lazy()])
    };
    client_with(REVOKED + 1).call(below("key")).await;
    assert!(client_with(REVOKED).attempt(below("key")).await.is_err());
}

#[tokio::test]
#[ignore = "needs ETCD and the full effort"]
async fn etcd_with_a_configuration_file_is_moved_only_with_that_file() {
    let mut site = Site::start(Plan::ONE).await;
    let url = site.url(0);
    let file = format!(
        "name: m0\ndata-dir: m0\nlisten-client-urls: {url}\nadvertise-client-urls: {url}\nlisten-peer-urls: {}\n",
        site.peer_url(0)
    );
    fs::write(site.path("etcd.yaml"), file).unwrap();
    site.change_etcd(&["--config-file=etcd.yaml"]).await;
    is_refused(&site, &[], &["--from-settings"]).await;
    ends_before_the_freeze(&site, site.import(&["--check", "--from-settings=etcd.yaml"]), 0, &["passed"])
        .await;
}

#[tokio::test]
#[ignore = "needs ETCD and the full effort"]
async fn node_that_is_down_prevents_the_freeze_but_not_the_end_of_a_pause() {
    let mut site = Site::start(Plan { has_tls: true, ..Plan::THREE }).await;
    // Waits for the feature level, which needs all nodes.
    site.import(&["--check"]).succeeds().await;
    site.kill_node(0);
    is_refused(&site, &[], &["start this node"]).await;
    site.restart_node(0);
    eventually("the node answers", async || site.import(&["--check"]).ended().await.code == Some(0)).await;
    site.paused_at("shrink", CONFIRMED).await.kill().await;
    site.kill_node(0);
    site.import(CONFIRMED).exits(0, &["cannot check the etcd port"]).await;
}

#[tokio::test]
#[ignore = "needs ETCD"]
async fn summary_needs_no_permission_for_a_keyspace_with_the_users_of_real_etcd() {
    let site = Site::start(Plan::ONE).await;
    site.client().enable_users("secret").await;
    fs::write(site.path("password"), "secret").unwrap();
    let options = [CONFIRMED, &["--from-user=root", "--from-password-file=password"]].concat();
    let summary = async || {
        serde_json::from_str::<serde_json::Value>(&site.import(&options).succeeds().await.out).unwrap()
    };
    let first = summary().await;
    assert!(first["users"] == 1 && first["authEnabled"] == true, "{first}");
    assert_eq!(summary().await["authEnabled"], true);
}
