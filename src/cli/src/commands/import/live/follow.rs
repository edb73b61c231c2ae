//! Repeats the changes and compactions of etcd, until the copy is ready for the freeze.

use std::time::Duration;

use synod_proto::keyspace::v1::import_request::{Compact, Step};
use synod_proto::keyspace::v1::r#move::Stage;
use synod_proto::keyspace::v1::record::Item;
use tokio::time::{Instant, sleep};

use super::dialog::{Phase, QUESTION, has_terminal};
use super::difference::Moment;
use super::feed::Feed;
use super::findings::{Findings, fits, note};
use super::link::{Link, probe};
use super::source::GLANCE;
use super::verify::differs;
use super::{Halt, Mover, RETRY_PAUSE};
use crate::exit::Failure;

const COMPACTION_INTERVAL: Duration = Duration::from_secs(10);

/// The lag adds to the pause of writes. If the group cannot reach the aim, the accepted lag grows up to the maximum.
const LAG_AIM: Duration = Duration::from_millis(200);
const LAG_MAX: Duration = Duration::from_secs(2);

impl Mover<'_> {
    pub(super) async fn follow(&mut self) -> Result<(), Halt> {
        self.dialog.enter(Phase::Follow).await;
        self.approach().await?;
        self.dialog.enter(Phase::Verify).await;
        self.verify().await?;
        self.await_confirmation().await?;
        self.check_leader().await?;
        self.etcd.statuses(GLANCE).await;
        self.copy_users().await?;
        // Either side can have restarted with other settings while the copy has followed etcd.
        let mut findings = Findings::default();
        self.compare(Moment::BeforeFreeze, self.group.progress.users_enabled, &mut findings).await;
        findings.verdict()?;
        self.copy_leases().await?;
        self.repeat_compaction().await?;
        self.approach().await?;
        // Many leases can have changed while all were read.
        self.copy_leases().await?;
        self.approach().await?;
        self.recheck(None).await?;
        self.dialog.enter(Phase::Freeze).await;
        self.frozen_at = Some(Instant::now());
        self.group.advance(Stage::Freezing).await
    }

    /// Follows until the lag is small.
    pub(super) async fn approach(&mut self) -> Result<(), Halt> {
        let mut accepted = LAG_AIM;
        loop {
            let start = Instant::now();
            self.keep_up().await?;
            if start.elapsed() <= accepted {
                return Ok(());
            }
            accepted = LAG_MAX.min(accepted + accepted / 10);
        }
    }

    async fn keep_up(&mut self) -> Result<(), Halt> {
        if self.compacted_at.elapsed() >= COMPACTION_INTERVAL {
            self.repeat_compaction().await?;
        }
        self.catch_up().await
    }

    /// Brings the copy to exactly the revision that etcd has now.
    pub(super) async fn catch_up(&mut self) -> Result<(), Halt> {
        let (start, target) = (self.group.progress.revision, self.etcd.call(Link::revision).await?);
        if (target, 0) < (start, self.group.progress.partial_versions) {
            return Err(differs("a later revision than etcd has", start));
        }
        let feed = self.feed.get_or_insert_with(|| Feed::after(start, &self.etcd, self.options.temp_dir()));
        while self.group.progress.revision < target {
            let add = feed.step(&self.group.progress, target, self.group.step_bytes()).await?;
            for record in &add.records {
                if let Some(Item::Version(version)) = &record.item {
                    fits(version, &self.group.limits).map_err(Halt::Unfit)?;
                    self.last_key = version.key.clone();
                    self.settled_leases.remove(&version.lease);
                }
            }
            self.group.step(Step::Add(add)).await?;
            self.dialog.lag(self.group.progress.revision, feed.latest().max(target));
        }
        self.dialog.lag(target, feed.latest());
        Ok(())
    }

    /// Searches for the oldest revision that etcd can read. The calls that report it make etcd read its whole history.
    async fn repeat_compaction(&mut self) -> Result<(), Halt> {
        let (mut low, mut high, mut tried) = (self.compacted, self.group.progress.revision, self.compacted);
        while low < high {
            match self.etcd.call(move |link: Link| link.range(probe(tried))).await? {
                Some(_) => high = tried,
                None => low = tried + 1,
            }
            tried = low + (high - low) / 2;
        }
        if low > self.compacted {
            self.group.step(Step::Compact(Compact { revision: low })).await?;
        }
        (self.compacted, self.compacted_at) = (low, Instant::now());
        Ok(())
    }

    async fn await_confirmation(&mut self) -> Result<(), Halt> {
        if !self.is_confirmed && !has_terminal() {
            note(
                "the copy equals etcd, and follows it; to take over, run the command with --yes and --stop-command",
            );
        }
        while !self.is_confirmed {
            self.group.own_state().await?;
            self.keep_up().await?;
            let question = format!("The copy equals etcd, and follows it. {QUESTION}");
            let answer = if has_terminal() { self.dialog.poll(&question).await } else { None };
            match answer {
                Some(true) => self.is_confirmed = true,
                Some(false) => return Err(Failure::usage("the freeze was not confirmed").into()),
                None => sleep(RETRY_PAUSE).await,
            }
        }
        Ok(())
    }
}
