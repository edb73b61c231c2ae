//! Gets `/metrics` from nodes.

use std::collections::BTreeMap;
use std::time::Duration;

use axum::BoxError;
use axum::body::{Body, to_bytes};
use futures::future::{Either, select};
use futures::{StreamExt as _, stream};
use hyper::client::conn::http1;
use hyper::{Request, header};
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::sample::Totals;

/// Maximum number of concurrent requests for a group.
const CONCURRENCY: usize = 8;

const TIMEOUT: Duration = Duration::from_secs(2);

/// Maximum size of a page. A node with 1,024 replicas has about 10 MiB.
const PAGE_BYTES_MAX: usize = 16 << 20;

/// The totals of the nodes that respond, by address.
pub(super) async fn all(addresses: Vec<String>, group: &str) -> BTreeMap<String, Totals> {
    let each = stream::iter(addresses).map(|address| async move {
        let totals = timeout(TIMEOUT, one(&address, group)).await.unwrap_or_else(|late| Err(late.into()));
        let totals =
            totals.inspect_err(|error| tracing::debug!(address, %error, "console cannot read metrics"));
        totals.ok().map(|totals| (address, totals))
    });
    each.buffer_unordered(CONCURRENCY).filter_map(std::future::ready).collect().await
}

async fn one(address: &str, group: &str) -> Result<Totals, BoxError> {
    let (mut sender, connection) = http1::handshake(TokioIo::new(TcpStream::connect(address).await?)).await?;
    let request = Request::get("/metrics").header(header::HOST, address).body(Body::empty())?;
    let page = Box::pin(async move {
        let response = sender.send_request(request).await?;
        if !response.status().is_success() {
            return Err(BoxError::from(response.status().to_string()));
        }
        Ok(to_bytes(Body::new(response.into_body()), PAGE_BYTES_MAX).await?)
    });
    let page = match select(page, connection).await {
        Either::Left((page, _)) => page?,
        Either::Right((_, page)) => page.await?,
    };
    Ok(Totals::parse(std::str::from_utf8(&page)?, group))
}
