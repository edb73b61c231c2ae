//! Clients that run through a move without a restart, and the invariants of their history.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use synod_harness::{check, eventually, soon};
use synod_proto::etcd::etcdserverpb::compare::{CompareTarget, TargetUnion};
use synod_proto::etcd::etcdserverpb::request_op::Request::{RequestDeleteRange, RequestPut};
use synod_proto::etcd::etcdserverpb::*;
use synod_proto::etcd::mvccpb::KeyValue;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::client::{Client, Watch, below, put};

/// The time between the rounds of a client, which lets an unoptimized group keep up on a busy host.
const PACE: Duration = Duration::from_millis(40);

const LOCK: &str = "load/lock";
const LEASE: LeaseGrantRequest = LeaseGrantRequest { ttl: 3_600, id: 0 };

#[derive(Clone)]
struct Write {
    request: PutRequest,
    cluster_id: u64,
    at: Instant,
}

#[derive(Clone, Default)]
struct History {
    /// By revision.
    acknowledged: BTreeMap<i64, Write>,
    /// The changes of the keys of these clients, up to the revision `watched`.
    changes: Vec<KeyValue>,
    watched: i64,
    /// The leases that must exist, and those that must not.
    leases: BTreeSet<i64>,
    revoked: BTreeSet<i64>,
    /// How often the holder of the lock has renewed it, and its rival was rejected.
    contests: usize,
}

impl History {
    fn acknowledge(&mut self, request: PutRequest, header: Option<ResponseHeader>) {
        let ResponseHeader { cluster_id, revision, .. } = header.unwrap();
        let earlier = self.acknowledged.insert(revision, Write { request, cluster_id, at: Instant::now() });
        assert!(earlier.is_none(), "two writes have revision {revision}");
    }

    fn latest(&self) -> i64 {
        self.acknowledged.last_key_value().map_or(0, |(revision, _)| *revision)
    }

    fn keys_at(&self, revision: i64) -> Vec<KeyValue> {
        let mut keys = BTreeMap::new();
        for change in self.changes.iter().filter(|change| change.mod_revision <= revision) {
            keys.insert(&*change.key, change);
        }
        keys.into_values().filter(|change| change.version != 0).cloned().collect()
    }
}

type Shared = Arc<Mutex<History>>;

pub(super) struct Load {
    client: Client,
    /// The revision before the first write.
    start: i64,
    history: Shared,
    /// A task ends only if it finds a violation.
    tasks: JoinSet<()>,
}

impl Load {
    pub(super) async fn start(mut client: Client) -> Self {
        let (start, history, mut tasks) = (client.header().await.revision, Shared::default(), JoinSet::new());
        let lease = client.call(LEASE).await.id;
        client.call(PutRequest { lease, ..put(LOCK, "holder") }).await;
        tasks.spawn(record_changes(client.watch_after(start), history.clone()));
        tasks.spawn(write_keys(client.impatient(0), history.clone()));
        tasks.spawn(replace_leases(client.impatient(1), history.clone()));
        tasks.spawn(contest_lock(client.impatient(2), lease, history.clone()));
        let mut load = Self { client, start, history, tasks };
        load.progresses().await;
        load
    }

    async fn wait(&mut self, what: &str, count: impl Fn(&History) -> i64, at_least: i64) {
        eventually(what, async || {
            if let Some(ended) = self.tasks.try_join_next() {
                panic!("a client has ended: {ended:?}");
            }
            let now = count(&self.history.lock().unwrap());
            check(now, |now| *now >= at_least)
        })
        .await;
    }

    fn history(&self) -> History {
        self.history.lock().unwrap().clone()
    }

    /// Waits for further writes, revocations and renewals.
    pub(super) async fn progresses(&mut self) {
        let before = self.history();
        self.wait("keys are written", History::latest, before.latest() + 8).await;
        self.wait("leases are revoked", |now| (now.revoked.len() - before.revoked.len()) as i64, 2).await;
        self.wait("the lock is renewed", |now| (now.contests - before.contests) as i64, 2).await;
    }

    pub(super) async fn has_watched(&mut self, revision: i64) {
        self.wait("the watch catches up", |now| now.watched, revision).await;
    }

    /// Compares the server with all that the clients have seen. This many clusters must have accepted writes, one after another.
    pub(super) async fn verify(&mut self, clusters: usize) {
        self.progresses().await;
        let before = self.history();
        let found = self.client.call(below("load")).await;
        let listed = self.client.call(LeaseLeasesRequest {}).await.leases;
        let revision = found.header.unwrap().revision;
        self.has_watched(revision).await;
        let after = self.history();

        assert_eq!(found.kvs, after.keys_at(revision));
        let changes =
            BTreeSet::from_iter(after.changes.iter().map(|it| (it.mod_revision, &*it.key, &*it.value)));
        for (revision, Write { request, .. }) in &before.acknowledged {
            assert!(
                changes.contains(&(*revision, &*request.key, &*request.value)),
                "revision {revision} is lost: {request:?}"
            );
        }
        let mut writable = Vec::from_iter(before.acknowledged.values().map(|write| write.cluster_id));
        writable.dedup();
        assert_eq!(
            (writable.len(), BTreeSet::from_iter(&writable).len()),
            (clusters, clusters),
            "{writable:?}"
        );

        let listed = BTreeSet::from_iter(listed.iter().map(|lease| lease.id));
        assert!((&before.leases & &after.leases).is_subset(&listed), "a lease is lost");
        assert!(before.revoked.is_disjoint(&listed), "a revoked lease exists");
        assert!(
            found.kvs.iter().all(|it| !before.revoked.contains(&it.lease)),
            "a key has outlived its lease"
        );
        assert!(found.kvs.iter().any(|it| it.key == LOCK && it.value == "holder"), "the lock is lost");
    }

    /// As [`Load::verify`] after one move. Also, a new watch must get the same past changes from Synod that etcd has sent.
    pub(super) async fn verify_move(&mut self) {
        self.verify(2).await;
        let (seen, mut watch, mut replayed) =
            (self.history(), self.client.watch_after(self.start), Vec::new());
        while watch.revision < seen.watched {
            replayed.extend(soon("past changes", watch.changes()).await.into_iter().filter(is_of_load));
        }
        replayed.retain(|change| change.mod_revision <= seen.watched);
        assert_eq!(replayed, seen.changes);
    }

    /// The time between the last write that etcd has acknowledged, and the first one of Synod.
    pub(super) fn pause(&self) -> Duration {
        let writes = Vec::from_iter(self.history().acknowledged.into_values());
        let pair = writes.windows(2).find(|pair| pair[0].cluster_id != pair[1].cluster_id).unwrap();
        pair[1].at - pair[0].at
    }
}

fn is_of_load(change: &KeyValue) -> bool {
    change.key.starts_with(b"load/")
}

async fn record_changes(mut watch: Watch, history: Shared) {
    loop {
        let changes = watch.changes().await;
        let mut history = history.lock().unwrap();
        history.changes.extend(changes.into_iter().filter(is_of_load));
        history.watched = watch.revision;
    }
}

/// Creates, changes and deletes keys, with several changes in a revision.
async fn write_keys(mut client: Client, history: Shared) {
    for round in 0..u64::MAX {
        let request = put(&format!("load/key/{}", round % 7), &round.to_string());
        let other = (round + 1 + round % 5) % 7;
        let delete = DeleteRangeRequest { key: format!("load/key/{other}").into(), ..Default::default() };
        let success = vec![
            RequestOp { request: Some(RequestPut(request.clone())) },
            RequestOp { request: Some(RequestDeleteRange(delete)) },
        ];
        if let Ok(response) = client.attempt(TxnRequest { success, ..Default::default() }).await {
            history.lock().unwrap().acknowledge(request, response.header);
        }
        sleep(PACE).await;
    }
}

/// Creates leases with a key each, and revokes half of them later. A watch shows no leases, so a move copies them separately.
async fn replace_leases(mut client: Client, history: Shared) {
    for lease in 1..i64::MAX {
        sleep(PACE).await;
        if client.attempt(LeaseGrantRequest { id: lease, ..LEASE }).await.is_err() {
            continue;
        }
        history.lock().unwrap().leases.insert(lease);
        let request = PutRequest { lease, ..put(&format!("load/leased/{lease}"), "") };
        if let Ok(response) = client.attempt(request.clone()).await {
            history.lock().unwrap().acknowledge(request, response.header);
        }
        if lease % 2 == 0 {
            let id = history.lock().unwrap().leases.pop_first().unwrap();
            match client.attempt(LeaseRevokeRequest { id }).await {
                Ok(_) => history.lock().unwrap().revoked.extend([id]),
                Err(status) => assert_ne!(status.code(), tonic::Code::NotFound, "lease {id} is lost"),
            }
        }
    }
}

/// The holder of the lock reads it and renews its lease, and a rival tries to acquire it.
async fn contest_lock(mut client: Client, lease: i64, history: Shared) {
    let is_free = Compare {
        key: LOCK.into(),
        target: CompareTarget::Create.into(),
        target_union: Some(TargetUnion::CreateRevision(0)),
        ..Default::default()
    };
    let success = vec![RequestOp { request: Some(RequestPut(put(LOCK, "rival"))) }];
    let acquire = TxnRequest { compare: vec![is_free], success, failure: Vec::new() };
    loop {
        sleep(PACE).await;
        let latest = history.lock().unwrap().latest();
        if let Ok(found) = client.attempt(RangeRequest { key: LOCK.into(), ..Default::default() }).await {
            assert!(found.header.unwrap().revision >= latest, "a read is older than revision {latest}");
            assert_eq!(found.kvs.first().map(|it| it.lease), Some(lease), "the lock is lost");
        }
        let Ok(renewed) = client.attempt(LeaseKeepAliveRequest { id: lease }).await else { continue };
        assert_eq!(renewed.ttl, LEASE.ttl, "the lease of the lock has changed");
        let Ok(acquired) = client.attempt(acquire.clone()).await else { continue };
        assert!(!acquired.succeeded, "the lock has two holders");
        history.lock().unwrap().contests += 1;
    }
}
