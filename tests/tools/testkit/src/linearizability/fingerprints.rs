//! Early pruning of configurations that cannot lead to a linearization.
//!
//! A model can assign fingerprints to states; see [`Model::fingerprint`](super::Model::fingerprint). Suppose a
//! remaining operation requires a fingerprint that no other remaining operation can produce. Then the current state
//! must already have it: every order that continues from another fingerprint is wrong, and the search does not need to
//! explore it.

use std::collections::BTreeMap;

use super::model::{Call, FingerprintChange, Model};

/// The remaining operations that concern one fingerprint.
#[derive(Clone, Copy, Debug, Default)]
struct Remaining {
    /// Number of remaining operations that require it.
    requiring: usize,
    /// Number of remaining operations that can produce it.
    producing: usize,
}

impl Remaining {
    const fn is_lost(self) -> bool {
        self.requiring > 0 && self.producing == 0
    }
}

/// The fingerprints that an operation requires and produces.
#[derive(Clone, Copy, Debug)]
struct Role {
    required: Option<usize>,
    produced: Option<usize>,
    /// Whether the operation can produce any fingerprint.
    produces_any: bool,
}

/// The fingerprints that the remaining operations require and produce.
#[derive(Debug)]
pub(super) struct Fingerprints {
    numbers: BTreeMap<u64, usize>,
    remaining: Vec<Remaining>,
    roles: Vec<Role>,
    /// Number of remaining operations that can produce any fingerprint.
    producing_any: usize,
    /// Number of fingerprints that are required but can no longer be produced.
    lost: usize,
}

impl Fingerprints {
    /// The fingerprints of operations, none of which is linearized yet.
    pub(super) fn new<'a, M: Model>(
        model: &M,
        calls: impl Iterator<Item = Call<'a, M::Input, M::Output>>,
    ) -> Self
    where
        M::Input: 'a,
        M::Output: 'a,
    {
        let mut numbers = BTreeMap::new();
        let mut number = |fingerprint| {
            let next = numbers.len();
            *numbers.entry(fingerprint).or_insert(next)
        };
        let roles: Vec<_> = calls
            .map(|Call { input, output, .. }| {
                let produced = model.resulting_fingerprint(input, output);
                Role {
                    required: output
                        .and_then(|output| model.required_fingerprint(input, output))
                        .map(&mut number),
                    produced: if let FingerprintChange::To(fingerprint) = produced {
                        Some(number(fingerprint))
                    } else {
                        None
                    },
                    produces_any: produced == FingerprintChange::Any,
                }
            })
            .collect();
        let remaining = vec![Remaining::default(); numbers.len()];
        let mut fingerprints = Self { numbers, remaining, roles, producing_any: 0, lost: 0 };
        for operation in 0..fingerprints.roles.len() {
            fingerprints.put_back(operation);
        }
        fingerprints
    }

    pub(super) fn linearize(&mut self, operation: usize) {
        self.count(operation, |count| *count = count.saturating_sub(1));
    }

    pub(super) fn put_back(&mut self, operation: usize) {
        self.count(operation, |count| *count += 1);
    }

    fn count(&mut self, operation: usize, change: impl Fn(&mut usize)) {
        let Some(Role { required, produced, produces_any }) = self.roles.get(operation).copied() else {
            return;
        };
        for (fingerprint, is_needed) in [(required, true), (produced, false)] {
            let Some(remaining) = fingerprint.and_then(|fingerprint| self.remaining.get_mut(fingerprint))
            else {
                continue;
            };
            let was_lost = remaining.is_lost();
            change(if is_needed { &mut remaining.requiring } else { &mut remaining.producing });
            self.lost = self.lost + usize::from(remaining.is_lost()) - usize::from(was_lost);
        }
        if produces_any {
            change(&mut self.producing_any);
        }
    }

    /// Whether the remaining operations cannot all be linearized from a state with this fingerprint.
    pub(super) fn are_unreachable(&self, fingerprint: Option<u64>) -> bool {
        let Some(fingerprint) = fingerprint else { return false };
        let kept = self.numbers.get(&fingerprint).and_then(|fingerprint| self.remaining.get(*fingerprint));
        let is_kept = kept.is_some_and(|remaining| remaining.is_lost());
        self.producing_any == 0 && self.lost > usize::from(is_kept)
    }
}
