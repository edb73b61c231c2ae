//! The limit of the messages, which grows with the volumes.
//!
//! A small volume lowers no limit: any kind of data can use all of its space, until the guard of the node rejects more.

use synod_api::v1alpha1::PartitionGroupSpec;
use synod_proto::types::v1::Limits as WireLimits;
use synod_types::space::{Logs, data_bytes, files_that_fit, usable_bytes};
use synod_types::{FeatureLevel, Limits};

use super::STATE_BYTES_MIN;
use crate::decide::usage::{Usage, message_limit, shared_message_limit};
use crate::membership::Observation;

/// The maximum of `messageBytes`.
const MESSAGE_BYTES_MAX: u64 = 1 << 40;

/// The logs of the nodes of a group.
pub(crate) fn logs(spec: &PartitionGroupSpec, is_in_set: bool) -> Logs {
    Logs::new(spec.protocol.options().cloned().unwrap_or_default().snapshot_log_bytes, is_in_set)
}

/// The messages that fit into a volume in addition to a full state and the default of the objects.
fn messages_that_fit(spec: &PartitionGroupSpec, volume: u64, state_bytes: u64) -> u64 {
    let default = Limits::default();
    let others = data_bytes(state_bytes.max(default.state_bytes), default.object_bytes);
    let rest = usable_bytes(volume).saturating_sub(logs(spec, false).ample_bytes()).saturating_sub(others);
    (files_that_fit(rest) >> 20 << 20).min(MESSAGE_BYTES_MAX)
}

/// The limit on a small volume.
fn messages_min() -> u64 {
    shared_message_limit(&Limits::default())
}

/// The lowest limit for data of this size: it then stays below the first warning.
const fn with_headroom(stored: u64) -> u64 {
    (stored.saturating_add(stored / 2) / STATE_BYTES_MIN).saturating_add(1).saturating_mul(STATE_BYTES_MIN)
}

/// The `volumes` of [`target`] for nodes on which all partitions share a disk. Empty if the defaults fit, because the rest of
/// such a disk is not for messages.
pub fn shared(spec: &PartitionGroupSpec, observation: &Observation, usage: &Usage) -> Vec<Option<u64>> {
    let share = |name| usage.volume_bytes(name)?.checked_div(spec.partitions.into());
    let volumes: Vec<_> = observation.nodes.iter().map(|node| share(&node.name)).collect();
    let is_small =
        volumes.iter().flatten().any(|volume| messages_that_fit(spec, *volume, 0) < messages_min());
    if is_small { volumes } else { Vec::new() }
}

/// The limits that a running partition should have: the result of [`super::of`], and the limit of the messages, which is 0 if they
/// need none of their own. It follows the smallest volume upward only when all are known, and downward only as far as the data allows.
///
/// `volumes` has the size for each node, or `None` if it is unknown. It is empty if the limits do not follow the volumes.
pub fn target(
    spec: &PartitionGroupSpec,
    limits: Limits,
    (observation, usage): (&Observation, &Usage),
    volumes: &[Option<u64>],
) -> WireLimits {
    let given = spec.limits.clone().unwrap_or_default();
    let leader = observation.leader();
    if let Some((_, old)) = leader.filter(|(_, leader)| leader.feature_level < FeatureLevel::OLDEST_SERVED) {
        // A leader of 0.1.3 can reject these limits at such a level, and the step would then block the update of its node.
        let WireLimits { message_bytes, application_bytes, .. } =
            old.limits.as_deref().copied().unwrap_or_default();
        return WireLimits { message_bytes, application_bytes, ..(&limits).into() };
    }
    let application_bytes = leader.and(given.application_bytes).unwrap_or(0);
    let Some(stored) = leader.and_then(|(node, _)| usage.of(&node.name)).filter(|_| !volumes.is_empty())
    else {
        return WireLimits {
            message_bytes: leader.and(given.message_bytes).unwrap_or(0),
            application_bytes,
            ..(&limits).into()
        };
    };
    let (current, shared) = (message_limit(stored), shared_message_limit(&limits));
    let kept = with_headroom(stored.message_bytes).min(current);
    let messages = if given.object_bytes.is_some() {
        // The lower limit of the state must not lower that of stored messages.
        kept.min(shared_message_limit(&spec.limits())).max(shared)
    } else {
        let state_bytes = given.state_bytes.unwrap_or(0);
        let fitting =
            volumes.iter().flatten().min().map_or(current, |it| messages_that_fit(spec, *it, state_bytes));
        let highest = if volumes.contains(&None) { current } else { u64::MAX };
        fitting.min(highest).max(kept).max(shared).max(messages_min())
    };
    // Without `objectBytes`, the limit is always set: errors and warnings then name the volume as its cause.
    let default = if given.object_bytes.is_some() && messages == shared { 0 } else { messages };
    WireLimits {
        message_bytes: given.message_bytes.unwrap_or(default),
        application_bytes,
        ..(&limits).into()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::{Value, json};
    use synod_proto::admin::v1 as admin;

    use super::*;
    use crate::membership::{Replica, Step, scenario, with_limits};

    /// The limits of the state, the objects and the messages in MiB, or their sizes.
    type Sizes = [u64; 3];

    const DEFAULTS: Sizes = [2_048, 1_280, 0];

    /// A partition with one member.
    fn partition(level: u32, limits: Sizes, stored: Sizes) -> (Observation, Usage) {
        let [state_bytes, object_bytes, message_bytes] = limits.map(|it| it << 20);
        let limits =
            Some(WireLimits { state_bytes, object_bytes, message_bytes, ..(&Limits::default()).into() });
        let [state_bytes, object_bytes, message_bytes] = stored.map(|it| it << 20);
        let report = admin::Replica {
            phase: admin::Phase::Running as i32,
            role: admin::Role::Leader as i32,
            member_id: 1,
            feature_level: level,
            volume: Some(admin::VolumeStatus { total_bytes: 20 << 30, ..Default::default() }),
            limits,
            state_bytes,
            object_bytes,
            message_bytes,
            ..Default::default()
        };
        let (mut observation, mut usage) = (scenario::observation("a=down", ""), Usage::default());
        observation.nodes[0].replica = Replica::from(&report);
        usage.insert("a", report);
        (observation, usage)
    }

    /// The next limits, and whether a step sets them. A volume of 0 is unknown.
    fn next(given: &Value, (observation, usage): &(Observation, Usage), volumes: &[u64]) -> (Sizes, bool) {
        let spec: PartitionGroupSpec =
            serde_json::from_value(json!({"partitions": 1, "limits": given})).unwrap();
        let volumes: Vec<_> = volumes.iter().map(|it| Some(it << 20).filter(|it| *it > 0)).collect();
        let target = target(&spec, spec.limits(), (observation, usage), &volumes);
        let sizes = [target.state_bytes, target.object_bytes, target.message_bytes];
        (sizes.map(|it| it >> 20), with_limits(Step::Nothing, observation, &target) != Step::Nothing)
    }

    #[test]
    fn messages_follow_the_smallest_volume_and_rise_when_all_are_known() {
        let small = [2_048, 1_280, 2_048];
        for (volumes, current, expected) in [
            (&[10_240][..], DEFAULTS, [2_048, 1_280, 2_150]),
            (&[102_400], DEFAULTS, [2_048, 1_280, 72_191]),
            (&[1_024, 10_240], DEFAULTS, small),
            (&[1_024, 0], DEFAULTS, small),
            (&[1_024], [144, 90, 144], small),
            (&[10_240, 0], small, small),
            (&[0], small, small),
            (&[10_240, 10_240], small, [2_048, 1_280, 2_150]),
            (&[], small, DEFAULTS),
        ] {
            let found = next(&json!({}), &partition(5, current, [0; 3]), volumes);
            assert_eq!(found, (expected, expected != current), "{volumes:?}");
        }
    }

    #[test]
    fn partition_keeps_its_message_limit_until_it_has_the_oldest_served_level() {
        for given in [json!({}), json!({"messageBytes": "5Mi"})] {
            for (level, current) in [(2, DEFAULTS), (4, [2_048, 1_280, 9_000])] {
                assert_eq!(next(&given, &partition(level, current, [0; 3]), &[1_024]), (current, false));
            }
        }
    }

    #[test]
    fn limits_in_the_spec_keep_their_meaning() {
        for (given, messages, expected) in [
            (json!({"objectBytes": "11Gi"}), 0, [2_048, 11_264, 0]),
            (json!({"stateBytes": "4Gi"}), 0, [4_096, 1_280, 4_096]),
            (json!({"stateBytes": "16Mi", "objectBytes": "1Mi"}), 500, [16, 1, 0]),
            (json!({"objectBytes": "1Mi"}), 500, [2_048, 1, 0]),
        ] {
            assert_eq!(
                next(&given, &partition(5, DEFAULTS, [0, 0, messages]), &[1_024]).0,
                expected,
                "{given}"
            );
        }
    }

    #[test]
    fn message_limit_of_the_spec_applies_on_any_volume() {
        for given in [json!({"messageBytes": "5Mi"}), json!({"messageBytes": "5Mi", "objectBytes": "1280Mi"})]
        {
            for volumes in [&[][..], &[0], &[102_400]] {
                let expected = [2_048, 1_280, 5];
                assert_eq!(next(&given, &partition(5, DEFAULTS, [0, 0, 500]), volumes), (expected, true));
                assert_eq!(next(&given, &partition(5, expected, [0; 3]), volumes), (expected, false));
            }
        }
    }

    #[test]
    fn partitions_share_the_disk_of_a_machine_only_if_the_defaults_do_not_fit() {
        let (observation, usage) = partition(5, DEFAULTS, [0; 3]);
        for (partitions, expected) in [(2, vec![]), (4, vec![Some(5 << 30)])] {
            let spec = serde_json::from_value(json!({"partitions": partitions})).unwrap();
            assert_eq!(shared(&spec, &observation, &usage), expected);
        }
    }

    proptest! {
        #[test]
        fn volume_lowers_no_default_and_raises_only_what_fits(
            volume in 1_024..20_000_u64,
            stored in [0..2_048_u64, 0..1_280, 0..2_048],
        ) {
            let ([state, objects, messages], _) = next(&json!({}), &partition(5, DEFAULTS, [0; 3]), &[volume]);
            prop_assert!(messages == 2_048 || 2 * state + (objects + messages) * 5 / 4 + 328 <= volume * 95 / 100);
            let (limits, _) = next(&json!({}), &partition(5, DEFAULTS, stored), &[volume]);
            for (limit, before) in limits.into_iter().zip([2_048, 1_280, 2_048]) {
                prop_assert!(limit >= before, "{limits:?}");
            }
            // The limits do not grow with the data.
            prop_assert_eq!(next(&json!({}), &partition(5, limits, limits), &[volume]), (limits, false));
        }
    }
}
