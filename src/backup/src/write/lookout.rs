//! The leader of the first partition watches for the backups of other groups with its name.

use std::collections::BTreeSet;
use std::sync::Arc;

use synod_types::Result;

use super::job::Job;
use super::shared::Shared;
use crate::read::namesakes::Namesakes;
use crate::store::bucket::Bucket;

/// The time between two searches doubles, because most forks begin with a start. An idle group writes a head within the first one.
const INTERVAL_MS_MIN: u64 = 15_000;
const INTERVAL_MS_MAX: u64 = 600_000;

pub(super) struct Lookout {
    group: String,
    /// The start of this group, while it is recent enough to ask for the data of an earlier one.
    bootstrapped_ms: Option<u64>,
    /// The IDs of groups with other names.
    foreign: BTreeSet<String>,
    search: Option<Job<(Namesakes, BTreeSet<String>)>>,
    interval_ms: u64,
    pub(super) next_ms: u64,
    /// The end and the ID of the backup of an earlier group.
    pub(super) earlier: Option<(u64, String)>,
    pub(super) fork: Option<String>,
}

impl Lookout {
    pub(super) const fn new(group: String, bootstrapped_ms: Option<u64>) -> Self {
        Self {
            group,
            bootstrapped_ms,
            foreign: BTreeSet::new(),
            search: None,
            interval_ms: 0,
            next_ms: 0,
            earlier: None,
            fork: None,
        }
    }

    /// Starts a search if one is due, and takes the result of one that has ended.
    pub(super) fn advance(
        &mut self,
        shared: &Arc<Shared>,
        bucket: &Bucket,
        id: &str,
        now_ms: u64,
        is_eager: bool,
    ) -> Result<()> {
        if self.search.is_none() && now_ms >= self.next_ms {
            let bucket = bucket.clone();
            let id = id.to_owned();
            let group = self.group.clone();
            let mut foreign = self.foreign.clone();
            self.search = Some(Job::start(shared, move |_| {
                let mut found = Namesakes::of(&bucket, &group, &mut foreign)?;
                if found.record_in(&bucket, &id)? {
                    found = Namesakes::of(&bucket, &group, &mut foreign)?;
                }
                Ok((found, foreign))
            })?);
        }
        let Some(result) = Job::finish(&mut self.search, is_eager) else { return Ok(()) };
        // The backup does not depend on it, and the credentials can be limited to its own ID.
        if let Ok((found, foreign)) = result {
            // A group on kept volumes has written that backup itself.
            let earlier = found.latest_beside(id).filter(|it| Some(it.until_ms) < self.bootstrapped_ms);
            self.earlier = earlier.map(|it| (it.until_ms, it.id.clone()));
            self.fork = found.fork(Some(id));
            self.foreign = foreign;
        }
        let doubled_ms = if self.fork.is_some() { 0 } else { 2 * self.interval_ms };
        self.interval_ms = doubled_ms.clamp(INTERVAL_MS_MIN, INTERVAL_MS_MAX);
        self.next_ms = now_ms + self.interval_ms;
        Ok(())
    }
}
