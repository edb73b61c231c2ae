//! The configurations that the search has already visited.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher as _};

use super::linearized::LinearizedSet;

/// The set of linearized operations, and the state after them.
type Configuration<S> = (Box<[u64]>, S);

/// Stores complete configurations. Hashes only speed up the lookup, so a collision cannot hide a configuration.
#[derive(Debug)]
pub(super) struct Cache<S> {
    by_hash: BTreeMap<u64, Vec<Configuration<S>>>,
    form: Vec<u64>,
}

impl<S: Clone + Eq + Hash> Cache<S> {
    pub(super) const fn new() -> Self {
        Self { by_hash: BTreeMap::new(), form: Vec::new() }
    }

    /// Adds a configuration. Returns whether it is new.
    pub(super) fn insert(&mut self, linearized: &LinearizedSet, state: &S) -> bool {
        let mut hasher = DefaultHasher::new();
        hasher.write_u64(linearized.hash());
        state.hash(&mut hasher);
        linearized.write_to(&mut self.form);
        let bucket = self.by_hash.entry(hasher.finish()).or_default();
        if bucket.iter().any(|(form, known)| **form == *self.form && known == state) {
            return false;
        }
        bucket.push((self.form.as_slice().into(), state.clone()));
        true
    }
}
