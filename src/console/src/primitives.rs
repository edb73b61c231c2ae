//! The list of the primitives of a group.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use futures::future::BoxFuture;
use serde_json::{Value, json};
use synod_controller::service::{GroupKey, Permission, Resource, Verb};
use synod_proto::group::v1::ListPrimitivesResponse;
use synod_proto::primitive::v1::{Description, Usage};
use synod_types::{DEFAULT_APPLICATION, Error, ErrorCode, PrimitiveKind};

use crate::parameters::{Parameters, invalid};
use crate::viewer::{Viewer, error_of};
use crate::{groups, reads};

/// About the number of primitives that a request searches. A map counts once for each of its partitions.
const SEARCHED_MAX: usize = 50_000;

/// Maximum number of primitives, and of applications, in a response.
const SHOWN_MAX: usize = 200;

/// The numbers of a primitive, by their names in responses and in the parameter `sort`.
type Number = (&'static str, fn(Usage) -> Option<u64>);
const NUMBERS: [Number; 5] = [
    ("bytes", |it| Some(it.bytes)),
    ("length", |it| it.length),
    ("backlog", |it| it.backlog),
    ("deadLetters", |it| it.dead_letters),
    ("waiters", |it| it.waiters),
];

/// Some parts of primitives, and whether they are all.
type Found = (Vec<Description>, bool);

/// Calls `synod_controller::service::first_parts`.
pub(crate) type Lister =
    Box<dyn Fn(GroupKey, String, usize) -> BoxFuture<'static, Result<Found, Error>> + Send + Sync>;

/// The primitives whose name contains the filter, sorted by a number, then by application and name.
pub(crate) async fn list(viewer: &Viewer<'_>, mut parameters: Parameters) -> Result<Value, Error> {
    let (key, application) = (parameters.group()?, parameters.application()?);
    let filter = parameters.text("filter").unwrap_or_default().to_lowercase();
    let kind = parameters.text("kind").map(|kind| kind.parse::<PrimitiveKind>()).transpose();
    let kind = kind.map_err(|error| invalid("kind", error.message()))?;
    let sort = parameters.text("sort").map(|sort| {
        let unknown = || invalid("sort", format!("use one of {}", NUMBERS.map(|(name, _)| name).join(", ")));
        NUMBERS.into_iter().find(|(name, _)| *name == sort).ok_or_else(unknown)
    });
    let sort = sort.transpose()?;
    parameters.finish()?;
    groups::find(viewer, &key).await?;
    let (found, is_complete) =
        match viewer.check(&Permission::new(Verb::List, Resource::Primitives, &key.0)).await {
            Ok(()) => {
                (viewer.console.list_primitives)(key, application.unwrap_or_default(), SEARCHED_MAX).await?
            }
            Err(error) if error.code() == ErrorCode::Forbidden => {
                with_grant(viewer, &key, application.as_deref().unwrap_or(DEFAULT_APPLICATION)).await?
            }
            Err(error) => return Err(error),
        };
    let applications: BTreeSet<_> = found.iter().map(|it| &it.application).collect();
    let mut matching = BTreeMap::new();
    for part in found.iter().filter(|it| it.name.to_lowercase().contains(&filter)) {
        if let Some(of_part) =
            PrimitiveKind::from_number(part.kind).filter(|it| kind.is_none_or(|kind| kind == *it))
        {
            let entry = matching.entry((&part.application, &part.name, of_part.as_str()));
            entry.and_modify(|usage| *usage = Usage::sum(*usage, part.usage)).or_insert(part.usage);
        }
    }
    let mut matching = Vec::from_iter(matching);
    matching
        .sort_by_key(|(_, usage)| Reverse(sort.zip(*usage).and_then(|((_, number), usage)| number(usage))));
    let shown = matching.iter().take(SHOWN_MAX).map(|((application, name, kind), usage)| {
        let numbers = NUMBERS.into_iter().filter_map(|(name, number)| Some((name, number((*usage)?)?.to_string())));
        let (numbers, is_upper_bound) = (BTreeMap::from_iter(numbers), usage.is_some_and(|it| it.is_upper_bound));
        json!({
            "application": application, "name": name, "kind": kind, "numbers": numbers, "isUpperBound": is_upper_bound,
            "isPaused": usage.is_some_and(|it| it.paused),
        })
    });
    Ok(json!({
        "primitives": shown.collect::<Vec<_>>(),
        "total": matching.len(),
        "isComplete": is_complete,
        "applications": applications.into_iter().take(SHOWN_MAX).collect::<Vec<_>>(),
    }))
}

/// For a viewer that can read the data of an application, but cannot list the primitives of the namespace.
async fn with_grant(viewer: &Viewer<'_>, key: &GroupKey, application: &str) -> Result<Found, Error> {
    let (mut pages, _slot) = reads::list_primitives(viewer, key, application).await?;
    let mut found = Vec::new();
    while let Some(page) = pages.message().await.map_err(|status| error_of(&status))? {
        let page: ListPrimitivesResponse =
            page.transcode_to().map_err(|error| Error::new(ErrorCode::Internal, error.to_string()))?;
        found.extend(page.primitives);
        if found.len() >= SEARCHED_MAX {
            return Ok((found, false));
        }
    }
    Ok((found, true))
}
