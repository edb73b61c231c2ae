//! A connected quorum acknowledges writes while faults last. The usual runs end with the same check, and these have nothing else.
//!
//! `SYNOD_SIM_PROGRESS_SEED` prints the event log of one seed, and `SYNOD_SIM_SEEDS` searches longer.

use synod_effort::by_effort;
use synod_protocol::ProtocolKind;
use synod_testkit::run_progress;

use crate::number;
use crate::runner::{replay, run_each};

fn search(protocol: ProtocolKind) {
    if let Some(seed) = number("SYNOD_SIM_PROGRESS_SEED") {
        return replay(run_progress(protocol, seed, true));
    }
    let seeds = number("SYNOD_SIM_SEEDS").unwrap_or(by_effort(40, 3_000));
    let test = format!("commits_with_{protocol:?}").to_lowercase();
    let command = format!("`SYNOD_SIM_PROGRESS_SEED=N cargo test --test sim {test} -- --nocapture`");
    let summary = run_each(&command, 0..seeds, |seed| run_progress(protocol, seed, false));
    println!("{summary}");
    summary.assert_no_violation();
    assert!(summary.answers >= seeds / 3, "only {} nodes have failed", summary.answers);
}

#[test]
fn connected_quorum_commits_with_raft() {
    search(ProtocolKind::Raft);
}

#[test]
fn connected_quorum_commits_with_paxos() {
    search(ProtocolKind::Paxos);
}

#[test]
fn connected_quorum_commits_with_log() {
    search(ProtocolKind::Log);
}

/// A leader with a hanging disk offered its place only to a member that reached no quorum. Another one kept leading with a
/// quorum that included a hanging disk.
#[test]
fn bug_quorum_commits_beside_a_hanging_disk_and_cut_links() {
    let command = "`SYNOD_SIM_PROGRESS_SEED=N cargo test --test sim commits_with_paxos -- --nocapture`";
    for seed in [2_172, 2_798] {
        run_each(command, seed..seed + 1, |seed| run_progress(ProtocolKind::Paxos, seed, false))
            .assert_no_violation();
    }
}
