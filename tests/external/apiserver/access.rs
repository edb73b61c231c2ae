//! Access control of the controller service, with tokens and RBAC of a real API server.

use std::time::Duration;

use futures::StreamExt as _;
use synod_client::controller::{Controller, ControllerCa};
use synod_client::{Credentials, Error, ErrorCode};
use synod_harness::eventually;
use tokio::time::timeout;

use crate::control_plane::{ControlPlane, Operator};
use crate::pool::Pooled;

const GROUPS: &str = "
apiVersion: synod.dev/v1alpha1
kind: PartitionGroup
metadata: {name: orders, namespace: shop}
spec: {partitions: 1}
---
apiVersion: synod.dev/v1alpha1
kind: PartitionGroup
metadata: {name: books, namespace: bank}
spec: {partitions: 1}
";

/// Longer than the operator caches reviews.
const TIMEOUT: Duration = Duration::from_secs(150);

fn start() -> Pooled {
    let plane = ControlPlane::from_pool();
    for namespace in ["shop", "bank"] {
        plane.kubectl(&["create", "namespace", namespace]);
    }
    plane.kubectl(&["--namespace=shop", "create", "serviceaccount", "till"]);
    plane.apply(GROUPS);
    plane
}

fn token(plane: &ControlPlane) -> String {
    plane.kubectl(&["--namespace=shop", "create", "token", "till", "--audience=synod.dev"])
}

/// A client in a pod with these credentials.
fn client(plane: &ControlPlane, operator: &Operator, credentials: Credentials) -> Controller {
    let api_server = plane.api_server(&plane.kubectl(&["--namespace=shop", "create", "token", "till"]));
    let ca = ControllerCa::Published { api_server, namespace: "synod-system".to_owned() };
    Controller::with_ca(ca, &operator.controller, credentials).unwrap()
}

fn till(plane: &ControlPlane, operator: &Operator) -> Controller {
    client(plane, operator, Credentials::Token(token(plane)))
}

/// Repeats a request until its result is as expected.
async fn until<T>(
    request: impl AsyncFn() -> Result<T, Error>,
    is_expected: impl Fn(&Result<T, Error>) -> bool,
) -> Result<T, Error> {
    eventually("the result is as expected", async || {
        let result = request().await;
        if is_expected(&result) { Ok(result) } else { Err(result.err()) }
    })
    .await
}

fn is<T>(code: ErrorCode) -> impl Fn(&Result<T, Error>) -> bool {
    move |result| result.as_ref().is_err_and(|error| error.code() == code)
}

/// Runs the commands in an error message that grant the missing permission.
fn run_fix(plane: &ControlPlane, error: &Error) {
    for command in error.message().split('`').skip(1).step_by(2) {
        let arguments: Vec<_> = command.strip_prefix("kubectl ").unwrap().split(' ').collect();
        plane.kubectl(&arguments);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn client_finds_groups_that_rbac_allows_and_errors_contain_the_fix() {
    let plane = start();
    let operator = plane.start_operator("first");
    let till = till(&plane, &operator);

    let anonymous = client(&plane, &operator, Credentials::None);
    let request = async || anonymous.group("shop", "").await;
    until(request, is(ErrorCode::Unauthenticated)).await.unwrap_err();
    let forged = client(&plane, &operator, Credentials::Token("e30.e30.x".into()));
    let error = forged.group("shop", "").await.unwrap_err();
    assert_eq!(error.code(), ErrorCode::Unauthenticated, "{error}");

    let denied = till.group("shop", "").await.unwrap_err();
    assert_eq!(denied.code(), ErrorCode::Forbidden, "{denied}");
    run_fix(&plane, &denied);
    let found = until(async || till.group("shop", "").await, Result::is_ok).await.unwrap();
    assert_eq!(found.name, "orders");
    let listing = till.groups("shop").await.unwrap_err();
    assert_eq!(listing.code(), ErrorCode::Forbidden, "the fix allows only the denied call: {listing}");
    run_fix(&plane, &listing);
    assert_eq!(until(async || till.groups("shop").await, Result::is_ok).await.unwrap().len(), 1);
    let elsewhere = till.group("bank", "books").await.unwrap_err();
    assert_eq!(elsewhere.code(), ErrorCode::Forbidden, "{elsewhere}");
    let all = till.groups("").await.unwrap_err();
    assert_eq!(all.code(), ErrorCode::Forbidden, "{all}");
    run_fix(&plane, &all);
    let all = until(async || till.groups("").await, Result::is_ok).await.unwrap();
    assert_eq!(all.len(), 2);

    let (_, forbidden) = plane.counts();
    assert!(forbidden < 0.5, "the operator lacks permissions: {}", plane.log());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn watch_ends_when_the_role_binding_or_the_account_is_deleted() {
    let plane = start();
    let operator = plane.start_operator("first");
    let till = till(&plane, &operator);
    let binding = ["rolebinding", "till", "--clusterrole=synod-client", "--serviceaccount=shop:till"];
    for (what, code) in
        [("rolebinding", ErrorCode::Forbidden), ("serviceaccount", ErrorCode::Unauthenticated)]
    {
        plane.kubectl(&[&["--namespace=shop", "create"], &binding[..]].concat());
        let watching = async || till.watch_groups("shop", "").await;
        let mut watch = until(watching, Result::is_ok).await.unwrap_or_else(|error| panic!("{error}"));
        plane.kubectl(&["--namespace=shop", "delete", what, "till"]);
        let ended = timeout(TIMEOUT, async { while watch.next().await.is_some() {} }).await;
        ended.unwrap_or_else(|_| panic!("the {what} is deleted, but the watch continues: {}", plane.log()));
        let error = till.watch_groups("shop", "").await.err().map(|error| error.code());
        assert_eq!(error, Some(code), "{what}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn operator_without_access_control_serves_anonymous_clients() {
    let plane = start();
    let operator = plane.start_operator_with("first", &["--access=none"]);
    let anonymous = client(&plane, &operator, Credentials::None);
    let groups = async || anonymous.groups("").await;
    let both = |groups: &Result<Vec<_>, Error>| groups.as_ref().is_ok_and(|groups| groups.len() == 2);
    until(groups, both).await.unwrap();
}
