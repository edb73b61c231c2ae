//! The list of the primitives of a group.

use std::collections::BTreeSet;

use futures::future::BoxFuture;
use serde_json::{Value, json};
use synod_controller::service::{GroupKey, Permission, PrimitiveKey, Resource, Verb};
use synod_proto::group::v1::ListPrimitivesResponse;
use synod_types::{DEFAULT_APPLICATION, Error, ErrorCode, PrimitiveKind};

use crate::parameters::{Parameters, invalid};
use crate::viewer::{Viewer, error_of};
use crate::{groups, reads};

/// About the number of primitives that a request searches.
const SEARCHED_MAX: usize = 10_000;

/// Maximum number of primitives, and of applications, in a response.
const SHOWN_MAX: usize = 200;

/// Some primitives, and whether they are all.
type Found = (Vec<PrimitiveKey>, bool);

/// Calls [`synod_controller::service::first_primitives`].
pub(crate) type Lister =
    Box<dyn Fn(GroupKey, String, usize) -> BoxFuture<'static, Result<Found, Error>> + Send + Sync>;

/// The primitives whose name contains the filter, sorted by application and name.
pub(crate) async fn list(viewer: &Viewer<'_>, mut parameters: Parameters) -> Result<Value, Error> {
    let (key, application) = (parameters.group()?, parameters.application()?);
    let filter = parameters.text("filter").unwrap_or_default().to_lowercase();
    let kind = parameters.text("kind").map(|kind| kind.parse::<PrimitiveKind>()).transpose();
    let kind = kind.map_err(|error| invalid("kind", error.message()))?;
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
    let matching: BTreeSet<_> = found
        .iter()
        .filter(|it| kind.is_none_or(|kind| kind == it.kind) && it.name.to_lowercase().contains(&filter))
        .map(|it| (&it.application, &it.name, it.kind.as_str()))
        .collect();
    let shown = matching.iter().take(SHOWN_MAX);
    let shown = shown
        .map(|(application, name, kind)| json!({"application": application, "name": name, "kind": kind}));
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
        found.extend(page.primitives.into_iter().filter_map(|it| {
            Some(PrimitiveKey {
                application: it.application,
                kind: PrimitiveKind::from_number(it.kind)?,
                name: it.name,
            })
        }));
        if found.len() >= SEARCHED_MAX {
            return Ok((found, false));
        }
    }
    Ok((found, true))
}
