//! Certificates of replicas: renewal under load, and certificates from a Secret of the user.

use std::collections::BTreeSet;

use jiff::Timestamp;
use rcgen::{ExtendedKeyUsagePurpose, date_time_ymd};
use serde_json::{Value, json};
use synod_harness::Certificates;

use crate::kubectl::{Namespace, condition, wait_until};
use crate::workload::under_load;
use crate::{SINGLE, SMALL};

fn restarts(namespace: &Namespace) -> u64 {
    let pods = namespace.get("pods");
    let of_pod = |pod: &Value| pod["status"]["containerStatuses"][0]["restartCount"].as_u64().unwrap_or(0);
    pods["items"].as_array().unwrap().iter().map(of_pod).sum()
}

#[test]
fn certificates_are_renewed_under_load_without_restarts() {
    let namespace = Namespace::new("renewal");
    namespace.apply(SMALL);
    namespace.wait_ready("small");
    let certificate = |secret: &Value| secret["data"]["tls.crt"].as_str().unwrap_or_default().to_owned();
    let before = certificate(&namespace.get("secret/small-p0-tls"));
    let pods: BTreeSet<_> = namespace.names("pods").into_iter().collect();
    under_load(&namespace, "renewal of certificates", || {
        namespace.kubectl(&["delete", "secret/small-p0-tls"]);
        namespace.wait("secret/small-p0-tls", |secret| certificate(secret) != before);
        for pod in &pods {
            wait_until("the reload of the certificates", || {
                // A change of the pod makes the kubelet update the mounted Secret now, and not after 1 to 2 minutes.
                namespace.kubectl(&[
                    "annotate",
                    "--overwrite",
                    "pod",
                    pod,
                    &format!("at={}", Timestamp::now()),
                ]);
                let log = namespace.kubectl(&["logs", pod]);
                if log.contains("certificates reloaded") { Ok(()) } else { Err(log) }
            });
        }
        // Existing connections continue, and new ones use the new certificate.
        namespace.run_pod("tour", "localhost/tour:e2e", &[]);
    });
    assert_eq!(restarts(&namespace), 0);
    assert_eq!(condition(&namespace.get("partitiongroup/small"), "CertificatesReady").0, "True");
}

/// A Secret like those of cert-manager, with a certificate that is valid until the end of `year`.
fn secret(namespace: &str, issuer: &Certificates, year: i32) -> Value {
    let pair = issuer.issue_with(&[&format!("synod://{namespace}/small")], |params| {
        params.extended_key_usages =
            vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        params.not_after = date_time_ymd(year, 12, 31);
    });
    json!({
        "apiVersion": "v1",
        "kind": "Secret",
        "metadata": {"name": "mine"},
        "type": "kubernetes.io/tls",
        "stringData": {"tls.crt": pair.certificate, "tls.key": pair.key, "ca.crt": issuer.pem()},
    })
}

#[test]
fn certificate_of_the_user_is_used_only_if_it_is_valid() {
    let namespace = Namespace::new("secret");
    let issuer = Certificates::for_host(format!("*.small-p0-peers.{}.svc", namespace.name));
    let wait_for_rejection = |text: &str| {
        namespace.wait("partitiongroup/small", |group| {
            let (status, reason, message) = condition(group, "CertificatesReady");
            status == "False" && reason == "CertificateRejected" && message.contains(text)
        });
    };
    let security = "  security: {tls: {type: Secret, secretName: mine}}\n";
    namespace.apply(&format!("{}{security}", SMALL));
    wait_for_rejection("Secret \"mine\" not found");
    namespace.apply(&secret(&namespace.name, &issuer, 2_020).to_string());
    wait_for_rejection("the certificate expired at");
    namespace.apply(&secret(&namespace.name, &issuer, 2_090).to_string());
    let ready = namespace.wait_ready("small");
    println!("ready {:.1} s after the Secret became valid", ready.as_secs_f64());
    assert_eq!(condition(&namespace.get("partitiongroup/small"), "CertificatesReady").0, "True");
    namespace.run_pod("tour", "localhost/tour:e2e", &[]);

    let other = secret(&namespace.name, &issuer, 2_090);
    let mut mixed = secret(&namespace.name, &issuer, 2_090);
    mixed["stringData"]["tls.key"] = other["stringData"]["tls.key"].clone();
    namespace.apply(&mixed.to_string());
    wait_for_rejection("does not match the certificate");
    namespace.kubectl(&["delete", "pod/small-p0-0"]);
    namespace.wait("pod/small-p0-0", |pod| pod["status"]["containerStatuses"][0]["ready"] == true);
    namespace.run_pod("again", "localhost/tour:e2e", &[]);
    namespace.apply(&other.to_string());
    namespace.wait("partitiongroup/small", |group| condition(group, "CertificatesReady").0 == "True");
}

#[test]
fn group_names_the_missing_secret_of_its_etcd_port_and_starts_with_it() {
    let namespace = Namespace::new("etcd-secret");
    namespace.apply(&format!("{SINGLE}  etcd: {{tlsSecretName: mine}}\n"));
    namespace.wait("partitiongroup/single", |group| {
        condition(group, "Ready").2.contains("spec.etcd.tlsSecretName")
    });
    namespace.apply(&secret(&namespace.name, &Certificates::for_host("etcd.example"), 2_090).to_string());
    namespace.wait_ready("single");
}
