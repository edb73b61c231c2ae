//! Copies what a watch does not deliver: the snapshot, the leases and the users.

use std::collections::{BTreeMap, VecDeque};

use futures::{StreamExt as _, TryStreamExt as _, stream};
use synod_etcd_file::{Error, Snapshot, Summary};
use synod_proto::keyspace::v1::import_request::{Add, BeginMove, Remove, Step};
use synod_proto::keyspace::v1::r#move::Stage;
use synod_proto::keyspace::v1::record::{Item, Lease};
use synod_proto::keyspace::v1::{Record, Source};

use super::destination::Inventory;
use super::dialog::Phase;
use super::feed::Feed;
use super::link::Link;
use super::snapshot::{self, unreadable};
use super::verify::differs;
use super::{Halt, Mover};
use crate::commands::import::steps::Steps;
use crate::progress;

const LEASES_AT_ONCE: usize = 64;

impl Mover<'_> {
    pub(super) async fn copy(&mut self) -> Result<(), Halt> {
        self.dialog.enter(Phase::Copy).await;
        self.feed = Some(Feed::from_now(&self.etcd, self.options.temp_dir()).await?);
        let (snapshot, findings) = self.inspect().await?;
        findings.verdict()?;
        let source = Some(Source { cluster_id: self.etcd.cluster_id, endpoints: self.urls.clone() });
        let (revision, compacted_revision) = (snapshot.revision, snapshot.compacted_revision);
        self.group.step(Step::BeginMove(BeginMove { revision, compacted_revision, source })).await?;
        let bar = progress::phase("importing", snapshot.versions);
        let items = snapshot.items().map_err(unreadable)?;
        let items = items.inspect(|item| bar.inc(matches!(item, Ok(Item::Version(_))).into()));
        progress::with_phase(&bar, self.send(items, add)).await?;
        self.accept_users(&snapshot).await
    }

    /// Reads the TTL of each lease that is not [settled](Mover::settled_leases). Returns whether all could be read.
    pub(super) async fn copy_leases(&mut self) -> Result<bool, Halt> {
        let known = self.take_inventory().await?;
        let etcd = &self.etcd;
        let mut leases = BTreeMap::new();
        let mut unread = Vec::new();
        for id in etcd.call(Link::leases).await?.into_iter().map(|lease| lease.id) {
            match known.leases.get(&id).filter(|_| self.settled_leases.contains(&id)) {
                Some(ttl_ms) => leases.extend([(id, *ttl_ms)]),
                None => unread.push(id),
            }
        }
        let reading = stream::iter(unread).map(|id| etcd.call(move |link: Link| link.lease(id)));
        let read: Vec<(i64, u64)> = reading.buffer_unordered(LEASES_AT_ONCE).try_collect().await?;
        let is_complete = read.iter().all(|(_, ttl_ms)| *ttl_ms > 0);
        leases.extend(read.into_iter().filter(|(_, ttl_ms)| *ttl_ms > 0));

        let gone = known.leases.iter().filter(|(id, _)| !leases.contains_key(*id));
        self.send(gone.map(lease).map(Ok), remove).await?;
        let new = leases.iter().filter(|(id, ttl_ms)| known.leases.get(*id) != Some(*ttl_ms));
        self.send(new.map(lease).map(Ok), add).await?;
        self.settled_leases = leases.keys().copied().filter(|id| self.etcd.has_chosen(*id)).collect();
        self.inventory = Some(Inventory { leases, ..known });
        Ok(is_complete)
    }

    pub(super) async fn has_current_users(&mut self) -> Result<bool, Halt> {
        if self.etcd.has_auth_status {
            return Ok(self.etcd.call(Link::auth_status).await? == self.group.auth_status());
        }
        if self.etcd.call(Link::has_accounts).await? {
            let snapshot = snapshot::take(&self.etcd, &self.options.temp_dir()).await?;
            return Ok((snapshot.users_enabled, snapshot.auth_revision) == self.group.auth_status());
        }
        let known = self.take_inventory().await?;
        Ok(self.inventory.insert(known).accounts.is_empty() && !self.group.progress.users_enabled)
    }

    /// Only a snapshot has the hashes of passwords.
    pub(super) async fn copy_users(&mut self) -> Result<(), Halt> {
        if self.has_current_users().await? {
            return Ok(());
        }
        let snapshot = snapshot::take(&self.etcd, &self.options.temp_dir()).await?;
        let known = self.take_inventory().await?;
        self.send(known.accounts.into_iter().map(Ok), remove).await?;
        self.send(accounts(&snapshot).map_err(unreadable)?.into_iter().map(Ok), add).await?;
        self.accept_users(&snapshot).await
    }

    /// Reads the users and roles back, and records that they are those of the snapshot.
    async fn accept_users(&mut self, snapshot: &Snapshot) -> Result<(), Halt> {
        let found = self.group.inventory().await?;
        if summary(&found.accounts) != summary(&accounts(snapshot).map_err(unreadable)?) {
            return Err(differs("the users and roles", snapshot.revision));
        }
        self.inventory = Some(found);
        self.group.advance_with(Stage::Following, (snapshot.users_enabled, snapshot.auth_revision)).await
    }

    async fn take_inventory(&mut self) -> Result<Inventory, Halt> {
        match self.inventory.take() {
            Some(known) => Ok(known),
            None => self.group.inventory().await,
        }
    }

    async fn send(
        &mut self,
        items: impl Iterator<Item = Result<Item, Error>>,
        step: fn(Vec<Record>) -> Step,
    ) -> Result<(), Halt> {
        let mut steps = Steps { items, unsent: VecDeque::new(), bytes_max: self.group.step_bytes() };
        loop {
            let records = steps.next().map_err(unreadable)?;
            if records.is_empty() {
                return Ok(());
            }
            let taken = records.len().min(self.group.step(step(records)).await?);
            steps.unsent.drain(..taken);
        }
    }
}

fn add(records: Vec<Record>) -> Step {
    Step::Add(Add { records, through_revision: 0 })
}

fn remove(records: Vec<Record>) -> Step {
    Step::Remove(Remove { records })
}

fn lease((id, ttl_ms): (&i64, &u64)) -> Item {
    Item::Lease(Lease { id: *id, ttl_ms: *ttl_ms })
}

fn accounts(snapshot: &Snapshot) -> Result<Vec<Item>, Error> {
    snapshot.items()?.take_while(|item| !matches!(item, Ok(Item::Lease(_) | Item::Version(_)))).collect()
}

pub(super) fn summary(items: &[Item]) -> Summary {
    let mut summary = Summary::default();
    items.iter().for_each(|item| summary.add(item));
    summary
}
