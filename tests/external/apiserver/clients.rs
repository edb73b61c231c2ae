//! GroupClients: their Secrets, who can declare them, and their revocation.

use std::net::SocketAddr;
use std::process::Command;
use std::time::{Duration, Instant};

use axum::http::StatusCode;
use k8s_openapi::api::core::v1::Secret;
use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyIdMethod, KeyPair, SanType, date_time_ymd,
};
use serde_json::{Value, json};
use synod_controller::channel::{ClientCertificate, NodeTls};
use synod_controller::membership::AdminChannel;
use synod_grants::ClientIdentity;
use synod_harness::ports::unique_address;
use synod_harness::{check, eventually_blocking};
use synod_proto::controller::v1::controller_client::ControllerClient;
use synod_proto::controller::v1::{GetAdminCertificateRequest, GetGrantRequest};
use synod_types::AccessLevel;
use tempfile::TempDir;

use crate::control_plane::{ControlPlane, Operator, Process};
use crate::objects::complete;
use crate::proxy::{Decision, RecordedRequest};
use crate::test_cluster::TestCluster;

const CRDS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../crds");

fn manifest(kind: &str, name: &str, spec: Value) -> String {
    json!({"apiVersion": synod_api::API_VERSION, "kind": kind, "metadata": {"name": name}, "spec": spec})
        .to_string()
}

fn create_group(plane: &ControlPlane, name: &str, security: Value) {
    plane.apply(&manifest(
        "PartitionGroup",
        name,
        json!({"partitions": 1, "replicas": 1, "security": security}),
    ));
}

fn declare(plane: &ControlPlane, name: &str, group: &str, access: &str) {
    let spec = json!({"group": group, "applications": [{"name": "orders", "access": access}]});
    plane.apply(&manifest("GroupClient", name, spec));
}

/// Waits until a condition of the current generation has a reason.
#[track_caller]
fn wait_for(plane: &ControlPlane, object: &str, type_: &str, reason: &str) {
    plane.wait(object, |object| {
        let mut conditions = object["status"]["conditions"].as_array().into_iter().flatten();
        object["status"]["observedGeneration"] == object["metadata"]["generation"]
            && conditions.any(|it| it["type"] == type_ && it["reason"] == reason)
    });
}

/// An entry of a Secret. Empty if it is missing.
fn entry(plane: &ControlPlane, secret: &str, key: &str) -> String {
    let secret =
        plane.find(&format!("secret/{secret}")).map(|it| serde_json::from_value::<Secret>(it).unwrap());
    secret.and_then(|it| String::from_utf8(it.data?.remove(key)?.0).ok()).unwrap_or_default()
}

fn identity(plane: &ControlPlane, secret: &str) -> ClientIdentity {
    ClientIdentity::of_pem(&entry(plane, secret, "tls.crt")).unwrap()
}

#[test]
fn client_gets_a_secret_or_a_condition_that_says_why_not() {
    let plane = ControlPlane::from_pool();
    let operator = plane.start_operator_with("first", &["--controller-tls=none"]);
    declare(&plane, "cart", "sample", "Write");
    wait_for(&plane, "groupclient/cart", "Ready", "GroupNotFound");
    create_group(&plane, "sample", json!({}));
    wait_for(&plane, "groupclient/cart", "Ready", "Reconciled");
    let first = identity(&plane, "cart");
    assert_eq!((&*first.group, &*first.name, first.level), ("default/sample", "cart", None));
    assert_eq!(first.applications, [("orders".to_owned(), AccessLevel::Write)].into());
    assert_eq!(entry(&plane, "cart", "addresses"), "sample.default.svc:5678\n");
    assert_eq!(entry(&plane, "cart", "ca.crt"), entry(&plane, "sample-p0-tls", "ca.crt"));
    plane.wait("groupclient/cart", |client| client["status"]["expiresAt"].is_string());
    let table = plane.kubectl(&["get", "gclient"]);
    let columns = Vec::from_iter(table.split_whitespace().take(12));
    assert_eq!(
        columns.join(" "),
        "NAME GROUP READY REASON SECRET EXPIRES AGE cart sample True Reconciled cart"
    );
    plane.assert_no_writes(&operator, 12);

    let key = entry(&plane, "cart", "tls.key");
    plane.kubectl(&["patch", "secret/cart", r#"--patch={"stringData": {"tls.key": "broken"}}"#]);
    eventually_blocking("a new key", || {
        check(entry(&plane, "cart", "tls.key"), |new| new.len() > 99 && *new != key)
    });
    plane.kubectl(&["delete", "secret/cart", "--wait=false"]);
    plane.wait("secret/cart", Value::is_object);
    assert_eq!(identity(&plane, "cart"), first);

    plane.kubectl(&["create", "secret", "generic", "own", "--from-literal=password=abc"]);
    for name in ["own", "sample-ca"] {
        declare(&plane, name, "sample", "Read");
        wait_for(&plane, &format!("groupclient/{name}"), "Stalled", "SecretTaken");
        assert_eq!(entry(&plane, name, "tls.key"), "");
    }
    create_group(&plane, "plain", json!({"tls": {"type": "PlainText"}}));
    declare(&plane, "till", "plain", "Read");
    wait_for(&plane, "groupclient/till", "Stalled", "PlainText");
    create_group(&plane, "sample", json!({"revoked": [{"certificate": "cart"}]}));
    wait_for(&plane, "groupclient/cart", "Stalled", "Revoked");
}

#[test]
fn user_can_declare_only_permissions_that_the_user_has() {
    let plane = ControlPlane::from_pool();
    let allow = |role: &str, verbs: &str, resource: &str, names: &[String]| {
        let names = names.iter().map(|name| format!("--resource-name={name} ")).collect::<Vec<_>>().concat();
        let role_and_binding = format!(
            "kubectl create role {role} --verb={verbs} --resource={resource} {names}&& \
             kubectl create rolebinding {role} --role={role} --user=alice"
        );
        plane.shell(&role_and_binding).unwrap();
    };
    let many = Vec::from_iter((0..16).map(|number| format!("a{number}")));
    let data = "partitiongroups.synod.dev/data";
    allow("declare", "get,create,patch", "groupclients.synod.dev", &[]);
    allow("read", "get", data, &["sample".to_owned()]);
    allow("write", "update", data, &Vec::from_iter(many.iter().map(|name| format!("sample/{name}"))));
    let as_alice = |spec: Value| {
        let output =
            plane.run(&["--as=alice", "apply", "-f", "-"], Some(&manifest("GroupClient", "cart", spec)));
        if output.status.success() { Ok(()) } else { Err(String::from_utf8(output.stderr).unwrap()) }
    };
    let writes = |names: &[String]| {
        let applications = Vec::from_iter(names.iter().map(|name| json!({"name": name, "access": "Write"})));
        json!({"group": "sample", "access": "Read", "applications": applications})
    };
    eventually_blocking("the roles are in effect", || as_alice(writes(&many)));
    allow("etcd", "get", "partitiongroups.synod.dev/etcd", &["sample".to_owned()]);
    let mut with_etcd = writes(&many);
    with_etcd["etcd"] = json!("Read");
    eventually_blocking("the role for etcd is in effect", || as_alice(with_etcd.clone()));
    let last_is_foreign = [&many[..15], &["other".to_owned()]].concat();
    let deletes = json!({"group": "sample", "applications": [{"name": "a0", "access": "Delete"}]});
    for (spec, expected) in [
        (
            json!({"group": "sample", "access": "Write"}),
            "verb update for partitiongroups.synod.dev/data with the name sample\n",
        ),
        (
            json!({"group": "sample", "access": "Read", "etcd": "Write"}),
            "verb update for partitiongroups.synod.dev/etcd with the name sample",
        ),
        (writes(&last_is_foreign), "spec.applications[15]: you cannot give a permission that you lack"),
        (deletes, "verb delete for partitiongroups.synod.dev/data with the name sample/a0"),
    ] {
        let error = as_alice(spec).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
    as_alice(json!({"group": "sample", "applications": [{"name": "other", "access": "Read"}]})).unwrap();
    declare(&plane, "cart", "sample", "Delete");
    plane.kubectl(&["--as=alice", "label", "groupclient/cart", "team=shop"]);
    plane.kubectl(&["delete", "groupclient/cart"]);
    assert!(
        as_alice(json!({"group": "other", "access": "Read"})).unwrap_err().contains("with the name other")
    );
}

#[test]
fn operator_works_without_the_definition_and_issues_nothing_without_the_policy() {
    let plane = ControlPlane::from_pool();
    let [definition, policy] =
        ["groupclients", "groupclients-policy"].map(|name| format!("{CRDS}/{name}.yaml"));
    plane.kubectl(&["delete", "-f", &definition, "-f", &policy]);
    let _operator = plane.start_operator_with("first", &["--controller-tls=none"]);
    create_group(&plane, "sample", json!({}));
    plane.wait("statefulset/sample-p0", Value::is_object);

    plane.kubectl(&["apply", "-f", &definition]);
    eventually_blocking("the definition is served", || plane.shell("kubectl get groupclients"));
    declare(&plane, "cart", "sample", "Write");
    wait_for(&plane, "groupclient/cart", "Ready", "PolicyMissing");
    assert!(plane.find("secret/cart").is_none());
    plane.kubectl(&["apply", "-f", &policy]);
    wait_for(&plane, "groupclient/cart", "Ready", "Reconciled");
}

#[test]
fn group_with_a_certificate_of_the_user_has_clients_and_gets_its_revocation_list() {
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let (ca_key, key) = (KeyPair::generate().unwrap(), KeyPair::generate().unwrap());
    let ca = params.self_signed(&ca_key).unwrap().pem();
    let issuer = Issuer::new(params, ca_key);
    let mut params = CertificateParams::new(["*.sample-p0-peers.default.svc".to_owned()]).unwrap();
    params.subject_alt_names.push(SanType::URI("synod://default/sample".try_into().unwrap()));
    params.extended_key_usages =
        vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
    let certificate = params.signed_by(&key, &issuer).unwrap().pem();
    let list = CertificateRevocationListParams {
        this_update: date_time_ymd(2020, 1, 1),
        next_update: date_time_ymd(2090, 1, 1),
        crl_number: 1.into(),
        issuing_distribution_point: None,
        revoked_certs: Vec::new(),
        key_identifier_method: KeyIdMethod::Sha256,
    };
    let list = list.signed_by(&issuer).unwrap().pem().unwrap();

    let plane = ControlPlane::from_pool();
    let _operator = plane.start_operator_with("first", &["--controller-tls=none"]);
    let data = json!({"tls.crt": certificate, "tls.key": key.serialize_pem(), "ca.crt": ca});
    plane.apply(
        &json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "mine"}, "stringData": data})
            .to_string(),
    );
    create_group(&plane, "sample", json!({"tls": {"type": "Secret", "secretName": "mine"}}));
    declare(&plane, "cart", "sample", "Write");
    wait_for(&plane, "groupclient/cart", "Ready", "Reconciled");
    assert_eq!(entry(&plane, "cart", "addresses"), "sample-p0-0.sample-p0-peers.default.svc:5678\n");
    assert!(entry(&plane, "cart", "ca.crt").contains(&ca));

    let patch = |patch: Value| plane.kubectl(&["patch", "secret/mine", "--patch", &patch.to_string()]);
    let mounted = || entry(&plane, "sample-p0-tls", "ca.crl");
    patch(json!({"stringData": {"ca.crl": list}}));
    eventually_blocking("the replicas have the list", || mounted() == list);
    patch(json!({"stringData": {"ca.crl": &list[..list.len() / 2]}}));
    wait_for(&plane, "partitiongroup/sample", "CertificatesReady", "CertificateRejected");
    assert_eq!(mounted(), list);
    patch(json!({"data": {"ca.crl": null}}));
    eventually_blocking("the list is removed", || mounted().is_empty());
}

/// The only node of the group `sample`, as a real process with a pod.
struct Node {
    _process: Process,
    _directory: TempDir,
    admin: AdminChannel,
}

impl Node {
    fn start(plane: &ControlPlane) -> Self {
        plane.wait("statefulset/sample-p0", Value::is_object);
        let (directory, ip) = (tempfile::tempdir().unwrap(), unique_address());
        for file in ["ca.crt", "tls.crt", "tls.key"] {
            std::fs::write(directory.path().join(file), entry(plane, "sample-p0-tls", file)).unwrap();
        }
        let at = |port| SocketAddr::from((ip, port)).to_string();
        let mut node = Command::new(synod_tests::running::binary());
        node.args(["node", "--name=default/sample-p0-0", "--data-dir=data", "--tls-dir=."])
            .current_dir(&directory);
        node.args(["--client-listen", &at(5678), "--peer-listen", &at(5680), "--admin-listen", &at(5681)]);
        let process = Process::start(node.args(["--metrics-listen", &at(0)]), &directory.path().join("log"));

        let set = plane.find("statefulset/sample-p0").unwrap();
        let mut pod = set["spec"]["template"].clone();
        (pod["apiVersion"], pod["kind"], pod["metadata"]["name"]) =
            (json!("v1"), json!("Pod"), json!("sample-p0-0"));
        pod["metadata"]["ownerReferences"] = json!([{"apiVersion": "apps/v1", "kind": "StatefulSet", "name": "sample-p0", "uid": set["metadata"]["uid"]}]);
        pod["spec"]["volumes"].as_array_mut().unwrap().push(json!({"name": "data", "emptyDir": {}}));
        plane.apply(&pod.to_string());
        let status = json!({"status": {"phase": "Running", "podIP": ip}}).to_string();
        plane.kubectl(&[
            "patch",
            "pod/sample-p0-0",
            "--subresource=status",
            "--type=merge",
            "--patch",
            &status,
        ]);

        let [certificate, key, ca_pem] =
            ["tls.crt", "tls.key", "ca.crt"].map(|it| entry(plane, "sample-admin-tls", it));
        let server_name = Some("sample.default.svc".to_owned());
        let (tls, address) =
            (NodeTls { ca_pem, server_name, client: Some(ClientCertificate { certificate, key }) }, at(5681));
        let admin = complete(async move { AdminChannel::with_tls(&address, Some(&tls)).unwrap() });
        Self { _process: process, _directory: directory, admin }
    }

    /// Waits until its list has these names and times.
    #[track_caller]
    fn wait_for_list(&self, expected: &[(&str, u64)]) {
        let started = Instant::now();
        eventually_blocking("the node has the list", || {
            let admin = self.admin.clone();
            let status = complete(async move { admin.status(Duration::from_secs(5)).await });
            let entries = status.map_err(|error| error.to_string())?.revocations.ok_or("no list")?.entries;
            let is_expected =
                entries.iter().map(|it| (&*it.name, it.issued_before_ms)).eq(expected.iter().copied());
            if is_expected { Ok(()) } else { Err(format!("{entries:?}")) }
        });
        println!("figure: the node had {expected:?} after {:.1?}", started.elapsed());
    }
}

#[test]
fn node_gets_the_revocations_of_the_spec_and_of_clients_that_were_deleted_without_an_operator() {
    let plane = ControlPlane::from_pool();
    let start = || plane.start_operator_with("first", &["--controller-tls=none"]);
    let operator = start();
    create_group(&plane, "sample", json!({}));
    let [cart, till] = ["cart", "till"].map(|name| {
        declare(&plane, name, "sample", "Write");
        wait_for(&plane, &format!("groupclient/{name}"), "Ready", "Reconciled");
        (name, identity(&plane, name).issued_ms + 1_000)
    });
    let node = Node::start(&plane);
    node.wait_for_list(&[]);
    plane.kubectl(&["delete", "groupclient/cart"]);
    node.wait_for_list(&[cart]);
    create_group(&plane, "sample", json!({"revoked": [{"user": "bob"}]}));
    node.wait_for_list(&[("bob", 0), cart]);
    wait_for(&plane, "partitiongroup/sample", "RevocationsApplied", "Reconciled");

    drop(operator);
    plane.kubectl(&["--namespace=synod-system", "delete", "lease/synod-operator"]);
    // This cluster has no garbage collector, so the Secret of the earlier client stays.
    plane.kubectl(&["delete", "groupclient/till"]);
    declare(&plane, "till", "sample", "Read");
    create_group(&plane, "sample", json!({}));
    let _operator = start();
    // The spec is an older one, as after a revert in Git.
    node.wait_for_list(&[("bob", 0), cart, till]);
    wait_for(&plane, "partitiongroup/sample", "RevocationsApplied", "NotLifted");
    plane.wait("partitiongroup/sample", |group| group["status"]["revokedUsers"] == json!(["bob"]));
    let now = format!("{:.0}", k8s_openapi::jiff::Timestamp::now());
    create_group(&plane, "sample", json!({"revoked": [{"user": "bob", "liftedAt": now}]}));
    node.wait_for_list(&[cart, till]);
    wait_for(&plane, "partitiongroup/sample", "RevocationsApplied", "Reconciled");
    plane.wait("partitiongroup/sample", |group| group["status"]["revokedUsers"].is_null());
    wait_for(&plane, "groupclient/till", "Ready", "Reconciled");
    assert!(identity(&plane, "till").issued_ms >= till.1);
    drop(node);
    wait_for(&plane, "partitiongroup/sample", "RevocationsApplied", "MembersMissing");
}

#[test]
fn bug_client_is_revoked_with_its_definition_but_not_by_the_404_of_a_proxy() {
    let cluster = TestCluster::start();
    let TestCluster { plane, proxy, .. } = &cluster;
    cluster.create_group_with_tls();
    declare(plane, "cart", "sample", "Write");
    wait_for(plane, "groupclient/cart", "Ready", "Reconciled");
    let is_revoked = || {
        let ledger: Value = serde_json::from_str(&entry(plane, "sample-ca", "clients.json")).unwrap();
        ledger["revoked"]["cart"].is_number()
    };

    for fails_discovery in [false, true] {
        proxy.decide(move |request| match request.path.as_str() {
            path if path.contains("/groupclients") && request.watches() => Decision::ExpireWatch,
            path if path.contains("/groupclients") => Decision::Fail(StatusCode::NOT_FOUND),
            path if path.ends_with(synod_api::API_VERSION) && fails_discovery => {
                Decision::Fail(StatusCode::NOT_FOUND)
            }
            _ => Decision::Forward,
        });
        let began = tokio::time::Instant::now();
        proxy.cut_watches();
        let is_question = |it: &RecordedRequest| !it.writes() && it.path.ends_with("/groupclients/cart");
        // The operator asks again only after it has acted on the first answer.
        eventually_blocking("the operator has asked twice", || {
            is_revoked() || proxy.requests_since(began, is_question).len() >= 2
        });
        assert!(!is_revoked(), "the client still exists");
    }

    plane.kubectl(&["delete", "-f", &format!("{CRDS}/groupclients.yaml")]);
    proxy.decide(|_| Decision::Forward);
    eventually_blocking("the client is revoked", is_revoked);
}

/// The errors with which the operator answers requests for a grant and for the certificate of an administrator.
fn denials(operator: &Operator, token: &str) -> [Option<String>; 2] {
    fn with<T>(token: &str, message: T) -> tonic::Request<T> {
        let mut request = tonic::Request::new(message);
        request.metadata_mut().insert("authorization", format!("Bearer {token}").parse().unwrap());
        request
    }
    let (url, token) = (operator.controller.replace("https", "http"), token.trim().to_owned());
    complete(async move {
        let mut client = ControllerClient::new(tonic::transport::Endpoint::new(url).unwrap().connect_lazy());
        let grant = client.get_grant(with(&token, GetGrantRequest::default())).await.err();
        let admin =
            client.get_admin_certificate(with(&token, GetAdminCertificateRequest::default())).await.err();
        [grant, admin].map(|error| error.map(|it| it.message().to_owned()))
    })
}

#[test]
fn administration_requires_update_and_a_revoked_user_gets_no_credential() {
    let plane = ControlPlane::from_pool();
    let by_default = plane.start_operator_with("first", &["--controller-tls=none"]);
    let with_option =
        plane.start_operator_with("second", &["--controller-tls=none", "--admin-requires-update"]);
    create_group(&plane, "sample", json!({}));
    let [getter, updater] = ["get", "update"].map(|verb| {
        let commands = format!(
            "kubectl create serviceaccount {verb} && \
             kubectl create role {verb} --verb={verb} --resource=partitiongroups.synod.dev/admin && \
             kubectl create rolebinding {verb} --role={verb} --serviceaccount=default:{verb} && \
             kubectl create rolebinding {verb}-data --clusterrole=synod-client --serviceaccount=default:{verb}"
        );
        plane.shell(&commands).unwrap();
        plane.kubectl(&["create", "token", verb, "--audience=synod.dev"])
    });
    for operator in [&by_default, &with_option] {
        eventually_blocking("both are issued", || {
            check(denials(operator, &updater), |it| *it == [None, None])
        });
        let denial = denials(operator, &getter)[1].clone().expect("get must not allow administration");
        assert!(denial.contains("--verb=update --resource=partitiongroups.synod.dev/admin"), "{denial}");
    }

    let user = "system:serviceaccount:default:update";
    create_group(&plane, "sample", json!({"revoked": [{"user": user}]}));
    let is_revoked = |denial: &Option<String>| denial.as_ref().is_some_and(|it| it.contains("is revoked"));
    eventually_blocking("both are denied", || {
        check(denials(&by_default, &updater), |it| it.iter().all(is_revoked))
    });
    assert_eq!(denials(&by_default, &getter)[0], None, "another user still gets a grant");
    create_group(
        &plane,
        "sample",
        json!({"revoked": [{"user": user, "issuedBefore": "2020-01-01T00:00:00Z"}]}),
    );
    eventually_blocking("both are issued again", || {
        check(denials(&by_default, &updater), |it| *it == [None, None])
    });
}
