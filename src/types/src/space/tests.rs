//! Tests of the account.

use proptest::prelude::*;

use super::*;

const MIB: u64 = 1 << 20;
const INTERVAL: u64 = 64 * MIB;

fn claim(state: u64, files: u64) -> Claim {
    let [state_bytes, file_bytes] = [state * MIB, files * MIB];
    Claim {
        state_bytes,
        file_bytes,
        snapshot_bytes: state_bytes,
        saved_bytes: state_bytes,
        ..Claim::default()
    }
}

fn account_of(is_in_set: bool, claims: &[Claim]) -> Account {
    let mut account = Account::new(Logs::new(INTERVAL, is_in_set), true);
    for (id, claim) in (0..).zip(claims) {
        account.report(id, *claim, None);
    }
    account
}

const fn with_free(mebibytes: u64) -> Measurement {
    Measurement { total_bytes: 3_200 * MIB, free_bytes: mebibytes * MIB }
}

fn any_claims() -> impl Strategy<Value = Vec<Claim>> {
    prop::collection::vec((0..100_u64, 0..100_u64).prop_map(|(state, files)| claim(state, files)), 1..24)
}

#[test]
fn large_replica_leaves_the_guaranteed_share_of_a_small_one() {
    let (large, small, measured) = (claim(300, 700), claim(10, 20), Some(with_free(1_000)));
    let mut account = account_of(true, &[large, small]);
    let allowed = [account.report(0, large, measured), account.report(1, small, measured)];
    assert_eq!(allowed.map(|it| it.volume.unwrap().reserve_bytes / MIB), [310 + 140 + 170, 310 + 140]);
    assert_eq!((allowed[1].neighbors, allowed[1].neighbor_state_bytes), (1, 300 * MIB));
    account.remove(0);
    let alone = account.report(1, small, measured);
    assert_eq!((alone.neighbors, alone.neighbor_state_bytes, alone.free_bytes), (0, 0, 990 * MIB));
}

#[test]
fn shortage_starts_before_the_reserve_and_outlasts_the_space_that_it_frees() {
    let mut account = account_of(false, &[claim(0, 0); 4]);
    let spaces =
        [400, 300, 150, 1_500, 3_000].map(|it| account.report(0, claim(0, 0), Some(with_free(it))).space);
    assert_eq!(spaces, [Space::Ample, Space::Short, Space::Full, Space::Short, Space::Ample]);
}

#[test]
fn logs_that_cause_a_warning_are_freed_and_count_as_room() {
    let logs = Claim { removable_bytes: 2_000 * MIB, ..claim(0, 0) };
    for (claim, expected) in [(claim(0, 2_000), (Space::Ample, 846)), (logs, (Space::Short, 2_846))] {
        let mut account = account_of(false, &[]);
        let space = account.report(0, claim, Some(with_free(1_000))).space;
        assert_eq!((space, account.room_bytes(with_free(1_000)) / MIB), expected);
    }
}

proptest! {
    #[test]
    fn report_does_not_depend_on_the_earlier_claim(
        reports in prop::collection::vec((0..4_u64, any::<[u8; 4]>(), 0..3_000_u64), 1..60),
        is_in_set in any::<bool>(),
    ) {
        let mut account = account_of(is_in_set, &[]);
        for (id, sizes, free) in reports {
            let [state, files, written, log] = sizes.map(u64::from);
            let [written_bytes, spare_bytes] = [written * MIB, log * MIB];
            let next = Claim { written_bytes, spare_bytes, needed_bytes: spare_bytes, ..claim(state, files) };
            let (mut without, measured) = (account.clone(), (free > 300).then_some(with_free(free)));
            without.remove(id);
            prop_assert_eq!(account.report(id, next, measured), without.report(id, next, measured));
        }
    }

    #[test]
    fn views_are_full_exactly_if_the_guard_rejects(
        claims in any_claims(),
        is_in_set in any::<bool>(),
        free in 0..2_000_u64,
    ) {
        let (mut account, mut is_any_rejected) = (account_of(is_in_set, &claims), false);
        for (id, claim) in (0..).zip(&claims) {
            let allowed = account.report(id, *claim, Some(with_free(free)));
            let interval = shared_snapshot_log_bytes(INTERVAL, allowed.neighbors + 1);
            let reserve = claim.snapshot_bytes + log_reserve_bytes(interval);
            let is_rejected = Space::of(allowed.free_bytes, reserve, interval) >= Space::Full;
            prop_assert_eq!(allowed.volume.unwrap().pressure() == StatePressure::Full, is_rejected);
            prop_assert!(!is_rejected || allowed.space == Space::Full);
            is_any_rejected |= is_rejected;
        }
        prop_assert_eq!(account.volume(with_free(free)).pressure() == StatePressure::Full, is_any_rejected);
    }

    #[test]
    fn partition_that_fits_the_room_leaves_the_node_writable(
        claims in any_claims(),
        state in 0..300_u64,
        files in 0..300_u64,
    ) {
        let mut account = account_of(true, &claims);
        let unusable = 10_000 - account.room_bytes(with_free(10_000)) / MIB;
        let free = unusable + arrival_bytes(state * MIB, files * MIB).div_ceil(MIB);
        let after = account.report(99, claim(state, files), Some(with_free(free - state - files - 3)));
        prop_assert!(after.space < Space::Full);
    }
}
