//! Checks the model of the implemented design, and that the checker finds the mistake in each variant.

use stateright::{Checker, HasDiscoveries, Model as _};
use synod_effort::by_effort;

use super::*;

#[test]
fn session_never_ends_while_client_considers_it_alive() {
    let checker = Group::new(Design::Implemented)
        .checker()
        .target_state_count(by_effort(200_000, usize::MAX))
        .spawn_bfs()
        .join();
    eprintln!("{} states, {} steps deep", checker.unique_state_count(), checker.max_depth());
    checker.assert_properties();
}

#[test]
fn each_flawed_variant_ends_a_session_early() {
    let designs = [
        Design::NoConfirmation,
        Design::NoGrace,
        Design::AnswerBeforeApplied,
        Design::RenewClosingSession,
        Design::TimeoutFromReply,
        Design::TimeoutWithoutMargin,
        Design::ExcessiveClockDrift,
    ];
    // The last two need the fewest states.
    for design in designs.into_iter().rev().take(by_effort(2, designs.len())) {
        let found = HasDiscoveries::AllOf([NOT_CLOSED_EARLY, ONE_HOLDER].into());
        let checker = Group::new(design).checker().finish_when(found).spawn_bfs().join();
        eprintln!("{design:?}: {} states", checker.unique_state_count());
        for property in [NOT_CLOSED_EARLY, ONE_HOLDER] {
            let path =
                checker.discovery(property).unwrap_or_else(|| panic!("no violation found for {design:?}"));
            eprintln!(
                "{design:?}, {} states, {property}: {:?}",
                checker.unique_state_count(),
                path.into_actions()
            );
        }
    }
}
