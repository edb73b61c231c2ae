//! A client needs only the directory of its certificate, with the address of a Service, and follows its renewal.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::symlink;
use std::sync::atomic::{AtomicU64, Ordering};

use futures::future::join_all;
use rcgen::{CertificateParams, DistinguishedName, DnType, date_time_ymd};
use serde_json::{Value, json};
use synod_grants::ClientIdentity;
use synod_harness::{Certificates, GROUP, Pair, check, eventually};
use synod_proto::access::v1::{CallerKind, Revocation, RevocationList};
use synod_proto::admin::v1::admin_client::AdminClient;
use synod_proto::admin::v1::{RevokeRequest, StatusRequest};
use synod_tests::running::{binary, command};
use synod_types::AccessLevel::{self, Read, Write};
use tempfile::TempDir;
use tokio::sync::watch;

use super::cluster::{Cluster, NODES, PARTITIONS, name_on, nodes_of};
use super::drivers::{self, Driver, Lines, Running};

const LEASE_MS: u64 = 15_000;

/// A group, its Service, and the mounted Secret of the client "cart".
struct Setup {
    cluster: Cluster,
    /// The nodes that get new connections.
    backends: watch::Sender<Vec<usize>>,
    addresses: String,
    secret: TempDir,
    /// Counts the certificates, as their time of issue.
    issued_ms: AtomicU64,
}

impl Setup {
    async fn start() -> Self {
        let (cluster, backends) = (Cluster::start().await, watch::Sender::new(NODES.collect()));
        let addresses = format!("{}\n", cluster.service(backends.subscribe()).await);
        Self { cluster, backends, addresses, secret: tempfile::tempdir().unwrap(), issued_ms: 1.into() }
    }

    /// A certificate of the current CA, for the application "default".
    fn issue(&self, level: AccessLevel, change: impl FnOnce(&mut CertificateParams)) -> Pair {
        let client = ClientIdentity {
            group: GROUP.to_owned(),
            name: "cart".to_owned(),
            issued_ms: self.issued_ms.fetch_add(1, Ordering::Relaxed) + 1,
            level: None,
            applications: BTreeMap::from([("default".to_owned(), level)]),
            etcd: None,
        };
        self.cluster.group.ca().issue_with(&[&client.uri()], |params| {
            params.distinguished_name = DistinguishedName::new();
            params.distinguished_name.push(DnType::OrganizationalUnitName, "clients");
            change(params);
        })
    }

    /// Replaces the files as the kubelet does.
    fn mount(&self, pair: &Pair, trusted: &str) {
        let dir = self.secret.path();
        let version = tempfile::Builder::new().prefix("..version").tempdir_in(dir).unwrap().keep();
        pair.write(&version, trusted);
        fs::write(version.join("addresses"), &self.addresses).unwrap();
        symlink(version, dir.join("..next")).unwrap();
        fs::rename(dir.join("..next"), dir.join("..data")).unwrap();
        for name in ["ca.crt", "tls.crt", "tls.key", "addresses"] {
            if !dir.join(name).exists() {
                symlink(format!("..data/{name}"), dir.join(name)).unwrap();
            }
        }
    }

    fn renew(&self, level: AccessLevel) {
        self.mount(&self.issue(level, |_| {}), &self.cluster.group.ca().pem());
    }

    /// Revokes the certificates so far, except for this number of the latest ones.
    async fn revoke_all_but(&self, latest: u64) {
        let before = self.issued_ms.load(Ordering::Relaxed) + 1 - latest;
        let entry = Revocation {
            kind: CallerKind::Client.into(),
            name: "cart".into(),
            issued_before_ms: before,
            since_ms: 0,
        };
        let list = Some(RevocationList { version: before, entries: vec![entry], lifts: Vec::new() });
        for node in NODES {
            self.cluster.group.admin(node).await.revoke(RevokeRequest { list: list.clone() }).await.unwrap();
        }
    }

    /// Waits until all nodes have a certificate of `server`, and accept or reject an administrator of `client`.
    async fn until_nodes(&self, server: &Certificates, client: &Certificates, accept: bool) {
        let own = client.issue(&[&format!("synod://{GROUP}")]);
        for node in NODES {
            let endpoint = server.endpoint(self.cluster.group.ports[&node].admin, Some(&own));
            let has_loaded = async || {
                let status = AdminClient::new(endpoint.connect_lazy()).status(StatusRequest {}).await;
                check(status.err(), |error| error.is_none() == accept).map(drop)
            };
            eventually("the node has loaded its files", has_loaded).await;
        }
    }

    /// Nothing listens at the address of the controller.
    async fn start_drivers(&self) -> Vec<(Driver, Value)> {
        let controller = format!("https://{}:1", self.cluster.group.address);
        let secret = self.secret.path().to_str().unwrap();
        drivers::start(&self.cluster, &[("SYNOD_CREDENTIALS", secret), ("SYNOD_CONTROLLER", &controller)])
            .await
    }

    async fn connect(&self) -> Vec<Driver> {
        let (drivers, first): (Vec<Driver>, Vec<_>) = self.start_drivers().await.into_iter().unzip();
        assert!(first.iter().all(|line| line["ready"] == true), "{first:?}");
        drivers
    }

    /// Runs the command line with only the variable. Returns its exit code and all its output.
    async fn run(&self, line: &str) -> (i32, String) {
        let mut synod = command(binary());
        let output = synod.args(line.split(' ')).env("SYNOD_CREDENTIALS", self.secret.path()).output().await;
        let output = output.unwrap();
        (output.status.code().unwrap(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
    }
}

/// A program that holds a lock and watches a map.
struct Program<'a> {
    driver: &'a Driver,
    lock: u64,
    losses: Lines,
    watch: Running<'a>,
}

impl<'a> Program<'a> {
    async fn start(driver: &'a Driver, lease_ms: u64) -> Self {
        let acquire = json!({"name": format!("lock-{}", driver.name), "leaseMs": lease_ms, "waitMs": 0});
        let (lock, acquired, losses) = driver.begin("lock.acquire", acquire).await;
        acquired.unwrap();
        Self { driver, lock, losses, watch: driver.run("map.watch", json!({"name": driver.name})).await }
    }

    /// Writes to all partitions. The watch must have no gap, and the lock must still be held.
    async fn works(&mut self, step: &str) {
        let (driver, name) = (self.driver, &self.driver.name);
        for key in (0..PARTITIONS).map(|partition| name_on(partition, step)) {
            driver.ok("map.put", json!({"name": name, "key": key, "value": ""})).await;
            assert_eq!(self.watch.next("event").await["event"]["key"], key, "{name}");
        }
        let acquire = json!({"name": format!("lock-{name}"), "leaseMs": LEASE_MS, "waitMs": 0});
        assert_eq!(
            driver.call("lock.acquire", acquire).await.unwrap_err()["code"],
            "EXPIRED",
            "{name}: {step}"
        );
        assert_eq!(driver.ok("lock.held", json!({"of": self.lock})).await["held"], true, "{name}: {step}");
        assert!(self.losses.try_recv().is_err(), "{name} reports a loss: {step}");
    }
}

async fn all_work(programs: &mut [Program<'_>], step: &str) {
    join_all(programs.iter_mut().map(|program| program.works(step))).await;
}

fn assert_rejected(driver: &Driver, error: &Value, code: &str, reason: &str) {
    let has_reason = error["message"].as_str().unwrap().contains(reason);
    assert!(error["code"] == code && error["retryable"] == false && has_reason, "{}: {error}", driver.name);
}

async fn until_all_write(drivers: &[Driver]) {
    for driver in drivers {
        let increment = async || driver.call("counter.increment", json!({"name": "hits", "delta": 1})).await;
        eventually(&format!("{} writes", driver.name), increment).await;
    }
}

/// The revocations close the connections, so only a client with the new files can continue.
#[tokio::test]
async fn client_keeps_its_lock_and_watch_through_a_renewal_and_a_change_of_the_ca() {
    let mut setup = Setup::start().await;
    setup.renew(Write);
    let drivers = setup.connect().await;
    let mut programs = join_all(drivers.iter().map(|driver| Program::start(driver, LEASE_MS))).await;
    all_work(&mut programs, "first").await;

    setup.renew(Write);
    setup.revoke_all_but(1).await;
    all_work(&mut programs, "renewed").await;

    let old = setup.cluster.group.ca().clone();
    let new = Certificates::for_host(setup.cluster.group.address);
    let both = old.pem() + &new.pem();
    let dirs = Vec::from_iter(NODES.map(|node| setup.cluster.group.tls_dir(node).unwrap()));
    let trust = |pem: &str| dirs.iter().for_each(|dir| fs::write(dir.join("ca.crt"), pem).unwrap());
    trust(&both);
    setup.mount(&setup.issue(Write, |_| {}), &both);
    setup.until_nodes(&old, &new, true).await;

    for partition in 0..PARTITIONS {
        // Both CAs have the same name.
        let name_issuer =
            |params: &mut CertificateParams| params.use_authority_key_identifier_extension = true;
        let pair = new.issue_with(&[&format!("synod://{GROUP}/{partition}")], name_issuer);
        nodes_of(partition).for_each(|node| pair.write(&dirs[node], &both));
    }
    setup.until_nodes(&new, &new, true).await;
    all_work(&mut programs, "both-cas").await;

    setup.cluster.group.ca = Some(new.clone());
    setup.renew(Write);
    setup.revoke_all_but(1).await;
    trust(&new.pem());
    setup.until_nodes(&new, &old, false).await;
    // Only the thread for locks can keep them now.
    join_all(drivers.iter().map(|driver| driver.ok("block", json!({"ms": LEASE_MS + 1_000})))).await;
    all_work(&mut programs, "new-ca").await;
}

#[tokio::test]
async fn rejected_certificate_gets_the_reason_and_works_after_its_renewal() {
    let setup = Setup::start().await;
    let expired = setup.issue(Write, |params| params.not_after = date_time_ymd(2020, 1, 1));
    setup.mount(&expired, &setup.cluster.group.ca().pem());
    for (driver, first) in setup.start_drivers().await {
        assert_rejected(&driver, &first["error"], "UNAUTHENTICATED", "expired");
    }

    setup.renew(Read);
    let drivers = setup.connect().await;
    let increment =
        async |driver: &Driver| driver.call("counter.increment", json!({"name": "hits", "delta": 1})).await;
    for driver in &drivers {
        assert_rejected(driver, &increment(driver).await.unwrap_err(), "FORBIDDEN", "cart");
    }
    // The node keeps the old connection open.
    setup.renew(Write);
    until_all_write(&drivers).await;

    let mut programs = join_all(drivers.iter().map(|driver| Program::start(driver, 60_000))).await;
    setup.revoke_all_but(0).await;
    let rejections = drivers.iter().map(async |driver| {
        let error =
            eventually("the revocation applies", async || increment(driver).await.err().ok_or("a write"))
                .await;
        assert_rejected(driver, &error, "UNAUTHENTICATED", "revoked");
    });
    join_all(rejections).await;
    setup.renew(Write);
    until_all_write(&drivers).await;
    all_work(&mut programs, "renewed").await;
}

#[tokio::test]
async fn client_of_a_service_leaves_a_node_that_is_cut_off() {
    let setup = Setup::start().await;
    let leader = setup.cluster.leader_of(0).await;
    setup.backends.send_replace(vec![leader]);
    setup.renew(Write);
    let drivers = setup.connect().await;
    let request = json!({"name": name_on(0, "hits"), "delta": 1});
    let increment =
        async || join_all(drivers.iter().map(|it| it.ok("counter.increment", request.clone()))).await;
    increment().await;

    setup.backends.send_replace(NODES.filter(|node| *node != leader).collect());
    setup.cluster.isolate(leader, true);
    increment().await;
}

#[tokio::test]
async fn commands_for_data_need_only_the_directory() {
    let setup = Setup::start().await;
    // This node has no replica of the other partition.
    setup.backends.send_replace(vec![0]);
    setup.renew(Write);
    let far = name_on(1, "far");
    for (line, code, text) in [
        (format!("map put users {far} 1"), 0, ""),
        ("map list users".to_owned(), 0, far.as_str()),
        (format!("counter increment {far}"), 0, "1"),
        (format!("counter get {far} --sequential"), 0, "1"),
        (format!("lock run {far}.lock -- echo locked"), 0, "locked"),
        ("primitive list --application default".to_owned(), 0, far.as_str()),
        ("primitive list".to_owned(), 7, "--application"),
        ("counter get hits --application other".to_owned(), 7, "other"),
        ("status".to_owned(), 2, "kubectl synod"),
        ("member list".to_owned(), 2, "only to data"),
        ("counter get hits --credentials missing".to_owned(), 2, "missing/ca.crt"),
        ("counter get hits --credentials a --controller b:1".to_owned(), 2, "use only one"),
        ("counter get hits --addresses a --tls-dir missing".to_owned(), 2, "missing/ca.crt"),
    ] {
        let (exit, output) = setup.run(&line).await;
        assert!(exit == code && output.contains(text), "{line}: {exit}: {output}");
    }
    let has_counter = async || check(setup.run("top --rows 50").await, |(_, output)| output.contains(&far));
    let (exit, output) = eventually("top shows the other partition", has_counter).await;
    assert!(exit == 0 && !output.contains("lack"), "{output}");
}
