//! The namespaces that an operator manages, and one watch over several of them.
//!
//! The API server lists one namespace or all of them, and the operator might have no permission for all. A namespace that is gone,
//! forbidden or unreadable does not keep the store from becoming ready for the others.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use futures::stream::{self, StreamExt as _};
use kube::runtime::reflector::{ObjectRef, Store};
use kube::runtime::watcher::Event;
use kube::{Resource, ResourceExt as _};
use tokio::time::Instant;

use super::watch::{BRIEF, Events, is_forbidden};

/// The names in a list with commas. Empty for all namespaces.
pub(super) fn parse(list: Option<&str>) -> BTreeSet<&str> {
    list.unwrap_or_default().split(',').map(str::trim).filter(|name| !name.is_empty()).collect()
}

/// The events of one watch over the namespaces in `list`. `watch` starts the watch of one namespace, or of all. The events must
/// reach `store` before the next one is requested.
pub(super) fn watch_each<K>(
    list: Option<&str>,
    store: &Store<K>,
    watch: impl Fn(Option<&str>) -> Events<K>,
) -> Events<K>
where
    K: Resource<DynamicType = ()> + Clone + Send + Sync + 'static,
{
    let namespaces = parse(list);
    if namespaces.len() <= 1 {
        return watch(namespaces.first().copied());
    }
    let mut merger = Merger::new(&namespaces, store.clone());
    let watches = namespaces.iter().map(|namespace| {
        let name = (*namespace).to_owned();
        watch(Some(namespace)).map(move |event| (name.clone(), event))
    });
    let started = Instant::now();
    let merged = stream::select_all(watches).flat_map(move |(namespace, event)| {
        stream::iter(match event {
            Ok(event) => merger.translate(&namespace, event).into_iter().map(Ok).collect(),
            // After a brief failure, clients are better off with an operator that has all groups.
            Err(error) if is_forbidden(&error) || started.elapsed() >= BRIEF => {
                [Err(error)].into_iter().chain(merger.skip(&namespace).into_iter().map(Ok)).collect()
            }
            Err(error) => vec![Err(error)],
        })
    });
    merged.boxed()
}

/// A complete list replaces the whole store. So this extends the list of one namespace to all of them.
struct Merger<K: Resource<DynamicType = ()> + Clone + 'static> {
    store: Store<K>,
    /// The lists in progress.
    lists: BTreeMap<String, Vec<K>>,
    /// The namespaces without a first list. The store is not ready before they have one.
    unlisted: BTreeSet<String>,
    /// Whether any namespace was listed.
    has_list: bool,
}

impl<K: Resource<DynamicType = ()> + Clone + 'static> Merger<K> {
    fn new(namespaces: &BTreeSet<&str>, store: Store<K>) -> Self {
        let unlisted = namespaces.iter().map(|name| (*name).to_owned()).collect();
        Self { store, lists: BTreeMap::new(), unlisted, has_list: false }
    }

    fn translate(&mut self, namespace: &str, event: Event<K>) -> Vec<Event<K>> {
        match event {
            Event::Init => drop(self.lists.remove(namespace)),
            Event::InitApply(object) => self.lists.entry(namespace.to_owned()).or_default().push(object),
            Event::InitDone => {
                self.has_list = true;
                return self.complete(namespace);
            }
            Event::Apply(_) | Event::Delete(_) => return vec![event],
        }
        Vec::new()
    }

    /// Stops waiting for the first list of a namespace. Without any list, the store does not become ready.
    fn skip(&mut self, namespace: &str) -> Vec<Event<K>> {
        self.lists.remove(namespace);
        if self.unlisted.remove(namespace) && self.has_list { self.complete(namespace) } else { Vec::new() }
    }

    fn complete(&mut self, namespace: &str) -> Vec<Event<K>> {
        let listed = self.lists.remove(namespace).unwrap_or_default();
        self.unlisted.remove(namespace);
        let known = self.store.state().into_iter().map(|object| K::clone(&object));
        let (same, others): (Vec<_>, Vec<_>) =
            known.partition(|object| object.namespace().as_deref() == Some(namespace));
        if self.unlisted.is_empty() {
            let all = others.into_iter().chain(listed).map(Event::InitApply);
            return [Event::Init].into_iter().chain(all).chain([Event::InitDone]).collect();
        }
        let exists: HashSet<_> = listed.iter().map(ObjectRef::from_obj).collect();
        let gone = same.into_iter().filter(|object| !exists.contains(&ObjectRef::from_obj(object)));
        gone.map(Event::Delete).chain(listed.into_iter().map(Event::Apply)).collect()
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;
    use k8s_openapi::api::core::v1::ConfigMap;
    use kube::api::ObjectMeta;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn bug_namespace_whose_lists_keep_failing_does_not_hold_up_the_others() {
        let (store, writer) = kube::runtime::reflector::store::<ConfigMap>();
        let events = watch_each(Some("a,b"), &store, |namespace| match namespace {
            Some("a") => stream::iter([Ok(Event::Init), Ok(Event::InitDone)]).boxed(),
            _ => stream::repeat(())
                .then(|()| tokio::time::sleep(BRIEF / 4))
                .map(|()| Err(kube::runtime::watcher::Error::NoResourceVersion))
                .boxed(),
        });
        tokio::spawn(kube::runtime::reflector(writer, events).count());
        assert!(tokio::time::timeout(BRIEF / 2, store.wait_until_ready()).await.is_err());
        tokio::time::timeout(BRIEF, store.wait_until_ready()).await.expect("the store is ready").unwrap();
    }

    #[test]
    fn list_of_a_namespace_replaces_only_its_objects_and_the_last_one_makes_the_store_ready() {
        let (store, mut writer) = kube::runtime::reflector::store::<ConfigMap>();
        let mut merger = Merger::new(&parse(Some("a, b,")), store.clone());
        let mut list = |namespace: &str, names: &[&str]| {
            let objects = names.iter().map(|name| {
                let (namespace, name) = (Some(namespace.to_owned()), Some((*name).to_owned()));
                let metadata = ObjectMeta { namespace, name, ..ObjectMeta::default() };
                Event::InitApply(ConfigMap { metadata, ..ConfigMap::default() })
            });
            for event in [Event::Init].into_iter().chain(objects).chain([Event::InitDone]) {
                merger.translate(namespace, event).iter().for_each(|event| writer.apply_watcher_event(event));
            }
            let names: BTreeSet<_> = store.state().iter().map(|object| object.name_any()).collect();
            (Vec::from_iter(names).join(" "), store.wait_until_ready().now_or_never().is_some())
        };
        assert_eq!(list("a", &["a1", "a2"]), ("a1 a2".to_owned(), false));
        assert_eq!(list("a", &["a2", "a3"]), ("a2 a3".to_owned(), false));
        assert_eq!(list("b", &["b1"]), ("a2 a3 b1".to_owned(), true));
        assert_eq!(list("a", &[]), ("b1".to_owned(), true));
    }
}
