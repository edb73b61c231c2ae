//! Checks of the implemented design and of incorrect variants.

use stateright::{Checker, HasDiscoveries, Model as _};
use synod_effort::by_effort;

use super::*;

#[test]
fn valid_lease_excludes_a_later_leader() {
    let checker = Group::new(Design::Implemented).checker().spawn_bfs().join();
    eprintln!("{} states, {} steps deep", checker.unique_state_count(), checker.max_depth());
    checker.assert_properties();
    let first = INITIAL_TERM + 1;
    let second = first + 1;
    let elected = [
        Event::Campaign(0),
        Event::ReceiveRequest { term: first, from: 0, to: 1 },
        Event::ReceiveVote { term: first, from: 1 },
    ];
    let led = [
        Event::Round(0),
        Event::ReceiveRound { term: first, to: 1 },
        Event::ReceiveAck { term: first, from: 1 },
    ];
    let after_promise_expired = [
        Event::Suspect(1),
        Event::Pass,
        Event::Pass,
        Event::Campaign(1),
        Event::ReceiveRequest { term: second, from: 1, to: 2 },
        Event::ReceiveVote { term: second, from: 2 },
    ];
    checker.assert_discovery(FAILS_OVER, [&elected[..], &led, &after_promise_expired].concat());
    let by_transfer = [
        Event::Transfer { from: 0, to: 1 },
        Event::ReceiveTimeoutNow { term: first, to: 1 },
        Event::ReceiveRequest { term: second, from: 1, to: 0 },
        Event::ReceiveVote { term: second, from: 0 },
    ];
    checker.assert_discovery(HANDS_OVER, [&elected[..], &led, &by_transfer].concat());
}

#[test]
fn every_incorrect_variant_returns_stale_reads() {
    let designs = [
        Design::RestartForgets,
        Design::ClocksDriftTooFar,
        Design::LeaseFromAck,
        Design::LeaseSurvivesTransfer,
        Design::LeaseInTicks,
        Design::SuspicionEndsPromise,
    ];
    for design in designs.into_iter().take(by_effort(1, designs.len())) {
        let found = HasDiscoveries::AllOf([NO_STALE_READ].into());
        let checker = Group::new(design).checker().finish_when(found).spawn_bfs().join();
        let path =
            checker.discovery(NO_STALE_READ).unwrap_or_else(|| panic!("no stale read found for {design:?}"));
        eprintln!("{design:?}, {} states: {:?}", checker.unique_state_count(), path.into_actions());
        assert!(checker.discovery(ELECTION_SAFETY).is_none(), "{design:?} must not break election safety");
    }
}
