//! Checks of the implemented design and of incorrect variants.

use stateright::{Checker, HasDiscoveries, Model as _};
use synod_effort::by_effort;

use super::*;

#[test]
fn every_configured_member_has_all_committed_entries() {
    let group = Group {
        design: Design::Implemented,
        members: 2,
        epoch_max: 3,
        entries_max: 2,
        loses_register: false,
    };
    // The search is not complete. The shortest runs come first.
    let checker = group.checker().target_state_count(by_effort(20_000, 100_000)).spawn_bfs().join();
    eprintln!("{} states, {} steps deep", checker.unique_state_count(), checker.max_depth());
    for lost in [COMPLETE, FINAL] {
        let path = checker.discovery(lost).map(stateright::Path::into_actions);
        assert!(path.is_none(), "not true that {lost}: {path:?}");
    }
    assert!(checker.discovery(FAILS_OVER).is_some(), "no backup took over");
}

#[test]
fn every_incorrect_variant_loses_committed_entries() {
    for design in [Design::RemovalCountsAtOnce, Design::AdditionCountsLate, Design::RestartKeepsTerm] {
        let group = Group { design, members: 2, epoch_max: 4, entries_max: 2, loses_register: false };
        let found = HasDiscoveries::AnyOf([COMPLETE, FINAL].into());
        let checker = group.checker().finish_when(found).spawn_bfs().join();
        let path = checker.discovery(COMPLETE).or_else(|| checker.discovery(FINAL));
        let path = path.unwrap_or_else(|| panic!("no lost entry found for {design:?}"));
        eprintln!("{design:?}, {} states: {:?}", checker.unique_state_count(), path.into_actions());
    }
}

#[test]
fn lost_register_is_rebuilt_safely_only_after_a_fence() {
    for design in [Design::Implemented, Design::RebuildIgnoresFence] {
        let group = Group { design, members: 2, epoch_max: 2, entries_max: 1, loses_register: true };
        let found = HasDiscoveries::AnyOf([COMPLETE, FINAL].into());
        let checker = group
            .checker()
            .finish_when(found)
            .target_state_count(by_effort(50_000, usize::MAX))
            .spawn_bfs()
            .join();
        let path = checker.discovery(COMPLETE).or_else(|| checker.discovery(FINAL));
        let path = path.map(stateright::Path::into_actions);
        assert_eq!(path.is_none(), design == Design::Implemented, "{design:?}: {path:?}");
    }
}
