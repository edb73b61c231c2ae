//! The largest applications and primitives of a partition.

use std::cmp::Reverse;

use synod_primitives::{Environment, application_limit, stored_sizes};
use synod_proto::admin::v1::Account;
use synod_proto::primitive::v1::Description;
use synod_storage::state::StateRead;

use super::table::ROWS_MAX;

/// Both lists start with the largest.
#[derive(Debug, Default)]
pub(super) struct Sizes {
    pub(super) applications: Vec<Account>,
    pub(super) primitives: Vec<Account>,
}

impl Sizes {
    pub(super) fn count(store: &dyn StateRead, environment: Environment<'_>) -> Self {
        let mut sizes = Self::of(stored_sizes(store, environment));
        let limit = application_limit(store).ok().filter(|limit| *limit > 0);
        for application in &mut sizes.applications {
            application.share_of_limit = limit.map(|limit| application.stored_bytes as f64 / limit as f64);
        }
        sizes
    }

    /// The primitives of an application must follow each other.
    pub(super) fn of(primitives: impl Iterator<Item = (Description, u64)>) -> Self {
        let mut sizes = Self::default();
        for (Description { application, kind, name, .. }, stored_bytes) in primitives {
            match sizes.applications.last_mut().filter(|last| last.application == application) {
                Some(last) => last.stored_bytes += stored_bytes,
                None => {
                    let new =
                        Account { application: application.clone(), stored_bytes, ..Account::default() };
                    push(&mut sizes.applications, new);
                }
            }
            push(
                &mut sizes.primitives,
                Account { application, kind, name, stored_bytes, ..Account::default() },
            );
        }
        keep_largest(&mut sizes.applications);
        keep_largest(&mut sizes.primitives);
        sizes
    }
}

fn push(list: &mut Vec<Account>, new: Account) {
    if list.len() >= 2 * ROWS_MAX {
        keep_largest(list);
    }
    list.push(new);
}

fn keep_largest(list: &mut Vec<Account>) {
    list.sort_by_key(|it| Reverse(it.stored_bytes));
    list.truncate(ROWS_MAX);
}
