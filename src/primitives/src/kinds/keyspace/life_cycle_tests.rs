//! Tests of the states of a keyspace.

use synod_effort::by_effort;
use synod_proto::etcd::etcdserverpb::request_op::Request;
use synod_proto::keyspace::v1::r#move::Stage;
use synod_proto::keyspace::v1::state_response::State;
use synod_proto::keyspace::v1::{FreezeRequest, FreezeResponse, Options, StateRequest, StateResponse};
use synod_proto::primitive::v1::command::Operation;
use synod_proto::primitive::v1::options::OfType;
use synod_proto::primitive::v1::query::Operation as Query;
use synod_proto::samples::{Draft, Samples, SeededRandom};
use synod_types::{AccessLevel, ErrorCode, PrimitiveKind};

use super::tests::{Keyspace, everything, put};
use crate::engine::state_machine::StateMachine as _;

impl Keyspace {
    pub(super) fn state(&mut self) -> StateResponse {
        self.machine.query(self.id, Query::KeyspaceState(StateRequest {})).unwrap()
    }

    pub(super) fn freeze(&mut self, frozen: bool) -> Result<i64, ErrorCode> {
        let request = Operation::KeyspaceFreeze(FreezeRequest { frozen });
        self.machine.apply(self.id, request).map(|response: FreezeResponse| response.revision)
    }

    /// Sends random requests while time passes, and returns how many have succeeded.
    fn send_samples(&mut self, seed: u64) -> usize {
        let (mut samples, mut random) = (Samples::default(), SeededRandom::new(seed));
        let results = (0..300).map(|_| {
            self.machine.advance_ms(100);
            match samples.request(&mut random, 0, PrimitiveKind::Keyspace, false) {
                Draft::Command(command) => self.machine.apply::<()>(self.id, command).is_ok(),
                Draft::Query(Query::KeyspaceExport(export)) if export.import_id != 0 => false,
                Draft::Query(query) => self.machine.query::<()>(self.id, query).is_ok(),
                Draft::Scan(_) => false,
            }
        });
        results.filter(|has_succeeded| *has_succeeded).count()
    }
}

#[test]
fn state_of_a_missing_keyspace_has_the_limits() {
    let mut keyspace = Keyspace::new();
    let state = keyspace.state();
    assert_eq!(
        (state.state(), state.revision, state.keys, state.supports_moves),
        (State::Unused, 1, 0, true)
    );
    assert_eq!(state.limits.unwrap().key_bytes, keyspace.machine.limits.key_bytes);
}

#[test]
fn keyspace_that_catches_up_rejects_every_request() {
    let mut keyspace = Keyspace::moving(5, Stage::Following);
    for seed in 0..by_effort(4, 50) {
        assert_eq!(keyspace.send_samples(seed), 0, "seed {seed}");
    }
    assert_eq!(keyspace.freeze(true), Err(ErrorCode::Conflict));
    assert!(keyspace.machine.last_error().starts_with("the keyspace is catching up"));
    assert_eq!((keyspace.state().state(), keyspace.state().revision), (State::CatchingUp, 5));
}

#[test]
fn no_request_and_no_timer_changes_a_frozen_keyspace() {
    for seed in 0..by_effort(4, 50) {
        let mut keyspace = Keyspace::new();
        keyspace.put("a", "");
        keyspace.send_samples(seed);
        keyspace.freeze(true).unwrap();
        // A compaction can still be removing versions that no request can read.
        keyspace.machine.advance_ms(100);
        let hash = keyspace.machine.hash();
        assert!(keyspace.send_samples(seed + 1) > 0);
        assert_eq!(keyspace.machine.hash(), hash, "seed {seed}");
    }
}

#[test]
fn freeze_stops_leases_and_only_its_end_restarts_them() {
    let mut keyspace = Keyspace::new();
    assert_eq!((keyspace.freeze(true), keyspace.freeze(false)), (Err(ErrorCode::Conflict), Ok(1)));
    keyspace.grant(7, 1_000).unwrap();
    keyspace.put_leased("lock", 7);
    keyspace.machine.advance_ms(999);
    keyspace.machine.limits.state_bytes = 1;
    assert_eq!((keyspace.freeze(true), keyspace.freeze(true)), (Ok(2), Ok(2)));
    keyspace.machine.change_leader_after_ms(60_000);
    keyspace.machine.advance_ms(60_000);
    assert_eq!((keyspace.state().state(), keyspace.lease(7).unwrap().remaining_ms), (State::Frozen, 1_000));
    assert_eq!(keyspace.run(vec![Request::RequestRange(everything())]).unwrap().0, 2);
    assert_eq!(keyspace.run(vec![put("a", "")]), Err(ErrorCode::Conflict));
    assert!(keyspace.machine.last_error().starts_with("the keyspace is frozen"));
    keyspace.freeze(false).unwrap();
    keyspace.machine.advance_ms(999);
    assert_eq!(keyspace.freeze(false), Ok(2));
    keyspace.machine.advance_ms(1);
    assert_eq!((keyspace.state().state(), keyspace.state().keys), (State::Serving, 0));
}

#[test]
fn history_does_not_age_during_a_freeze() {
    let mut keyspace = Keyspace::new();
    keyspace.machine.configure("k", OfType::Keyspace(Options { history: 0, max_age_ms: 1_000 }));
    keyspace.put("a", "");
    for (frozen, compacted) in [(true, 0), (false, 2)] {
        keyspace.freeze(frozen).unwrap();
        keyspace.machine.advance_ms(5_000);
        assert_eq!(keyspace.changes(0).compacted_revision, compacted);
    }
}

#[test]
fn freeze_requires_an_administrator() {
    let thaw = Operation::KeyspaceFreeze(FreezeRequest { frozen: false });
    assert_eq!(super::Keyspace.required_level(&thaw), AccessLevel::Administer);
}
