//! Runs each model with longer sequences than one simulation has, and shows that it can fail.

use synod_effort::by_effort;
use synod_primitives::{Placement, apply, fire_timer};
use synod_proto::samples::{Samples, follow_up, make_plausible};
use synod_storage::state::MemoryStore;
use synod_types::{Limits, LogTime, PartitionId, Position, Sequence, SessionId, SlotTable};

use super::*;
use crate::sim::operations::{create, creation};
use crate::sim::random::SeededRandom;
use crate::sim::workload::{primitive, retaining_streams};

/// If `hides_commands`, the model does not get every command that the state machine executes.
fn run(kind: PrimitiveKind, has_options: bool, hides_commands: bool) -> Verdict {
    let (id, name) = primitive(kind, 0);
    run_on((kind, id, name), has_options, hides_commands)
}

fn run_on(target: (PrimitiveKind, PrimitiveId, String), has_options: bool, hides_commands: bool) -> Verdict {
    let (limits, mut samples, mut random) = (Limits::default(), Samples::default(), SeededRandom::new(1));
    let placement = Placement { partition: PartitionId(0), slots: SlotTable::new(1).unwrap() };
    let meter = synod_primitives::Meter::default();
    let at = |index: u64| Environment {
        limits: &limits,
        placement: &placement,
        index: Index(index),
        position: Position(index),
        now: LogTime(10 * index),
        leader_since: LogTime(0),
        wall_offset_ms: None,
        level: synod_types::FeatureLevel::LATEST,
        meter: &meter,
        session: SessionId(1),
        sequence: Sequence(index),
        acknowledged: Sequence(index - 1),
        user: 0,
    };
    let retains = retaining_streams().contains(&target);
    let (kind, id, name) = target;
    let first_use = Some(creation(kind, name.clone()));
    let command = |operation| Command {
        first_use: first_use.clone(),
        primitive: id.get(),
        operation: Some(operation),
        ..Default::default()
    };
    let (mut store, mut contents) = (MemoryStore::default(), Contents::default());
    let mut next =
        Some(command(if has_options { create(kind, name) } else { Write::Create(creation(kind, name)) }));
    for index in 1..by_effort(1_500, 5_000) {
        let (now, mut changes) = (at(index).now, Vec::new());
        if !fire_timer(&mut store, at(index), now, &mut changes, &mut Vec::new()).unwrap() {
            let sample = if retains {
                samples.stream_command(&mut random)
            } else {
                samples.command(kind, index, &mut |bound| random.below(bound)).unwrap()
            };
            let mut sent = next.take().unwrap_or_else(|| command(make_plausible(sample)));
            if index > 3 && profile(kind).has_versions && random.one_in(8) {
                sent.expected_version = random.pick(&[0, index - 1, index - 2, index - 3]);
            }
            let response = apply(&mut store, at(index), sent.clone(), &mut changes).unwrap().ok();
            next = response.as_ref().and_then(|it| follow_up(&sent, it)).filter(|_| random.one_in(2));
            let response = response.filter(|_| !(hides_commands && random.one_in(10)));
            contents.apply(
                sent,
                response.map(|response| Done { index, now_ms: now.get(), response, options: None }),
            )?;
        }
        changes.iter().try_for_each(|change| contents.observe(change, now.get()))?;
        contents.compare(&store, at(index))?;
    }
    Ok(())
}

#[test]
fn models_match_the_state_machines_and_detect_unknown_writes() {
    for kind in PrimitiveKind::ALL.into_iter().filter(|kind| model_of(*kind).is_some()) {
        assert_eq!(run(kind, true, false), Ok(()), "{kind}");
        assert_eq!(run(kind, false, false), Ok(()), "{kind} without options");
        assert!(run(kind, true, true).is_err(), "{kind}");
    }
}

#[test]
fn stream_model_matches_each_retention_and_detects_unknown_writes() {
    for stream in retaining_streams() {
        assert_eq!(run_on(stream.clone(), true, false), Ok(()), "{stream:?}");
        assert!(run_on(stream.clone(), true, true).is_err(), "{stream:?}");
    }
}
