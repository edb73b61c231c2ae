//! Certificates of groups that are paused, or created again.

use synod_harness::eventually_blocking;
use synod_proto::controller::v1::GetGrantRequest;
use synod_proto::controller::v1::controller_client::ControllerClient;

use crate::control_plane::{ControlPlane, Operator};

const GROUP: &str = "
apiVersion: synod.dev/v1alpha1
kind: PartitionGroup
metadata: {name: sample}
spec: {partitions: 1}
";

/// Creates the group, and checks that its first grant is signed with its own certificate.
fn first_grant_has_the_certificate_of_the_group(plane: &ControlPlane, operator: &Operator) {
    plane.apply(GROUP);
    plane.wait("partitiongroup/sample", |group| group["status"]["caPem"].is_string());
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let token = plane.kubectl(&["create", "token", "client", "--audience=synod.dev"]);
    let grant = std::cell::OnceCell::new();
    eventually_blocking("the controller knows the group", || {
        let request =
            GetGrantRequest { namespace: "default".into(), name: "sample".into(), applications: Vec::new() };
        let mut request = tonic::Request::new(request);
        request.metadata_mut().insert("authorization", format!("Bearer {}", token.trim()).parse().unwrap());
        let response = runtime.block_on(async {
            let mut client =
                ControllerClient::connect(operator.controller.replace("https", "http")).await.ok()?;
            client.get_grant(request).await.ok()
        });
        response.is_some_and(|response| grant.set(response.into_inner().grant).is_ok())
    });
    let read = r"kubectl get secret sample-admin-tls -o 'jsonpath={.data.tls\.crt}' | base64 -d | openssl x509 -outform der";
    let certificate = plane.shell(&format!("{read} | od -An -v -tu1")).unwrap();
    let certificate: Vec<u8> = certificate.split_whitespace().map(|byte| byte.parse().unwrap()).collect();
    assert!(grant.get().unwrap().windows(certificate.len()).any(|part| part == certificate));
}

#[test]
fn bug_certificates_are_valid_after_a_group_is_created_again_and_while_it_is_paused() {
    let plane = ControlPlane::from_pool();
    let operator = plane.start_operator_with("first", &["--controller-tls=none"]);
    plane.kubectl(&["create", "serviceaccount", "client"]);
    plane.kubectl(&[
        "create",
        "rolebinding",
        "client",
        "--clusterrole=cluster-admin",
        "--serviceaccount=default:client",
    ]);
    first_grant_has_the_certificate_of_the_group(&plane, &operator);
    plane.kubectl(&["delete", "partitiongroup/sample"]);
    // This cluster has no garbage collector.
    plane.kubectl(&["delete", "secrets,services,sa,pdb,netpol,sts", "--selector=synod.dev/group=sample"]);
    first_grant_has_the_certificate_of_the_group(&plane, &operator);

    plane.kubectl(&[
        "patch",
        "partitiongroup/sample",
        "--type=merge",
        r#"--patch={"spec": {"paused": true}}"#,
    ]);
    plane.wait("partitiongroup/sample", |group| group["status"]["observedGeneration"] == 2);
    plane.kubectl(&["delete", "service/sample"]);
    // The certificate of the operator is not valid for replicas, so it needs a renewal there.
    let invalid = plane.find("secret/sample-admin-tls").unwrap()["data"].clone();
    let patch = serde_json::json!({"data": invalid}).to_string();
    plane.kubectl(&["patch", "secret/sample-p0-tls", "--type=merge", "--patch", &patch]);
    plane.wait("secret/sample-p0-tls", |secret| secret["data"]["tls.crt"] != invalid["tls.crt"]);
    assert!(plane.find("service/sample").is_none(), "the operator changes nothing else");

    // As after a restore from a backup.
    let ca = plane.find("secret/sample-ca").unwrap()["data"].clone();
    plane.kubectl(&["patch", "secret/sample-ca", r#"--patch={"metadata": {"ownerReferences": null}}"#]);
    plane.wait("secret/sample-ca", |secret| secret["metadata"]["ownerReferences"].is_array());
    assert_eq!(plane.find("secret/sample-ca").unwrap()["data"], ca);
}

#[test]
fn etcd_clients_get_a_certificate_of_their_own_that_is_renewed() {
    const SECRET: &str = "secret/sample-etcd-client-tls";
    let plane = ControlPlane::from_pool();
    let _operator = plane.start_operator("first");
    plane.apply(GROUP);
    plane.wait("partitiongroup/sample", |group| group["status"]["caPem"].is_string());
    assert!(plane.find(SECRET).is_none());

    plane.apply(&GROUP.replace("partitions: 1", "partitions: 1, etcd: {allowedOrigins: ['http://a']}"));
    plane.wait(SECRET, |secret| secret["type"] == "kubernetes.io/tls");
    let names = || {
        let read = format!(r"kubectl get {SECRET} -o 'jsonpath={{.data.tls\.crt}}' | base64 -d");
        plane.shell(&format!("{read} | openssl x509 -noout -ext subjectAltName | tail -n 1")).unwrap()
    };
    assert_eq!(names().trim(), "URI:synod://default/sample/etcd");
    let of_replicas = plane.find("secret/sample-p0-tls").unwrap()["data"].clone();
    assert_eq!(plane.find(SECRET).unwrap()["data"]["ca.crt"], of_replicas["ca.crt"]);

    // Like an expired certificate, this one is not valid for the client.
    let patch = serde_json::json!({"data": of_replicas}).to_string();
    plane.kubectl(&["patch", SECRET, "--type=merge", "--patch", &patch]);
    plane.wait(SECRET, |secret| secret["data"]["tls.key"] != of_replicas["tls.key"]);
    assert_eq!(names().trim(), "URI:synod://default/sample/etcd");

    plane.kubectl(&["create", "secret", "generic", "other-etcd-client-tls", "--from-literal=own=abc"]);
    plane.apply(&GROUP.replace("sample", "other").replace("partitions: 1", "partitions: 1, etcd: {}"));
    plane.wait("partitiongroup/other", |group| group["status"]["caPem"].is_string());
    let status = plane.find("partitiongroup/other").unwrap()["status"].to_string();
    assert!(!status.contains("other-etcd-client-tls"), "{status}");
    assert_eq!(
        plane.find("secret/other-etcd-client-tls").unwrap()["data"],
        serde_json::json!({"own": "YWJj"})
    );
}

#[test]
fn bug_new_secret_of_the_replicas_trusts_the_certificate_of_the_operator() {
    let plane = ControlPlane::from_pool();
    let _operator = plane.start_operator_with("first", &["--controller-tls=none"]);
    plane.apply(GROUP);
    plane.wait("partitiongroup/sample", |group| group["status"]["caPem"].is_string());
    // In the order of `kubectl delete secret --selector`, with an operator that is faster.
    for secret in ["secret/sample-admin-tls", "secret/sample-ca", "secret/sample-p0-tls"] {
        let uid = plane.find(secret).unwrap()["metadata"]["uid"].clone();
        plane.kubectl(&["delete", secret, "--wait=false"]);
        plane.wait(secret, |new| new["metadata"]["uid"] != uid);
    }
    let read = |secret, key| {
        format!(r"kubectl get secret sample-{secret} -o 'jsonpath={{.data.{key}\.crt}}' | base64 -d")
    };
    let trusted = tempfile::NamedTempFile::new().unwrap();
    let (trusted, ca, certificate) =
        (trusted.path().display(), read("p0-tls", "ca"), read("admin-tls", "tls"));
    plane.shell(&format!("{ca} >{trusted} && {certificate} | openssl verify -CAfile {trusted}")).unwrap();
}
