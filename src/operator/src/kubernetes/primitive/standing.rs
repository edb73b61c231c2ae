//! Whether a `Primitive` is in effect. Pure.
//!
//! If several objects declare one primitive differently, the oldest applies. But while any of them has the deletion policy
//! `Retain`, and for a moment afterward, no other one deletes the data.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use kube::ResourceExt as _;
use synod_api::conditions::{READY, RECONCILING, RETAINED, reasons};
use synod_api::v1alpha1::{DeletionPolicy, Primitive};
use synod_controller::service::{PrimitiveKey, options_of};

use super::super::condition::{NewCondition, PROGRESS_DEADLINE, Verdict, find};

/// How long an object that deletes data waits before it succeeds one that has overruled it, or has retained the data. A command that deletes both
/// objects does so one after the other.
const SUCCESSION: SignedDuration = SignedDuration::from_secs(20);

/// Why an object is not ready.
#[derive(Debug)]
pub(in super::super) struct Obstacle {
    reason: &'static str,
    message: String,
    is_stalled: bool,
}

impl Obstacle {
    /// Why the group has not created the primitive.
    pub(super) fn of_group(
        primitive: &Primitive,
        reason: &'static str,
        message: String,
        now: Timestamp,
    ) -> Self {
        let conditions = primitive.status.as_ref().map_or(&[][..], |status| &status.conditions);
        let since =
            find(conditions, READY).filter(|it| it.status != "True").map(|it| it.last_transition_time.0);
        let is_overdue = since.is_some_and(|since| now.duration_since(since) >= PROGRESS_DEADLINE);
        Self { reason, message, is_stalled: is_overdue || is_rejection(reason) }
    }

    /// Whether the object itself is the cause, and not its group.
    pub(in super::super) fn is_rejection(&self) -> bool {
        is_rejection(self.reason)
    }
}

fn is_rejection(reason: &str) -> bool {
    [reasons::INVALID_SPEC, reasons::ALREADY_DECLARED, reasons::NAME_TAKEN].contains(&reason)
}

/// Whether the status says that the object is not in effect. Releases up to `6506583c` gave such objects the finalizer, too.
pub(in super::super) fn is_rejected(primitive: &Primitive) -> bool {
    let ready = primitive.status.as_ref().and_then(|status| find(&status.conditions, READY));
    ready.is_some_and(|ready| is_rejection(&ready.reason))
}

/// Whether an operator has already accepted the author of the current spec.
pub(super) fn was_admitted(primitive: &Primitive) -> bool {
    let ready = primitive.status.as_ref().and_then(|status| find(&status.conditions, READY));
    ready.is_some_and(|ready| {
        ready.observed_generation == primitive.metadata.generation && ready.reason != reasons::POLICY_MISSING
    })
}

/// Why an object must not take effect. `older` is an object that [overrules] it.
pub(in super::super) fn rejection(
    primitive: &Primitive,
    older: Option<&Primitive>,
    now: Timestamp,
) -> Option<Obstacle> {
    let problems: Vec<_> = primitive.validate().iter().map(ToString::to_string).collect();
    if !problems.is_empty() {
        return Some(Obstacle {
            reason: reasons::INVALID_SPEC,
            message: problems.join("; "),
            is_stalled: true,
        });
    }
    let reason = reasons::ALREADY_DECLARED;
    if let Some(older) = older {
        let message = format!(
            "the Primitive \"{}\" declares this primitive differently: make both equal, or delete one, which keeps the data",
            older.name_any()
        );
        return Some(Obstacle { reason, message, is_stalled: true });
    }
    let conditions = &primitive.status.as_ref()?.conditions;
    let waiting = find(conditions, RECONCILING).filter(|it| it.status == "True");
    let must_wait = primitive.spec.deletion_policy == DeletionPolicy::Delete
        && find(conditions, READY)?.reason == reason
        && waiting.is_none_or(|it| now.duration_since(it.last_transition_time.0) < SUCCESSION);
    let message = format!(
        "the conflict has ended: this object and its deletion policy take effect within {SUCCESSION:#}"
    );
    must_wait.then_some(Obstacle { reason, message, is_stalled: false })
}

/// Whether the object needs the finalizer that deletes its data. `None`: as before, because its group is not available.
pub(in super::super) fn needs_finalizer(primitive: &Primitive, obstacle: Option<&Obstacle>) -> Option<bool> {
    match obstacle {
        _ if primitive.spec.deletion_policy != DeletionPolicy::Delete => Some(false),
        Some(obstacle) => (obstacle.is_rejection() || is_rejected(primitive)).then_some(false),
        None => Some(true),
    }
}

pub(in super::super) fn conditions(obstacle: Option<Obstacle>) -> Vec<NewCondition> {
    let (verdict, reason, message) = match obstacle {
        None => (Verdict::Ready, reasons::RECONCILED, "the primitive exists".to_owned()),
        Some(Obstacle { reason, message, is_stalled: true }) => (Verdict::Stalled, reason, message),
        Some(Obstacle { reason, message, is_stalled: false }) => (Verdict::Reconciling, reason, message),
    };
    let ready = NewCondition::new(READY, verdict == Verdict::Ready, reason, &message);
    [ready].into_iter().chain(verdict.conditions(reason, &message)).collect()
}

/// The condition `Retained` of an object that is in effect. `retainer` is another object that [retains](retains_too) the data.
pub(in super::super) fn retention(
    primitive: &Primitive,
    retainer: Option<&Primitive>,
    now: Timestamp,
) -> Option<NewCondition> {
    if primitive.spec.deletion_policy != DeletionPolicy::Delete {
        return None;
    }
    let reason = reasons::RETAINED_BY_ANOTHER;
    if let Some(retainer) = retainer {
        let message = format!(
            "the Primitive \"{}\" has the deletion policy Retain, so this object deletes no data",
            retainer.name_any()
        );
        return Some(NewCondition::new(RETAINED, true, reason, message));
    }
    let last = retained(primitive)?;
    let message =
        format!("no other object retains the data: the deletion policy takes effect within {SUCCESSION:#}");
    (last.status == "True" || now.duration_since(last.last_transition_time.0) < SUCCESSION)
        .then(|| NewCondition::new(RETAINED, false, reason, message))
}

/// The condition `Retained` in the status. While it is present, the object deletes no data.
pub(in super::super) fn retained(primitive: &Primitive) -> Option<&Condition> {
    find(&primitive.status.as_ref()?.conditions, RETAINED)
}

/// Whether an object would delete the data as soon as `retainer` is gone, because its status does not record that one yet.
pub(in super::super) fn overlooks(primitive: &Primitive, retainer: &Primitive) -> bool {
    primitive.spec.deletion_policy == DeletionPolicy::Delete
        && retains_too(retainer, primitive)
        && !is_rejected(primitive)
        && retained(primitive).is_none_or(|it| it.status != "True")
}

/// Whether another object declares the same primitive with the deletion policy `Retain`. It also counts while it is being deleted.
pub(in super::super) fn retains_too(other: &Primitive, primitive: &Primitive) -> bool {
    other.spec.deletion_policy == DeletionPolicy::Retain && is_twin(other, primitive)
}

/// Whether another object, which is not being deleted, declares the same primitive.
pub(in super::super) fn declares_too(other: &Primitive, primitive: &Primitive) -> bool {
    other.metadata.deletion_timestamp.is_none() && is_twin(other, primitive)
}

fn is_twin(other: &Primitive, primitive: &Primitive) -> bool {
    other.metadata.namespace == primitive.metadata.namespace
        && other.metadata.name != primitive.metadata.name
        && other.spec.group == primitive.spec.group
        && PrimitiveKey::from(other) == PrimitiveKey::from(primitive)
}

/// Whether another object is older, and validly declares the same primitive with other options or another deletion policy.
pub(in super::super) fn overrules(other: &Primitive, primitive: &Primitive) -> bool {
    let age = |object: &Primitive| (object.creation_timestamp(), object.name_any());
    let settings = |object: &Primitive| (options_of(object), object.spec.deletion_policy);
    declares_too(other, primitive)
        && age(other) < age(primitive)
        && settings(other) != settings(primitive)
        && other.validate().is_empty()
}
