//! Selects an operator that responds. For a Service, kubectl always takes the same pod, which stays ready for a while after the loss
//! of its Kubernetes node.

use std::net::SocketAddr;
use std::pin::pin;
use std::time::Duration;

use futures::future::{Either, select, select_ok};
use serde_json::Value;
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};

use super::cluster::{Cluster, failure_of};
use super::forward::{Destination, Processes};
use crate::exit::{Exit, Failure};

/// Time after which the other operators are tried, too.
const HEAD_START: Duration = Duration::from_secs(2);

/// Time for which an operator that has responded is used without a check.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// Time limit for a check.
const CHECK_TIMEOUT: Duration = Duration::from_secs(5);

/// Maximum number of pods that are tried at once.
const PODS_MAX: usize = 8;

type Reached = Result<(Destination, SocketAddr), Failure>;

/// The operator that has responded last, and when.
#[derive(Default)]
pub(super) struct Operators(Mutex<Option<(Destination, Instant)>>);

impl Operators {
    /// Returns the local address for a pod of the controller's Service.
    pub(super) async fn open(
        &self,
        processes: &Processes,
        service: Destination,
    ) -> Result<SocketAddr, Failure> {
        let mut last = self.0.lock().await;
        let recent = last.as_ref().filter(|(_, at)| at.elapsed() < CHECK_INTERVAL);
        if let Some(address) = recent.and_then(|(destination, _)| processes.address(destination)) {
            return Ok(address);
        }
        let preferred = last.take().map_or_else(|| service.clone(), |(destination, _)| destination);
        let (destination, address) =
            prefer(reach(processes, preferred), reach_any(processes, &service)).await?;
        *last = Some((destination, Instant::now()));
        Ok(address)
    }
}

/// Returns the earlier success, or the failure of `first`. `second` starts only if `first` is slow or unavailable.
async fn prefer<T>(
    first: impl Future<Output = Result<T, Failure>>,
    second: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    let (mut first, second) = (pin!(first), pin!(second));
    let early = timeout(HEAD_START, first.as_mut()).await;
    let (result, second) = match early {
        Ok(result) => (result, second),
        Err(_) => match select(first, second).await {
            Either::Left(ended) => ended,
            Either::Right((Ok(found), _)) => return Ok(found),
            Either::Right((Err(_), first)) => return first.await,
        },
    };
    match result {
        Err(failure) if failure.exit == Exit::UNAVAILABLE => second.await.map_err(|_| failure),
        result => result,
    }
}

/// A new process listens only after the kubelet has responded. An older one keeps listening when the Kubernetes node is gone.
async fn reach(processes: &Processes, destination: Destination) -> Reached {
    let address = match processes.address(&destination) {
        Some(address) => check(address).await.map(|()| address)?,
        None => processes.open(destination.clone()).await?,
    };
    Ok((destination, address))
}

/// Closes a connection, and waits until the other end does so, too. A reset could end kubectl.
async fn check(address: SocketAddr) -> Result<(), Failure> {
    let closed = async {
        let mut stream = TcpStream::connect(address).await?;
        stream.shutdown().await?;
        tokio::io::copy(&mut stream, &mut tokio::io::sink()).await
    };
    match timeout(CHECK_TIMEOUT, closed).await {
        Ok(Ok(_)) => Ok(()),
        _ => Err(failure_of("the operator does not respond")),
    }
}

async fn reach_any(processes: &Processes, service: &Destination) -> Reached {
    let pods = pods_of(&processes.cluster, service).await?;
    let mut attempts = Vec::new();
    for object in ready(&pods) {
        attempts.push(Box::pin(reach(processes, Destination { object, ..service.clone() })));
    }
    if attempts.is_empty() {
        return Err(failure_of("no operator is ready"));
    }
    Ok(select_ok(attempts).await?.0)
}

/// Needs only the permissions with which kubectl forwards to a Service. They do not include its endpoints.
async fn pods_of(cluster: &Cluster, service: &Destination) -> Result<Value, Failure> {
    let namespace = format!("--namespace={}", service.namespace);
    let found = cluster.run(&["get", &service.object, &namespace, "--output=json"], b"").await?;
    let selector = selector_option(&found).ok_or_else(|| failure_of("the Service has no selector"))?;
    let pods = cluster.run(&["get", "pods", &selector, &namespace, "--output=json"], b"").await?;
    Ok(serde_json::from_str(&pods).unwrap_or_default())
}

fn selector_option(service: &str) -> Option<String> {
    let service: Value = serde_json::from_str(service).ok()?;
    let labels = service.pointer("/spec/selector")?.as_object()?.iter();
    let terms: Option<Vec<_>> =
        labels.map(|(name, value)| Some(format!("{name}={}", value.as_str()?))).collect();
    Some(format!("--selector={}", terms?.join(",")))
}

/// Returns `pod/NAME` for the ready pods in a list.
fn ready(pods: &Value) -> Vec<String> {
    let has =
        |object: &Value, field: &str, text: &str| object.get(field).and_then(Value::as_str) == Some(text);
    let name_if_ready = |pod: &Value| {
        let conditions = pod.pointer("/status/conditions")?.as_array()?;
        let is_ready = conditions.iter().any(|it| has(it, "type", "Ready") && has(it, "status", "True"));
        let name = pod.pointer("/metadata/name")?.as_str()?;
        is_ready.then(|| format!("pod/{name}"))
    };
    let items = pods.get("items").and_then(Value::as_array).into_iter().flatten();
    items.filter_map(name_if_ready).take(PODS_MAX).collect()
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;

    async fn after((seconds, result): (u64, Result<u8, &str>)) -> Result<u8, Failure> {
        tokio::time::sleep(Duration::from_secs(seconds)).await;
        result.map_err(failure_of)
    }

    #[tokio::test(start_paused = true)]
    async fn other_operators_are_tried_if_the_first_is_slow_or_unavailable() {
        let cases = [
            ((1, Ok(1)), (0, Ok(2)), (1, Ok(1))),
            ((99, Ok(1)), (1, Ok(2)), (3, Ok(2))),
            ((0, Err("no route")), (1, Ok(2)), (1, Ok(2))),
            ((3, Err("no route")), (5, Ok(2)), (7, Ok(2))),
            ((9, Ok(1)), (0, Err("Forbidden")), (9, Ok(1))),
            ((0, Err("no route")), (1, Err("other")), (1, Err("kubectl: no route"))),
            ((0, Err("Forbidden")), (1, Ok(2)), (0, Err("kubectl: Forbidden"))),
        ];
        for (first, second, (seconds, expected)) in cases {
            let start = Instant::now();
            let result = prefer(after(first), after(second)).await.map_err(|failure| failure.message);
            assert_eq!((start.elapsed().as_secs(), result), (seconds, expected.map_err(str::to_owned)));
        }
    }

    #[tokio::test]
    async fn check_fails_if_the_tunnel_listens_but_its_other_end_is_silent() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let (checked, ()) = tokio::join!(check(address), async { drop(listener.accept().await.unwrap()) });
        assert!(checked.is_ok());
        tokio::time::pause();
        assert!(check(address).await.is_err());
    }
}
