//! Objects that declare one primitive are created, edited and deleted in any order. Only one that was in effect deletes the data, and
//! only if no other one retains it.

use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;
use serde_json::json;
use synod_api::v1alpha1::{DeletionPolicy, Primitive};

use super::{Run, seeds};
use crate::kubernetes::condition::{merge, whole_seconds};
use crate::kubernetes::group::plan::guard::{Destruction, permit};
use crate::kubernetes::primitive::{FINALIZER, standing};

/// The time that a command can take to delete several objects.
const COMMAND_SECONDS: i64 = 15;

#[derive(Default)]
struct Namespace {
    objects: Vec<Primitive>,
    now: i64,
    is_data_deleted: bool,
}

impl Namespace {
    fn tick(&mut self, seconds: i64) -> Timestamp {
        self.now += seconds;
        Timestamp::from_second(self.now).unwrap()
    }

    fn create(&mut self, policy: DeletionPolicy) {
        let spec = json!({"group": "g", "kind": "Map", "name": "orders", "deletionPolicy": policy});
        let mut object =
            Primitive::new(&format!("object-{}", self.now), serde_json::from_value(spec).unwrap());
        object.metadata.creation_timestamp = Some(whole_seconds(self.tick(1)));
        self.objects.push(object);
    }

    /// Follows `primitive::reconcile`.
    fn reconcile(&mut self, position: usize) {
        let now = self.tick(0);
        let cached = self.objects.clone();
        let object = &mut self.objects[position];
        let is_overlooked = cached.iter().any(|it| standing::overlooks(it, object));
        if object.metadata.deletion_timestamp.is_some() {
            let is_declared_by_another = cached
                .iter()
                .any(|it| standing::declares_too(it, object) || standing::retains_too(it, object));
            self.is_data_deleted |=
                permit(Destruction::Primitive { primitive: object, is_declared_by_another }).is_ok();
            if !is_overlooked {
                self.objects.remove(position);
            }
            return;
        }
        let rejection =
            standing::rejection(object, cached.iter().find(|it| standing::overrules(it, object)), now);
        let retainer = cached.iter().find(|it| standing::retains_too(it, object));
        let retention = standing::retention(object, retainer, now).filter(|_| rejection.is_none());
        match standing::needs_finalizer(object, rejection.as_ref()) {
            Some(false) if is_overlooked && !object.finalizers().is_empty() => return,
            Some(is_needed) => object.metadata.finalizers = is_needed.then(|| vec![FINALIZER.to_owned()]),
            None => {}
        }
        let conditions = standing::conditions(rejection).into_iter().chain(retention).collect();
        let status = object.status.get_or_insert_default();
        status.conditions = merge(&status.conditions, conditions, None, now);
    }

    fn reconcile_all(&mut self, after_seconds: i64) {
        self.tick(after_seconds);
        (0..self.objects.len()).rev().for_each(|position| self.reconcile(position));
    }

    /// Follows the API server.
    fn delete(&mut self, position: usize) {
        let object = &mut self.objects[position];
        object.metadata.deletion_timestamp = object.creation_timestamp();
        if object.finalizers().is_empty() {
            self.objects.remove(position);
        }
    }

    /// Deletes all objects in any order, while the operator reconciles them in any order.
    fn delete_all(&mut self, random: &mut Run) {
        let end = self.now + COMMAND_SECONDS;
        while !self.objects.is_empty() {
            let position = random.below(self.objects.len());
            self.tick(i64::from(self.now < end));
            if random.below(2) == 0 { self.delete(position) } else { self.reconcile(position) }
        }
    }
}

#[test]
fn bug_only_a_primitive_that_was_in_effect_deletes_data() {
    let mut deletions = 0;
    for seed in 0..2 * seeds() {
        let (mut random, mut namespace) = (Run::new(seed, true), Namespace::default());
        for _ in 0..4 {
            let (policy, position) =
                ([DeletionPolicy::Retain, DeletionPolicy::Delete][random.below(2)], random.below(4));
            match namespace.objects.get_mut(position) {
                Some(object) => object.spec.deletion_policy = policy,
                None => namespace.create(policy),
            }
            (0..3).for_each(|_| namespace.reconcile_all(60));
        }
        let deletes: Vec<_> =
            namespace.objects.iter().map(|it| it.spec.deletion_policy == DeletionPolicy::Delete).collect();
        if random.below(2) == 0 {
            // As release `6506583c` has left them.
            let objects = namespace.objects.iter_mut().zip(&deletes).filter(|it| *it.1);
            objects.for_each(|(object, _)| object.metadata.finalizers = Some(vec![FINALIZER.to_owned()]));
        }
        namespace.delete_all(&mut random);
        let is_deleted = namespace.is_data_deleted;
        assert!(!is_deleted || !deletes.contains(&false), "seed {seed}: an object has retained the data");
        assert!(is_deleted || deletes.contains(&false), "seed {seed}: no object has retained the data");
        deletions += usize::from(is_deleted);
    }
    assert!(deletions > 0);
}

#[test]
fn bug_retain_wins_at_any_age_and_before_the_operator_has_seen_it() {
    for seed in 0..10 * seeds() {
        let mut random = Run::new(seed, true);
        let mut namespace = Namespace::default();
        (0..2 + random.below(2)).for_each(|_| namespace.create(DeletionPolicy::Delete));
        namespace.reconcile_all(60);
        let retainer = random.below(namespace.objects.len());
        namespace.objects[retainer].spec.deletion_policy = DeletionPolicy::Retain;
        (0..random.below(3)).for_each(|_| namespace.reconcile_all(60));
        namespace.delete_all(&mut random);
        assert!(!namespace.is_data_deleted, "seed {seed}: object {retainer} has retained the data");
    }
}

#[test]
fn policy_takes_effect_again_after_the_retaining_object_is_gone() {
    let mut namespace = Namespace::default();
    [DeletionPolicy::Delete, DeletionPolicy::Retain].into_iter().for_each(|policy| namespace.create(policy));
    namespace.reconcile_all(60);
    namespace.delete(1);
    (0..2).for_each(|_| namespace.reconcile_all(60));
    namespace.delete_all(&mut Run::new(0, true));
    assert!(namespace.is_data_deleted);
}
