//! The causes of timeouts.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::{Arc, Mutex};

use crate::lock;

/// Maximum number of subjects. Those of former members are never resolved.
const SUBJECTS_MAX: usize = 64;

/// What fails in the background, such as a connection with a wrong certificate. Log it after a timeout. Clones share their state.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Problems(Arc<Mutex<BTreeMap<String, String>>>);

impl Problems {
    /// One line for each address or task whose last attempt has failed.
    pub fn list(&self) -> Vec<String> {
        lock(&self.0).iter().map(|(subject, problem)| format!("{subject}: {problem}")).collect()
    }

    /// Records the outcome of the last attempt.
    pub(crate) fn note<T>(&self, subject: &str, outcome: &Result<T, impl Display>) {
        let mut problems = lock(&self.0);
        problems.remove(subject);
        if let Err(error) = outcome {
            if problems.len() >= SUBJECTS_MAX {
                problems.clear();
            }
            problems.insert(subject.to_owned(), error.to_string());
        }
    }
}
