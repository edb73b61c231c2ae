//! The changes of a keyspace, from which gateways and clients serve watches, have the watch guarantees of etcd. Each
//! violation names its guarantee. The reference state machine is read after every entry, and
//! [`state_hash`](super::state_hash) extends the result to all replicas, also after snapshots and restarts.
//!
//! Not in this module: the streams of the gateway, which the simulator does not run. See `tests/system/etcd`.

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::Message;
use synod_proto::etcd::etcdserverpb as etcd;
use synod_proto::etcd::mvccpb::KeyValue;
use synod_proto::etcd::mvccpb::event::EventType;
use synod_proto::keyspace::v1::{ChangesRequest, ChangesResponse, RangeRequest, RangeResponse, Revision};
use synod_proto::log::v1::proposal::Body;
use synod_proto::primitive::v1::Query;
use synod_proto::primitive::v1::event::Event;
use synod_proto::primitive::v1::query::Operation;
use synod_replica::machine::Machine;
use synod_types::{PrimitiveId, PrimitiveKind};

use super::{Check, Violation};
use crate::sim::committed_log::Committed;
use crate::sim::workload::primitives;

type Keys = BTreeMap<Bytes, KeyValue>;

/// A watcher that has followed one keyspace from its start.
pub(in crate::sim) struct KeyspaceWatcher {
    id: PrimitiveId,
    revision: i64,
    compacted: i64,
    /// The revision with which the keyspace or its epoch began. It has no change.
    start: i64,
    /// The keys according to the events.
    keys: Keys,
    delivered: BTreeMap<i64, Revision>,
    /// Whether the partition might have been nearly full. The compacted revision then loses its previous values.
    was_full: bool,
}

fn violation(what: impl ToString) -> Violation {
    Violation::new("keyspace watches", what.to_string())
}

fn equal<T: PartialEq + std::fmt::Debug>(guarantee: &str, found: T, expected: T) -> Check {
    if found == expected {
        return Ok(());
    }
    Err(violation(format!("{guarantee}: found {found:?}, expected {expected:?}")))
}

impl KeyspaceWatcher {
    /// One watcher for each keyspace that is never deleted.
    pub(in crate::sim) fn all() -> Vec<Self> {
        let keyspaces = primitives().into_iter().filter(|(kind, ..)| *kind == PrimitiveKind::Keyspace);
        let new = |(_, id, _)| Self {
            id,
            revision: 1,
            compacted: 0,
            start: 1,
            keys: Keys::new(),
            delivered: BTreeMap::new(),
            was_full: false,
        };
        keyspaces.map(new).collect()
    }

    /// Checks the state after an entry.
    pub(in crate::sim) fn check(&mut self, machine: &Machine, committed: &Committed<'_>) -> Check {
        self.was_full |= committed.is_volume_full
            || committed.proposals.iter().any(|it| matches!(it.body, Some(Body::SetLimits(_))));
        let ChangesResponse { revision, compacted_revision: compacted, .. } =
            self.page(machine, i64::MAX, "", "")?;
        if (revision, compacted) == (self.revision, self.compacted) {
            return Ok(());
        }
        equal("ordered", revision, revision.max(self.revision))?;
        if committed.proposals.iter().any(|it| matches!(it.body, Some(Body::BeginEpoch(_)))) {
            equal("an epoch compacts all earlier revisions", compacted, revision)?;
            (self.start, self.revision, self.compacted) = (revision, revision, compacted);
            return equal("an epoch keeps the keys", &self.keys_at(machine, revision)?, &self.keys);
        }
        if let Some(changes) = committed.changes.filter(|_| revision > self.revision) {
            let announced = changes.iter().rev().find_map(|(_, change)| match &change.event {
                Event::Keyspace(event) if change.primitive == self.id => Some(event.revision),
                _ => None,
            });
            equal("an event wakes the watches", announced, Some(revision))?;
        }
        let first = compacted.max(self.start + 1);
        let mut changes = self.changes(machine, first - 1, "", "")?;
        let revisions: Vec<_> = changes.iter().map(|change| change.revision).collect();
        equal("ordered, unique and reliable", revisions, (first..=revision).collect())?;
        self.compacted = compacted;
        for change in &changes {
            self.deliver(machine, change)?;
        }
        changes.retain_mut(|change| {
            change.events.retain(|event| event.kv.as_ref().is_some_and(|kv| kv.key.starts_with(b"a")));
            !change.events.is_empty()
        });
        equal("filter", self.changes(machine, first - 1, "a", "b")?, changes)
    }

    fn deliver(&mut self, machine: &Machine, change: &Revision) -> Check {
        let is_trimmed = self.was_full && change.revision == self.compacted;
        if change.revision <= self.revision {
            let mut delivered = self.delivered.get(&change.revision).cloned();
            let events = delivered.iter_mut().flat_map(|delivered| &mut delivered.events).zip(&change.events);
            for (earlier, _) in events.filter(|(_, event)| is_trimmed && event.prev_kv.is_none()) {
                earlier.prev_kv = None;
            }
            return equal("resumable and bookmarkable", Some(change), delivered.as_ref());
        }
        let keys = self.keys_at(machine, change.revision)?;
        // Otherwise, one entry has written and compacted revisions, and a watcher must read the keys again.
        if change.revision == self.revision + 1 && !is_trimmed {
            replay(&mut self.keys, change)?;
            equal("atomic and reliable", &self.keys, &keys)?;
        }
        (self.keys, self.revision) = (keys, change.revision);
        self.delivered.insert(change.revision, change.clone());
        Ok(())
    }

    fn changes(
        &self,
        machine: &Machine,
        mut after: i64,
        key: &'static str,
        end: &'static str,
    ) -> Result<Vec<Revision>, Violation> {
        let mut changes = Vec::new();
        loop {
            let page = self.page(machine, after, key, end)?;
            changes.extend(page.changes);
            if page.through_revision == page.revision || page.through_revision <= after {
                return Ok(changes);
            }
            after = page.through_revision;
        }
    }

    fn page(
        &self,
        machine: &Machine,
        after_revision: i64,
        key: &'static str,
        end: &'static str,
    ) -> Result<ChangesResponse, Violation> {
        let request =
            ChangesRequest { after_revision, key: key.into(), range_end: end.into(), ..Default::default() };
        self.read(machine, Operation::KeyspaceChanges(request))
    }

    fn keys_at(&self, machine: &Machine, revision: i64) -> Result<Keys, Violation> {
        let (mut keys, mut key) = (Keys::new(), Bytes::from("\0"));
        while !key.is_empty() {
            let range =
                Some(etcd::RangeRequest { key, range_end: "\0".into(), revision, ..Default::default() });
            let page: RangeResponse =
                self.read(machine, Operation::KeyspaceRange(RangeRequest { range, ..Default::default() }))?;
            keys.extend(page.kvs.into_iter().map(|found| (found.key.clone(), found)));
            key = page.next_key;
        }
        Ok(keys)
    }

    fn read<R: Message + Default>(&self, machine: &Machine, operation: Operation) -> Result<R, Violation> {
        let query = Query { primitive: self.id.get(), operation: Some(operation), ..Default::default() };
        let response = synod_primitives::query(machine.store(), machine.query_environment(), &query)?;
        R::decode(response.map_err(violation)?).map_err(violation)
    }
}

/// Applies the events of a revision to the keys before it.
fn replay(keys: &mut Keys, change: &Revision) -> Check {
    for event in &change.events {
        let kv = event.kv.clone().unwrap_or_default();
        equal("atomic", kv.mod_revision, change.revision)?;
        let previous = keys.remove(&kv.key);
        equal("previous value", &event.prev_kv, &previous)?;
        if event.r#type() == EventType::Put {
            let expected = previous.map_or((change.revision, 1), |it| (it.create_revision, it.version + 1));
            equal("creation", (kv.create_revision, kv.version), expected)?;
            keys.insert(kv.key.clone(), kv);
        }
    }
    Ok(())
}
