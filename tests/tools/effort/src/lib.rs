//! Internal: the effort of the tests, from the variable `SYNOD_TEST_EFFORT`.
//!
//! `short`, the default, uses few seeds, small data and short timers. `full` uses the numbers that
//! find rare bugs, and the real limits and waits.
#![allow(clippy::panic)]

use std::env::{self, VarError};
use std::str::FromStr;

/// Whether the tests run with the full effort.
///
/// # Panics
/// If the variable has an unknown value, so that a typing error cannot shorten a run.
#[must_use]
pub fn is_full() -> bool {
    match env::var("SYNOD_TEST_EFFORT").as_deref() {
        Ok("full") => true,
        Ok("short" | "") | Err(VarError::NotPresent) => false,
        other => panic!("SYNOD_TEST_EFFORT must be \"short\" or \"full\", but is {other:?}"),
    }
}

/// The value for the current effort.
pub fn by_effort<T>(short: T, full: T) -> T {
    if is_full() { full } else { short }
}

/// The value of a variable that enlarges a single test, or else the value for the current effort.
///
/// # Panics
/// If the variable is not a number.
pub fn variable_or<T: FromStr>(name: &str, short: T, full: T) -> T {
    match env::var(name) {
        Ok(text) => text.parse().unwrap_or_else(|_| panic!("{name} must be a number, but is {text:?}")),
        Err(_) => by_effort(short, full),
    }
}
