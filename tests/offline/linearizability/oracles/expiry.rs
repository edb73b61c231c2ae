//! The expiry oracle for leases and TTLs.

use synod_testkit::oracle::ClockBound;
use synod_testkit::oracle::expiry::{Lifetime, Refresh, Settled, Violation, violations};

use crate::assertions::{at, millis, ms};

fn lifetime(expired_ms: Option<u64>) -> Lifetime {
    let refresh = |from: u64| Refresh {
        duration: millis(100),
        invoked_at: at(ms(from)),
        answered_at: Some(at(ms(from + 5))),
    };
    let refreshes = vec![refresh(0), refresh(50)];
    Lifetime {
        refreshes,
        expired_at: expired_ms.map(|expired_ms| at(ms(expired_ms))),
        watched_until: at(ms(1_000)),
    }
}

fn check_history(expired_ms: Option<u64>, settled: Option<Settled>) -> Vec<Violation> {
    violations(&[lifetime(expired_ms)], ClockBound::EXACT, settled)
}

#[test]
fn early_expiry_is_detected() {
    assert_eq!(check_history(Some(150), None), []);
    assert!(matches!(check_history(Some(149), None)[..], [Violation::Early { lifetime: 0, .. }]));
    assert!(matches!(check_history(Some(20), None)[..], [Violation::Revived { lifetime: 0, .. }]));
}

#[test]
fn late_expiry_is_detected_without_faults() {
    let settled = Settled { since: at(0), within: millis(10) };
    assert_eq!(check_history(Some(160), Some(settled)), []);
    assert!(matches!(check_history(None, Some(settled))[..], [Violation::Late { lifetime: 0, .. }]));
    assert_eq!(check_history(None, None), [], "during faults, an expiry can be arbitrarily late");
}
