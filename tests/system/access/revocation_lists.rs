//! The file `ca.crl` of a node.

use std::fs;
use std::path::PathBuf;

use futures::FutureExt as _;
use synod_grants::{Signer, signer_uri};
use synod_harness::{Certificates, GROUP, Pair, ProcessGroup, check, eventually, soon};
use synod_proto::access::v1::Grant;
use synod_proto::admin::v1::StatusRequest;
use synod_types::AccessLevel;

use super::certificates::Program;
use super::data::{grant, now_s};
use super::start_up::{process_group, refusal};

fn file(group: &ProcessGroup) -> PathBuf {
    group.tls_dir(0).unwrap().join("ca.crl")
}

fn numbered(ca: &Certificates, uri: &str, serial: u64) -> Pair {
    ca.issue_with(&[uri], |params| params.serial_number = Some(serial.into()))
}

fn program(group: &ProcessGroup, ca: &Certificates, serial: u64) -> Program {
    Program::new(group, 0, Some(&numbered(ca, "synod://default/sample", serial)), None)
}

async fn until_problem(group: &ProcessGroup, is_expected: impl Fn(&str) -> bool) {
    eventually("the status has the state of the files", async || {
        let status = group.admin(0).await.status(StatusRequest {}).await.unwrap().into_inner();
        check(status.tls_problem, |problem| is_expected(problem))
    })
    .await;
}

#[tokio::test]
async fn bug_each_list_ends_the_connections_and_grants_of_its_certificates() {
    let group = process_group().started(1).await.bootstrapped(1).await;
    let ca = group.ca();
    let with_grant_of = |serial| {
        let Pair { certificate, key } = numbered(ca, &signer_uri(GROUP), serial);
        let lasting = Grant { expires_s: now_s() + 3_600, ..grant(Some(AccessLevel::Write)) };
        let signed = Signer::from_pem(&certificate, &key).unwrap().sign(&lasting).unwrap();
        Program::new(&group, 0, None, Some(signed))
    };
    let revoked = [program(&group, ca, 1), program(&group, ca, 2), with_grant_of(3)];
    let bystanders = [program(&group, ca, 4), with_grant_of(5)];
    let mut watches = Vec::new();
    for program in revoked.iter().chain(&bystanders) {
        watches.push(program.watch().await.unwrap());
    }

    fs::write(file(&group), ca.revocation_list(&[1]).0 + &ca.revocation_list(&[2, 3]).0).unwrap();
    let mut watches = watches.into_iter();
    for program in &revoked {
        soon("the watch of a revoked certificate ends", watches.next().unwrap()).await;
        program.put().await.unwrap_err();
    }
    for program in &bystanders {
        program.put().await.unwrap();
        assert!(watches.next().unwrap().now_or_never().is_none());
    }
}

#[tokio::test]
async fn bug_list_of_a_ca_does_not_lock_out_its_successor_with_the_same_name() {
    let group = process_group();
    let old = group.ca().clone();
    let new = Certificates::for_host(group.address);
    fs::write(file(&group).with_file_name("ca.crt"), old.pem() + &new.pem()).unwrap();
    fs::write(file(&group), old.revocation_list(&[1]).0 + &new.revocation_list(&[2]).0).unwrap();
    let group = group.started(1).await.bootstrapped(1).await;
    for (ca, revoked) in [(&old, 1), (&new, 2)] {
        program(&group, ca, 3).put().await.unwrap();
        program(&group, ca, revoked).put().await.unwrap_err();
    }
}

#[tokio::test]
async fn bug_running_node_keeps_its_list_until_a_valid_one_replaces_it() {
    let group = process_group();
    let ca = group.ca().clone();
    let (_, list) = ca.revocation_list(&[1]);
    fs::write(file(&group), &list).unwrap();
    let group = group.started(1).await.bootstrapped(1).await;

    fs::write(file(&group), &list[..list.len() / 2]).unwrap();
    until_problem(&group, |problem| problem.contains("ca.crl: a revocation list is incomplete")).await;
    program(&group, &ca, 1).put().await.unwrap_err();
    program(&group, &ca, 2).put().await.unwrap();

    // The other files can still change.
    let added = Certificates::for_host(group.address);
    fs::write(file(&group).with_file_name("ca.crt"), ca.pem() + &added.pem()).unwrap();
    fs::remove_file(file(&group)).unwrap();
    until_problem(&group, |problem| problem.contains("ca.crl: the file is gone")).await;
    program(&group, &ca, 1).put().await.unwrap_err();
    program(&group, &added, 2).put().await.unwrap();

    fs::write(file(&group), ca.revocation_list(&[]).0).unwrap();
    until_problem(&group, str::is_empty).await;
    program(&group, &ca, 1).put().await.unwrap();
}

#[tokio::test]
async fn bug_node_does_not_start_with_an_unusable_list() {
    let group = process_group();
    let (list, _) = group.ca().revocation_list(&[1]);
    for content in ["", &list[..200], &(list.clone() + &list[..200])] {
        fs::write(file(&group), content).unwrap();
        let error = refusal(group.config(0)).await;
        assert!(error.contains("0-tls/ca.crl") && error.contains("copy the list"), "{error}");
    }
    fs::remove_file(file(&group)).unwrap();
    std::os::unix::fs::symlink("missing", file(&group)).unwrap();
    let error = refusal(group.config(0)).await;
    assert!(error.contains("cannot read") && error.contains("0-tls/ca.crl"), "{error}");
}
