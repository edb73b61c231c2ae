//! Moves the ends of a restore back until no transaction over several partitions is split.
//!
//! A [stage](Stage) needs the one before it on other partitions: a commit needs all participants prepared, a participant that has
//! applied needs the commit, and a forgotten decision needs all participants to have applied it. Then the leaders of the new group
//! complete each committed transaction and abort the others. Every real instant satisfies the rules, so the cuts move only as far as
//! the clocks differ, or one partition lacks what another has.
//!
//! Only the steps near the cuts are read. A needed step that is not among them is older, or was lost with the end of its partition.

use std::collections::{BTreeMap, BTreeSet};

use synod_primitives::Stage;
use synod_proto::admin::v1::RestoreCut;

use crate::format::messages::Step;

/// The largest difference between the clocks of two nodes with which transactions stay whole. In a timeline that is shorter than
/// twice this time, it is half of its length.
pub(crate) const SKEW_MS: u64 = 30_000;

const PREPARED: u32 = Stage::Prepared as u32;
const COMMITTED: u32 = Stage::Committed as u32;
const APPLIED: u32 = Stage::Applied as u32;
const FORGOTTEN: u32 = Stage::Forgotten as u32;

/// The timeline of one partition.
#[derive(Debug)]
pub(crate) struct Track {
    pub(crate) cut: RestoreCut,
    /// The time of the first base, and the end.
    pub(crate) from_ms: u64,
    pub(crate) until_ms: u64,
    /// In the order of the log.
    pub(crate) steps: Vec<Step>,
}

/// The log index and the time of each step: by transaction, partition and stage.
type Known = BTreeMap<(u32, u64, u32, u32), (u64, u64)>;

/// Whether a restore has what a step needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Need {
    Met,
    Unmet,
    /// It might be among older steps.
    Unknown,
}

/// Moves the cuts. The tracks have all steps from `since_ms` on, or from their start if it is `None`, until [`SKEW_MS`] after the
/// last cut. Returns false if older steps are needed; the cuts then have no meaning.
pub(crate) fn settle(tracks: &mut [Track], since_ms: Option<u64>) -> bool {
    let mut known = Known::new();
    for (partition, track) in (0..).zip(&*tracks) {
        for step in &track.steps {
            let key = (step.decided_by, step.begun_at, partition, step.stage);
            known.entry(key).or_insert((step.log_index, step.time_ms));
        }
    }
    loop {
        let mut moves = Vec::new();
        for (partition, track) in (0..).zip(&*tracks) {
            let included = track.steps.iter().take_while(|step| step.log_index <= track.cut.log_index);
            let mut needs = included.map(|step| (need(tracks, &known, since_ms, partition, step), step));
            match needs.find(|(need, _)| *need != Need::Met) {
                Some((Need::Unknown, _)) => return false,
                Some((_, step)) => moves.push((partition, step.log_index, step.time_ms)),
                None => {}
            }
        }
        if moves.is_empty() {
            // A step before `since_ms` needs only steps that are less than the skew later.
            return since_ms
                .is_none_or(|since| tracks.iter().all(|track| track.cut.time_ms > since + SKEW_MS));
        }
        for (partition, log_index, time_ms) in moves {
            if let Some(Track { cut, .. }) = tracks.get_mut(partition as usize) {
                (cut.log_index, cut.time_ms) = (log_index.saturating_sub(1), cut.time_ms.min(time_ms));
            }
        }
    }
}

/// A partition that lacks its part of a transaction that had ended on another one before its first base. A base does not show such
/// a transaction, and no cut can move before it. This happens only if the clocks differ.
pub(crate) fn behind_a_base(tracks: &[Track], since_ms: u64) -> Option<u32> {
    let mut known = BTreeSet::new();
    for (partition, track) in (0..).zip(tracks) {
        known.extend(track.steps.iter().map(|step| (step.decided_by, step.begun_at, partition)));
    }
    let is_hidden = |step: &Step, other: u32| {
        // Otherwise the transaction is after the end of the other timeline.
        let is_at_start =
            |it: &Track| step.time_ms < (it.from_ms + SKEW_MS).min(it.from_ms.midpoint(it.until_ms));
        !known.contains(&(step.decided_by, step.begun_at, other))
            && tracks.get(other as usize).is_some_and(|it| it.from_ms >= since_ms && is_at_start(it))
    };
    let is_behind = |track: &Track| {
        let mut later = track.steps.iter().filter(|step| step.log_index > track.cut.log_index);
        later.any(|step| step.stage != FORGOTTEN && others(step).iter().any(|other| is_hidden(step, *other)))
    };
    (0..).zip(tracks).find(|(_, track)| is_behind(track)).map(|(partition, _)| partition)
}

/// The partitions on which a step needs the stage before it.
fn others(step: &Step) -> &[u32] {
    match step.stage {
        COMMITTED | FORGOTTEN => &step.participants,
        APPLIED => std::slice::from_ref(&step.decided_by),
        _ => &[],
    }
}

fn need(tracks: &[Track], known: &Known, since_ms: Option<u64>, here: u32, step: &Step) -> Need {
    let find = |partition, stage| known.get(&(step.decided_by, step.begun_at, partition, stage));
    // Whatever the step needs has happened after this partition was prepared.
    let has_all_steps =
        |since: u64| find(here, PREPARED).is_some_and(|(_, at)| *at == 0 || *at >= since + SKEW_MS);
    let of_other = |other: u32| {
        let Some(track) = tracks.get(other as usize).filter(|_| other != here) else { return Need::Met };
        match find(other, step.stage - 1) {
            Some((log_index, _)) if *log_index <= track.cut.log_index => Need::Met,
            Some(_) => Need::Unmet,
            // It is in the first base, or the timeline is long enough to have it.
            None if step.time_ms <= track.from_ms || step.time_ms + SKEW_MS <= track.until_ms => Need::Met,
            None if since_ms.is_some_and(|since| !has_all_steps(since)) => Need::Unknown,
            // The participant had applied it before its first base. Or it lacks the transaction, and the commit is unmet.
            None if step.stage == FORGOTTEN && find(other, PREPARED).is_none() => Need::Met,
            None => Need::Unmet,
        }
    };
    others(step).iter().copied().map(of_other).max().unwrap_or(Need::Met)
}
