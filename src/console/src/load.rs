//! The busiest and the largest applications, primitives and clients of a group.

use std::collections::BTreeSet;

use futures::{StreamExt as _, stream};
use serde_json::{Value, json};
use synod_proto::admin::v1::{Account, TopRequest, TopResponse};
use synod_types::{DEFAULT_APPLICATION, Error, ErrorCode, PrimitiveKind};

use crate::groups;
use crate::parameters::Parameters;
use crate::viewer::Viewer;

/// How many of the busiest and of the largest rows a table has.
const ROWS: usize = 10;

/// How many nodes are asked at a time.
const CALLS_MAX: usize = 64;

/// The sum of the accounts of all nodes that respond.
pub(crate) async fn get(viewer: &Viewer<'_>, mut parameters: Parameters) -> Result<Value, Error> {
    let key = parameters.group()?;
    let application = parameters.application()?;
    parameters.finish()?;
    groups::find(viewer, &key).await?;
    // The nodes of a group without access control return all applications.
    let only = match application {
        None if !viewer.reads_all(&key).await? => Some(DEFAULT_APPLICATION.to_owned()),
        application => application,
    };
    let (access, _) = viewer.data(&key, only.as_deref().unwrap_or(DEFAULT_APPLICATION)).await?;
    let request = TopRequest {
        group: format!("{}/{}", key.0, key.1),
        application: only.unwrap_or_default(),
        finds_leaders: false,
    };
    let members = access.group.partitions.iter().flat_map(|partition| &partition.members);
    let addresses = BTreeSet::from_iter(members.map(|it| it.endpoint.as_str()).filter(|it| !it.is_empty()));
    let calls =
        Vec::from_iter(addresses.iter().map(|it| viewer.console.nodes.top(it, &access, request.clone())));
    let responses: Vec<_> = stream::iter(calls).buffer_unordered(CALLS_MAX).collect().await;
    let (parts, mut errors): (Vec<_>, Vec<_>) = responses.into_iter().partition(Result::is_ok);
    if parts.is_empty() {
        let error = errors.pop().and_then(Result::err);
        return Err(
            error.unwrap_or_else(|| Error::new(ErrorCode::Unavailable, "the group has no members yet"))
        );
    }
    let top = TopResponse::sum(parts.into_iter().flatten(), ROWS);
    let [applications, primitives, clients] =
        [top.applications, top.primitives, top.clients].map(|list| Vec::from_iter(list.iter().map(row)));
    Ok(
        json!({"applications": applications, "primitives": primitives, "clients": clients, "missingNodes": errors.len()}),
    )
}

fn row(account: &Account) -> Value {
    json!({
        "application": account.application,
        "kind": PrimitiveKind::from_number(account.kind).map_or("", PrimitiveKind::as_str),
        "name": account.name,
        "program": account.program,
        "user": account.user,
        "address": account.address,
        "requests": account.requests_per_second,
        "requestBytes": account.request_bytes_per_second,
        "rejections": account.rejections_per_second,
        "waitingSeconds": account.mean_waiting_seconds(),
        "storedBytes": account.stored_bytes,
        "shareOfLimit": account.share_of_limit,
    })
}
