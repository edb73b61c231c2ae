//! Selects the instructions and allocations that count. Callgrind finds two of these functions by their names.

use std::alloc::System;
use std::cell::Cell;
use std::hint::black_box;

use stats_alloc::{INSTRUMENTED_SYSTEM, Stats, StatsAlloc};

#[global_allocator]
static ALLOCATOR: &StatsAlloc<System> = &INSTRUMENTED_SYSTEM;

thread_local! {
    /// The allocations that do not count: those before [`count`], and those in [`exclude`].
    static EXCLUDED: Cell<Stats> = Cell::default();
}

fn counted() -> Stats {
    ALLOCATOR.stats() - EXCLUDED.get()
}

/// Gives `work` a profile of its own, and returns the allocations of all threads.
pub(crate) fn count(work: impl FnOnce()) -> Stats {
    end_profile();
    EXCLUDED.set(ALLOCATOR.stats());
    work();
    end_profile();
    counted()
}

/// Counts nothing of `work`. No other thread must run meanwhile.
pub(crate) fn exclude(mut work: impl FnMut()) {
    exclude_instructions(&mut || {
        let before = counted();
        work();
        EXCLUDED.set(ALLOCATOR.stats() - before);
    });
}

/// Counts no instructions of this thread during `work`.
#[inline(never)]
pub(crate) fn exclude_instructions(work: &mut dyn FnMut()) {
    work();
    // Prevents a tail call, and a merge with an equal function.
    black_box("exclude_instructions");
}

#[inline(never)]
fn end_profile() {
    black_box("end_profile");
}
