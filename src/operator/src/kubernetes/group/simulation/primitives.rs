//! Objects that declare one primitive are created, edited and deleted in any order. Only one that was in effect deletes the data.

use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;
use serde_json::json;
use synod_api::{DeletionPolicy, Primitive};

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
    fn reconcile(&mut self, seconds: i64) {
        let (now, cached) = (self.tick(seconds), self.objects.clone());
        for object in &mut self.objects {
            let rejection =
                standing::rejection(object, cached.iter().find(|it| standing::overrules(it, object)), now);
            if let Some(is_needed) = standing::needs_finalizer(object, rejection.as_ref()) {
                object.metadata.finalizers = is_needed.then(|| vec![FINALIZER.to_owned()]);
            }
            let status = object.status.get_or_insert_default();
            status.conditions = merge(&status.conditions, standing::conditions(rejection), None, now);
        }
    }

    /// Returns whether the data is deleted.
    fn delete(&mut self, position: usize) -> bool {
        let primitive = &mut self.objects.remove(position);
        primitive.metadata.deletion_timestamp = primitive.creation_timestamp();
        let is_declared_by_another = self.objects.iter().any(|it| standing::declares_too(it, primitive));
        permit(Destruction::Primitive { primitive, is_declared_by_another }).is_ok()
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
            (0..2).for_each(|_| namespace.reconcile(60));
        }
        let deletes: Vec<_> =
            namespace.objects.iter().map(|it| it.spec.deletion_policy == DeletionPolicy::Delete).collect();
        if random.below(2) == 0 {
            // As release `6506583c` has left them.
            let objects = namespace.objects.iter_mut().zip(&deletes).filter(|it| *it.1);
            objects.for_each(|(object, _)| object.metadata.finalizers = Some(vec![FINALIZER.to_owned()]));
        }
        let mut is_deleted = false;
        while !namespace.objects.is_empty() {
            is_deleted |= namespace.delete(random.below(namespace.objects.len()));
            (0..random.below(3)).for_each(|_| namespace.reconcile(COMMAND_SECONDS / 6));
        }
        assert!(!is_deleted || deletes[0], "seed {seed}: the oldest object has retained the data");
        assert!(is_deleted || deletes.contains(&false), "seed {seed}: no object has retained the data");
        deletions += usize::from(is_deleted);
    }
    assert!(deletions > 0);
}
