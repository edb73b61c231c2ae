//! 10,000 objects in the datastore of the API server: every list is the exact state at its resource version, and a
//! watch gets every update.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use futures::{FutureExt as _, StreamExt as _, stream};
use kube::api::{
    ApiResource, DeleteParams, DynamicObject, GroupVersionKind, ListParams, Patch, PatchParams, WatchEvent,
    WatchParams,
};
use kube::{Api, Client, ResourceExt as _};
use serde_json::{Value, json};
use tokio::time::{sleep, timeout};

use crate::datastore::is_interruption;
use crate::kubectl::Namespace;

const OBJECTS: usize = 10_000;
const UPDATES: usize = 5_000;
const IN_FLIGHT: usize = 16;

/// Excludes the objects that Kubernetes creates in every namespace.
const LABEL: &str = "many";

/// The resource version of each object, by name. With the API of etcd, it is a revision.
type Versions = BTreeMap<String, u64>;

#[test]
fn many_objects_are_listed_and_watched_with_the_watch_cache() {
    run("ConfigMap", json!({"data": {"padding": "x".repeat(500)}}));
}

/// The local cluster has no watch cache for PodTemplates, so the datastore serves every list and watch.
#[test]
fn many_objects_are_listed_and_watched_without_the_watch_cache() {
    run("PodTemplate", json!({"template": {"spec": {"containers": [{"name": "main", "image": "unused"}]}}}));
}

fn run(kind: &str, mut template: Value) {
    let namespace = Namespace::exclusive(&format!("many-{}s", kind.to_lowercase()));
    (template["apiVersion"], template["kind"]) = ("v1".into(), kind.into());
    let resource = ApiResource::from_gvk(&GroupVersionKind::gvk("", "v1", kind));
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let api = Api::namespaced_with(Client::try_default().await.unwrap(), &namespace.name, &resource);
        let objects = Objects { api, template, has_cache: kind == "ConfigMap" };
        timeout(Duration::from_secs(900), objects.check()).await.expect("the test does not end");
    });
}

/// Repeats a request while kills of the datastore interrupt it.
async fn retried<T>(request: impl AsyncFn() -> kube::Result<T>) -> kube::Result<T> {
    let started = Instant::now();
    loop {
        match request().await {
            Err(error) if is_interruption(&format!("{error:?}")) && started.elapsed().as_secs() < 60 => {
                sleep(Duration::from_millis(200)).await;
            }
            result => return result,
        }
    }
}

fn version(object: &DynamicObject) -> (String, u64) {
    (object.name_any(), object.resource_version().unwrap().parse().unwrap())
}

struct Objects {
    api: Api<DynamicObject>,
    template: Value,
    has_cache: bool,
}

impl Objects {
    async fn check(&self) {
        let created = self.write(OBJECTS, "created").await;
        let all = ListParams::default().labels(LABEL);
        let (start, listed) = self.list("list", all.clone()).await;
        assert!(listed == created, "the list differs from the created objects");
        let kinds = [
            ("paginated list", all.clone().limit(500)),
            ("list", all.clone()),
            ("list of any version", all.clone().match_any()),
        ];
        let is_updating = Cell::new(true);
        let updating = self.write(UPDATES, "updated").inspect(|_| is_updating.set(false));
        let listing = async {
            let mut lists = Vec::new();
            while is_updating.get() {
                for (what, parameters) in &kinds {
                    lists.push((what, self.list(what, parameters.clone()).await));
                }
            }
            lists
        };
        let (updated, lists, events) = tokio::join!(updating, listing, self.watch(start));
        let until = |end: u64| -> Versions {
            let writes = created.iter().chain(&updated).filter(|(_, version)| **version <= end);
            let mut state = Versions::new();
            state.extend(writes.map(|(name, version)| (name.clone(), *version)));
            state
        };
        for (what, (at, listed)) in lists {
            assert!(listed == until(at), "the {what} differs from the state at version {at}");
        }
        assert!(self.list("list", all).await.1 == until(u64::MAX), "an acknowledged update is missing");
        let mut expected = Vec::from_iter(updated);
        expected.sort_by_key(|(_, version)| *version);
        assert!(expected.starts_with(&events), "the watch has lost, repeated or reordered updates");
        // The deletion of the namespace would take minutes, and slow down the next tests.
        stream::iter(created.keys()).for_each_concurrent(IN_FLIGHT, |name| self.delete(name)).await;
    }

    /// Writes the first objects. A repeated request changes nothing, so each object gets one new version.
    async fn write(&self, count: usize, label: &str) -> Versions {
        let (started, parameters) = (Instant::now(), &PatchParams::apply("e2e"));
        let writes = stream::iter(0..count).map(|number| async move {
            let (name, mut object) = (format!("object-{number:05}"), self.template.clone());
            object["metadata"] = json!({"name": name, "labels": {LABEL: label}});
            let patch = Patch::Apply(object);
            version(&retried(async || self.api.patch(&name, parameters, &patch).await).await.unwrap())
        });
        let versions = writes.buffer_unordered(IN_FLIGHT).collect().await;
        println!("{count} objects {label} in {:.1?}", started.elapsed());
        versions
    }

    /// Reads all pages. Returns the resource version of the list, and its objects.
    async fn list(&self, what: &str, mut parameters: ListParams) -> (u64, Versions) {
        let (started, mut versions, mut first) = (Instant::now(), Versions::new(), None);
        loop {
            let page = retried(async || self.api.list(&parameters).await).await.unwrap();
            assert!(parameters.limit.is_none_or(|limit| page.items.len() <= limit as usize));
            for (name, version) in page.items.iter().map(version) {
                assert_eq!(versions.insert(name, version), None, "the {what} repeats an object");
            }
            let at = *first.get_or_insert(page.metadata.resource_version.unwrap().parse().unwrap());
            parameters.continue_token = page.metadata.continue_.filter(|token| !token.is_empty());
            if parameters.continue_token.is_none() {
                println!("{what}: {} objects in {:.1?}", versions.len(), started.elapsed());
                return (at, versions);
            }
        }
    }

    /// The updates after a version. Ends early only if the watch cache no longer has them: Kubernetes rebuilds it
    /// when the datastore has no leader.
    async fn watch(&self, start: u64) -> Vec<(String, u64)> {
        let (mut events, parameters) = (Vec::<(String, u64)>::new(), WatchParams::default().labels(LABEL));
        while events.len() < UPDATES {
            let after = events.last().map_or(start, |(_, version)| *version).to_string();
            let opened = retried(async || Ok(self.api.watch(&parameters, &after).await?.boxed())).await;
            let mut stream = opened.unwrap();
            while events.len() < UPDATES
                && let Some(event) = stream.next().await
            {
                match event {
                    Ok(WatchEvent::Modified(object)) => events.push(version(&object)),
                    Ok(WatchEvent::Bookmark(_)) => {}
                    Ok(WatchEvent::Error(error)) if error.code == 410 && self.has_cache => {
                        println!("the watch cache has ended the watch after {} updates", events.len());
                        return events;
                    }
                    other => {
                        assert!(is_interruption(&format!("{other:?}")), "{other:?}");
                        sleep(Duration::from_millis(200)).await;
                        break;
                    }
                }
            }
        }
        events
    }

    async fn delete(&self, name: &str) {
        match retried(async || self.api.delete(name, &DeleteParams::default()).await).await {
            // An interrupted request has deleted it.
            Err(kube::Error::Api(error)) if error.code == 404 => {}
            deleted => drop(deleted.unwrap()),
        }
    }
}
