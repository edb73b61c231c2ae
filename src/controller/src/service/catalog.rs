//! The current state of all groups, with change notifications.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use synod_proto::controller::v1::Group;
use tokio::sync::watch;
use tokio::time::Instant;

/// Minimum interval between updates in which only the lag of members or the size of partitions differs. Under load, they change
/// constantly.
const LAG_INTERVAL: Duration = Duration::from_secs(1);

/// The namespace and name of a group.
pub type GroupKey = (String, String);

/// All groups at one moment.
pub type Groups = Arc<BTreeMap<GroupKey, Arc<Group>>>;

/// The current state of all groups.
#[derive(Debug)]
pub struct Catalog {
    groups: watch::Sender<Groups>,
    state: std::sync::Mutex<State>,
}

#[derive(Debug)]
struct State {
    last_revision: u64,
    /// When each group was last published.
    published: BTreeMap<GroupKey, Instant>,
}

impl Catalog {
    /// Creates an empty catalog. Its revisions start after `revision`. With the wall-clock time in milliseconds, they
    /// also increase across restarts of the controller.
    pub fn new(revision: u64) -> Self {
        let state = State { last_revision: revision, published: BTreeMap::new() };
        Self { groups: watch::Sender::new(Groups::default()), state: std::sync::Mutex::new(state) }
    }

    /// The current groups, and every change.
    pub fn subscribe(&self) -> watch::Receiver<Groups> {
        self.groups.subscribe()
    }

    /// Publishes the current state of a group and sets its revision. Does nothing if the group is unchanged, or if
    /// only lag differs and the last update was less than a second ago.
    pub fn publish(&self, mut group: Group) {
        let mut state = self.state();
        let key = (group.namespace.clone(), group.name.clone());
        let now = Instant::now();
        if let Some(before) = self.groups.borrow().get(&key) {
            group.revision = before.revision;
            let recently = state.published.get(&key).is_some_and(|at| now < *at + LAG_INTERVAL);
            if group == **before || (recently && without_lag(&group) == without_lag(before)) {
                return;
            }
        }
        state.last_revision += 1;
        group.revision = state.last_revision;
        state.published.insert(key.clone(), now);
        self.groups.send_modify(|groups| drop(Arc::make_mut(groups).insert(key, Arc::new(group))));
    }

    /// Removes a deleted group.
    pub fn remove(&self, namespace: &str, name: &str) {
        let key = (namespace.to_owned(), name.to_owned());
        self.state().published.remove(&key);
        self.groups.send_if_modified(|groups| {
            groups.contains_key(&key) && Arc::make_mut(groups).remove(&key).is_some()
        });
    }

    fn state(&self) -> std::sync::MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
    }
}

fn without_lag(group: &Group) -> Group {
    let mut group = group.clone();
    for member in group.partitions.iter_mut().flat_map(|partition| &mut partition.members) {
        member.lag = 0;
    }
    for placement in group.partitions.iter_mut().flat_map(|partition| &mut partition.placement) {
        (placement.state_bytes, placement.disk_bytes, placement.requests_per_second) = (0, 0, 0);
    }
    group
}

#[cfg(test)]
mod tests {
    use synod_proto::controller::v1::{Member, Partition};

    use super::*;

    fn group(term: u64, lag: u64) -> Group {
        let members = vec![Member { id: 1, lag, ..Member::default() }];
        let partitions = vec![Partition { id: 0, leader: 1, term, members, placement: None }];
        Group { namespace: "default".into(), name: "sample".into(), partitions, ..Group::default() }
    }

    fn newest(catalog: &Catalog) -> Arc<Group> {
        catalog.subscribe().borrow().values().next().unwrap().clone()
    }

    #[tokio::test(start_paused = true)]
    async fn revision_increases_only_if_the_group_changed() {
        let catalog = Catalog::new(100);
        catalog.publish(group(1, 0));
        assert_eq!(newest(&catalog).revision, 101);
        let mut watcher = catalog.subscribe();
        catalog.publish(group(1, 0));
        assert!(!watcher.has_changed().unwrap());
        catalog.publish(group(2, 0));
        assert!(watcher.has_changed().unwrap());
        assert_eq!(watcher.borrow_and_update().values().next().unwrap().revision, 102);
        catalog.remove("default", "sample");
        assert!(watcher.borrow_and_update().is_empty());
        catalog.remove("default", "sample");
        assert!(!watcher.has_changed().unwrap());
        catalog.publish(group(1, 0));
        assert_eq!(newest(&catalog).revision, 103, "also for a new group with the same name");
    }

    #[tokio::test(start_paused = true)]
    async fn lag_changes_are_published_once_per_second() {
        let catalog = Catalog::new(0);
        catalog.publish(group(1, 0));
        catalog.publish(group(1, 5));
        assert_eq!(newest(&catalog).partitions[0].members[0].lag, 0);
        tokio::time::advance(LAG_INTERVAL).await;
        catalog.publish(group(1, 6));
        assert_eq!(newest(&catalog).partitions[0].members[0].lag, 6);
    }
}
