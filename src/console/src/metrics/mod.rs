//! Rates and latencies of groups over time. The console samples a group only while viewers ask for it, and all of them share
//! the samples.

mod sample;
mod scrape;

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use serde_json::{Value, json};
use synod_controller::service::GroupKey;
use synod_types::Error;
use tokio::time::{Instant, sleep};

use self::sample::{Point, Sample, Size};
use crate::parameters::Parameters;
use crate::viewer::Viewer;
use crate::{Source, groups};

/// Minimum time between samples.
const INTERVAL: Duration = Duration::from_secs(5);

/// The time between samples for each replica. So the cost for a group does not grow with its size.
const INTERVAL_PER_REPLICA: Duration = Duration::from_millis(100);

/// Time between the first two samples, which give the first point.
const FIRST_INTERVAL: Duration = Duration::from_secs(1);

/// Sampling ends when no viewer has asked for this long.
const IDLE_MAX: Duration = Duration::from_secs(600);

/// Maximum number of points of a group, and of groups.
const POINTS_MAX: usize = 360;
const GROUPS_MAX: usize = 32;

/// The groups that are sampled.
#[derive(Default)]
pub(crate) struct Histories(Mutex<BTreeMap<GroupKey, Arc<Mutex<History>>>>);

struct History {
    asked: Instant,
    points: VecDeque<Point>,
    /// From the last sample.
    sizes: BTreeMap<u32, Size>,
    nodes: usize,
    responding: usize,
}

pub(crate) async fn get(viewer: &Viewer<'_>, mut parameters: Parameters) -> Result<Value, Error> {
    let key = parameters.group()?;
    parameters.finish()?;
    let spec = &groups::find(viewer, &key).await?.spec;
    let interval = INTERVAL.max(INTERVAL_PER_REPLICA * spec.partitions.saturating_mul(spec.replicas));
    let history = viewer.console.histories.of(key, &viewer.console.source, interval);
    let mut history = history.lock();
    history.asked = Instant::now();
    let History { points, sizes, nodes, responding, .. } = &*history;
    Ok(json!({"points": points, "sizes": sizes, "nodes": nodes, "responding": responding}))
}

impl Histories {
    /// The history of a group. Starts to sample it, if necessary instead of the group that was asked for longest ago.
    fn of(&self, key: GroupKey, source: &Arc<dyn Source>, interval: Duration) -> Arc<Mutex<History>> {
        let mut all = self.0.lock();
        all.retain(|_, history| history.lock().asked.elapsed() < IDLE_MAX);
        if let Some(history) = all.get(&key) {
            return history.clone();
        }
        let oldest = all.iter().min_by_key(|(_, history)| history.lock().asked).map(|(key, _)| key.clone());
        if let Some(oldest) = oldest.filter(|_| all.len() >= GROUPS_MAX) {
            all.remove(&oldest);
        }
        let history = History {
            asked: Instant::now(),
            points: VecDeque::new(),
            sizes: BTreeMap::new(),
            nodes: 0,
            responding: 0,
        };
        let history = Arc::new(Mutex::new(history));
        tokio::spawn(keep_sampling(Arc::downgrade(&history), key.clone(), source.clone(), interval));
        all.insert(key, history.clone());
        history
    }
}

/// Ends when the history is dropped or idle.
async fn keep_sampling(
    history: Weak<Mutex<History>>,
    key: GroupKey,
    source: Arc<dyn Source>,
    interval: Duration,
) {
    let group = format!("{}/{}", key.0, key.1);
    let mut before: Option<Sample> = None;
    while let Some(history) = history.upgrade().filter(|history| history.lock().asked.elapsed() < IDLE_MAX) {
        let addresses = source.metrics_addresses(&key);
        let nodes = addresses.len();
        let sample = Sample::new(scrape::all(addresses, &group).await);
        {
            let mut history = history.lock();
            if history.points.len() >= POINTS_MAX {
                history.points.pop_front();
            }
            history.points.extend(before.as_ref().map(|before| sample.since(before)));
            (history.sizes, history.nodes, history.responding) = (sample.sizes(), nodes, sample.responding());
        }
        drop(history);
        sleep(if before.replace(sample).is_none() { FIRST_INTERVAL } else { interval }).await;
    }
}
