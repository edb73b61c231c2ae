//! The lock interval oracle.

use synod_testkit::oracle::lock::{Holding, Violation, violations};

use crate::assertions::at;

fn held(holder: u64, fence: u64, from: u64, until: u64) -> Holding {
    let reading = false;
    Holding { holder, fence, reading, requested_at: at(from), from: at(from), until: at(until) }
}

fn read(holder: u64, fence: u64, from: u64, until: u64) -> Holding {
    Holding { reading: true, ..held(holder, fence, from, until) }
}

#[test]
fn overlapping_exclusive_holdings_are_detected() {
    assert_eq!(
        violations(&[held(1, 1, 0, 10), held(2, 2, 10, 20), read(3, 3, 20, 30), read(4, 4, 20, 30)]),
        []
    );
    for second in [held(2, 2, 9, 20), read(2, 2, 9, 20)] {
        assert_eq!(violations(&[held(1, 1, 0, 10), second]), [Violation::Overlap { first: 0, second: 1 }]);
    }
    assert_eq!(violations(&[held(1, 1, 0, 10), held(1, 1, 5, 12)]), [], "both holdings share one grant");
}

#[test]
fn fencing_tokens_must_increase_and_be_unique() {
    assert_eq!(
        violations(&[held(1, 5, 0, 10), held(2, 4, 20, 30)]),
        [Violation::FenceWentBack { first: 0, second: 1 }]
    );
    let same = violations(&[held(1, 5, 0, 10), held(2, 5, 20, 30)]);
    assert!(same.contains(&Violation::SameFence { first: 0, second: 1, fence: 5 }), "{same:?}");
}
