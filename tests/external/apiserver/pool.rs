//! Control planes that tests use one after another, because the start of one takes more CPU time than most tests.
//!
//! A test has its control plane for itself. Before the next test gets it, all new objects are deleted directly in etcd,
//! where no finalizer delays that. If the test has changed an initial object, such as a CRD, the control plane is stopped.

use std::collections::BTreeMap;
use std::ops::Deref;
use std::sync::Mutex;

use synod_proto::etcd::etcdserverpb::kv_client::KvClient;
use synod_proto::etcd::etcdserverpb::{DeleteRangeRequest, RangeRequest};

use crate::control_plane::{ControlPlane, Process};
use crate::objects::complete;

/// Parts of the keys that the API server writes by itself.
const OF_API_SERVER: [&str; 5] =
    ["/kube-system/", "/masterleases/", "/ranges/", "/flowschemas/", "/default/kubernetes"];

/// The revision of the last change of each key.
type Revisions = BTreeMap<String, i64>;

static IDLE: Mutex<Vec<Entry>> = Mutex::new(Vec::new());

struct Entry {
    _watchdog: Process,
    plane: ControlPlane,
    initial: Revisions,
}

/// A control plane that returns to the pool on drop, unless its test has failed.
pub(crate) struct Pooled(Option<Entry>);

impl ControlPlane {
    /// A control plane with the same objects as a new one.
    pub(crate) fn from_pool() -> Pooled {
        let idle = IDLE.lock().unwrap().pop();
        Pooled(idle.or_else(|| {
            let plane = Self::start();
            Some(Entry {
                _watchdog: plane.watchdog(),
                initial: complete(revisions(plane.store.clone())),
                plane,
            })
        }))
    }
}

impl Deref for Pooled {
    type Target = ControlPlane;

    fn deref(&self) -> &ControlPlane {
        &self.0.as_ref().unwrap().plane
    }
}

impl Drop for Pooled {
    fn drop(&mut self) {
        let mut entry = self.0.take().unwrap();
        if !std::thread::panicking() && complete(reset(entry.plane.store.clone(), entry.initial.clone())) {
            entry.plane.forget_history();
            IDLE.lock().unwrap().push(entry);
        }
    }
}

async fn revisions(store: String) -> Revisions {
    let (key, range_end) = ("/registry/".into(), "/registry0".into());
    let all = RangeRequest { key, range_end, keys_only: true, ..RangeRequest::default() };
    let all = KvClient::connect(store).await.unwrap().range(all).await.unwrap().into_inner().kvs;
    let all = all.iter().map(|entry| (String::from_utf8_lossy(&entry.key).into_owned(), entry.mod_revision));
    all.filter(|(key, _)| !OF_API_SERVER.iter().any(|part| key.contains(part))).collect()
}

/// Deletes new keys until there are none. Returns whether the others are unchanged.
async fn reset(store: String, initial: Revisions) -> bool {
    let mut etcd = KvClient::connect(store.clone()).await.unwrap();
    loop {
        let (old, new): (Revisions, Revisions) =
            revisions(store.clone()).await.into_iter().partition(|(key, _)| initial.contains_key(key));
        if new.is_empty() || old != initial {
            return old == initial;
        }
        // Services before their IPAddresses, which the API server would otherwise repair.
        for key in new.into_keys().rev() {
            etcd.delete_range(DeleteRangeRequest { key: key.into(), ..DeleteRangeRequest::default() })
                .await
                .unwrap();
        }
    }
}
