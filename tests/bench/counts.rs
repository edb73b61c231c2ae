//! What a load costs the host, in counts that other programs change far less than they change rates.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::slow_disk;

/// The names of the counts for 1,000 operations, and where they are in a result.
pub(crate) const COUNTS: [(&str, &str); 4] = [
    ("syncs/1000", "/counts/syncs"),
    ("packets/1000", "/counts/packets"),
    ("disk KiB/1000", "/counts/diskKib"),
    ("store writes/1000", "/counts/storeWrites"),
];

/// The syncs per second of the member that has most. The list in a result has all members.
pub(crate) const MOST_SYNCS: (&str, &str) = ("syncs/s of a node", "/syncsPerSecond/0");

const INTERVAL: Duration = Duration::from_millis(50);

struct Sample {
    at: Instant,
    host: Option<[f64; 3]>,
    /// The length of each trace.
    traces: Vec<usize>,
}

/// The cache flushes of the disk, the packets on loopback, and the KiB written to the disk, since the host has started.
fn sample(disk: &Path) -> Option<[f64; 3]> {
    let disk = fs::read_to_string(disk).ok()?;
    let field = |number: usize| disk.split_whitespace().nth(number)?.parse::<f64>().ok();
    let packets = fs::read_to_string("/sys/class/net/lo/statistics/tx_packets").ok()?;
    Some([field(15)?, packets.trim().parse().ok()?, field(6)? / 2.0])
}

/// The statistics of the disk with a directory. Those of a partition have no flushes.
fn disk_of(dir: &Path) -> anyhow::Result<PathBuf> {
    let device = fs::metadata(dir)?.dev();
    let device = format!("/sys/dev/block/{}:{}", rustix::fs::major(device), rustix::fs::minor(device));
    let is_partition = Path::new(&device).join("partition").exists();
    Ok(Path::new(&device).join(if is_partition { "../stat" } else { "stat" }))
}

/// Runs a load generator, and adds the counts of its measured time to its result, if the host has them.
/// `traces` are those of [slow disks](slow_disk).
pub(crate) fn during(
    dir: &Path,
    traces: &[PathBuf],
    generate: impl FnOnce() -> anyhow::Result<Value>,
) -> anyhow::Result<Value> {
    let ((running, ended), disk) = (mpsc::channel::<()>(), disk_of(dir)?);
    let files = traces.to_vec();
    let sampler = std::thread::spawn(move || {
        let mut samples = Vec::new();
        while ended.recv_timeout(INTERVAL) == Err(RecvTimeoutError::Timeout) {
            let lengths = files.iter().map(|file| fs::metadata(file).map_or(0, |it| it.len() as usize));
            samples.push(Sample { at: Instant::now(), host: sample(&disk), traces: lengths.collect() });
        }
        samples
    });
    let mut result = generate()?;
    drop(running);
    let samples = sampler.join().unwrap();
    let figure = |pointer| result.pointer(pointer).and_then(Value::as_f64).filter(|figure| *figure > 0.0);
    // The measured time is the end of the run.
    if let (Some(last), Some(seconds), Some(operations)) =
        (samples.last(), figure("/seconds"), figure("/operations/0/succeeded"))
        && let Some(first) = samples.iter().find(|sample| (last.at - sample.at).as_secs_f64() <= seconds)
    {
        if let Some((first, last)) = first.host.zip(last.host) {
            let [syncs, packets, kib] = [0, 1, 2].map(|at| 1_000.0 * (last[at] - first[at]) / operations);
            result["counts"] = json!({"syncs": syncs, "packets": packets, "diskKib": kib});
        }
        let mut rates = Vec::new();
        for (member, trace) in traces.iter().enumerate() {
            let syncs = slow_disk::syncs(&fs::read(trace)?[first.traces[member]..last.traces[member]]);
            rates.push((syncs as f64 / (last.at - first.at).as_secs_f64()).round() as u64);
        }
        if !rates.is_empty() {
            rates.sort_by(|one, other| other.cmp(one));
            result["syncsPerSecond"] = rates.into();
        }
    }
    Ok(result)
}
