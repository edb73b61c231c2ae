//! Tests of the changes of the register, in the notation of [scenarios](crate::membership::scenario).

use synod_types::{FeatureLevel, LogIndex, MemberId, Term};

use super::*;
use crate::membership::scenario::{configuration, observation, summary};
use crate::membership::{has_quorum, plan};

/// Two voters. `change` applies to the second node.
fn pair(nodes: &str, change: impl FnOnce(&mut Running)) -> [Observation; 1] {
    let mut observation = observation(nodes, "a1 b2");
    if let Replica::Running(running) = &mut observation.nodes[1].replica {
        change(running);
    }
    [observation]
}

#[test]
fn proposal_replaces_only_the_configuration_that_it_is_based_on() {
    let takeover = configuration(6, 3, &[2]);
    let seen = pair("a=down b=backup:2", |b| b.proposal = Some(Box::new(takeover.clone())));
    assert_eq!(next(&[configuration(5, 2, &[1, 2])], &seen), [takeover]);
    for (what, stored) in [
        ("the primary was faster", vec![configuration(6, 2, &[1])]),
        ("another history", vec![configuration(5, 2, &[1, 2, 3])]),
        ("lost", Vec::new()),
    ] {
        assert_eq!(next(&stored, &seen), stored, "{what}");
    }
}

fn fence_at(epoch: u64, term: u64) -> [Configuration; 1] {
    [Configuration { epoch, term, ..Configuration::default() }]
}

/// The observation after all running replicas have stored the fence with epoch 1 and term 4.
fn fenced([mut seen]: [Observation; 1]) -> [Observation; 1] {
    for node in &mut seen.nodes {
        if let Replica::Running(running) = &mut node.replica {
            let [fence] = fence_at(1, 4);
            (running.term, running.configuration) = (Term(4), Some(Box::new(fence)));
        }
    }
    [seen]
}

#[test]
fn missing_configuration_is_rebuilt_from_the_most_up_to_date_logs() {
    let (both, fence) = ("a=restarted:1 b=restarted:2", fence_at(1, 4));
    assert_eq!(next(&[], &pair(both, |_| {})), fence);
    let after = |seen| next(&fence, &fenced(seen));
    assert_eq!(after(pair(both, |_| {})), [configuration(2, 5, &[1, 2])]);
    assert_eq!(after(pair(both, |b| b.last = LogIndex(9))), [configuration(2, 5, &[2])]);
    assert_eq!(after(pair(both, |b| b.last_term = Term(2))), [configuration(2, 5, &[2])]);
    assert_eq!(after(pair(both, |b| b.applied = LogIndex(1))), fence);
    assert_eq!(after(pair("a=waiting:1 b=restarted:2", |_| {})), [configuration(2, 5, &[2])]);
    for lost in ["down", "uninitialized", "waiting:9", "failed:1"] {
        let seen = pair(&format!("a={lost} b=restarted:2"), |_| {});
        assert_eq!(next(&[], &seen), [], "{lost}");
        assert_eq!(after(seen), fence, "{lost}");
    }
}

#[test]
fn no_primary_is_selected_while_a_voter_can_receive_a_lost_configuration() {
    let (nodes, fence) = ("a=head:1 b=backup:2", fence_at(6, 4));
    assert_eq!(next(&[], &pair(nodes, |_| {})), fence);
    assert_eq!(next(&[configuration(4, 2, &[1, 2])], &pair(nodes, |_| {})), fence);
    let half = pair(nodes, |b| (b.term, b.configuration) = (Term(4), Some(Box::new(fence[0].clone()))));
    assert_eq!(next(&fence, &half), fence);
}

#[test]
fn fence_does_not_stop_a_primary_while_a_voter_is_far_behind() {
    let (nodes, fence) = ("a=primary:1 b=excluded:2", fence_at(6, 4));
    let mut lagging = [observation(nodes, "a1 b2~")];
    assert_eq!(next(&[], &lagging), []);
    assert_eq!(Verified::default().next(&[], &lagging), []);
    let outdated = [configuration(4, 2, &[1, 2])];
    assert_eq!(next(&outdated, &lagging), [revoked(&outdated[0])]);

    for (what, nodes, members) in [
        ("the voter has caught up", nodes, "a1 b2"),
        ("a learner reports no fence", nodes, "a1 b2?~"),
        ("the primary has stepped down", "a=restarted:1 b=excluded:2", "a1 b2~"),
        ("the voter has no data", "a=primary:1 b=waiting:2", "a1 b2~"),
    ] {
        assert_eq!(next(&[], &[observation(nodes, members)]), fence, "{what}");
    }
    let Replica::Running(voter) = &mut lagging[0].nodes[1].replica else { panic!("b runs") };
    voter.term = Term(4);
    assert_eq!(next(&[], &lagging), fence_at(6, 6), "the voter ignores the primary");
}

#[test]
fn failover_needs_a_configuration_that_this_process_has_verified() {
    let (stored, takeover) = ([configuration(5, 2, &[1, 2])], configuration(6, 3, &[2]));
    let failed = pair("a=down b=backup:2", |b| b.proposal = Some(Box::new(takeover.clone())));
    let mut verified = Verified::default();
    assert_eq!(verified.next(&stored, &pair("a=head:1 b=down", |_| {})), stored);
    assert_eq!(verified.next(&stored, &failed), stored, "the primary might have continued alone");
    assert_eq!(verified.next(&stored, &pair("a=head:1 b=backup:2", |_| {})), stored);
    assert_eq!(verified.next(&stored, &failed), [takeover]);
    assert_eq!(verified.next(&[], &failed), []);
    assert_eq!(verified.next(&stored, &failed), stored, "the register was removed and restored");
}

#[test]
fn only_a_primary_that_remembers_its_backups_confirms_a_configuration() {
    let stored = [Configuration { primary: 2, ..configuration(5, 2, &[1, 2]) }];
    let both = "a=restarted:1 b=restarted:2";
    let has_led = pair(both, |b| b.last_term = Term(2));
    assert_eq!(Verified::default().next(&stored, &has_led), fence_at(6, 4));
    assert_eq!(Verified::default().next(&stored, &pair(both, |_| {})), stored);

    let (alone, nodes) = (configuration(5, 2, &[2]), "a=down b=primary:2");
    assert!(is_confirmed(&alone, &pair(nodes, |_| {})[0]));
    let [adds] = pair(nodes, |b| b.proposal = Some(Box::new(configuration(6, 2, &[2, 1]))));
    assert!(!is_confirmed(&alone, &adds), "the new backup might have taken over");

    let mut returns = observation("a=restarted:1 b=primary:2 c=down", "a1 b2 c3");
    let Replica::Running(primary) = &mut returns.nodes[1].replica else { panic!("b runs") };
    primary.proposal = Some(Box::new(configuration(6, 2, &[2, 1])));
    assert!(is_confirmed(&alone, &returns), "the new backup responds, and has not taken over");
}

#[test]
fn recovered_replica_becomes_the_primary() {
    let stored = [configuration(5, 2, &[1])];
    assert_eq!(next(&stored, &pair("a=uninitialized b=excluded:2", |_| {})), stored);
    let recovered = pair("a=uninitialized b=restarted:2", |b| {
        b.members.remove(0);
        b.term = Term(1_000);
    });
    let fence = fence_at(6, 1_002);
    assert_eq!(next(&stored, &recovered), fence);
    let stopped = pair("a=uninitialized b=restarted:2", |b| {
        b.members.remove(0);
        (b.term, b.configuration) = (Term(1_002), Some(Box::new(fence[0].clone())));
    });
    assert_eq!(next(&fence, &stopped), [configuration(7, 1_003, &[2])]);
}

#[test]
fn backup_is_no_quorum_without_the_register() {
    let [mut seen] = pair("a=uninitialized b=backup:2", |_| {});
    assert!(has_quorum(&seen));
    forget(&mut seen);
    assert!(!has_quorum(&seen));
}

#[test]
fn outdated_configuration_stays_revoked_until_all_voters_respond() {
    let restored = [configuration(3, 2, &[1, 2])];
    let expected = [Configuration { members: Vec::new(), ..restored[0].clone() }];
    let newer = pair("a=down b=backup:2", |b| b.proposal = Some(Box::new(configuration(6, 3, &[2]))));
    assert_eq!(next(&restored, &newer), expected);
    let without_evidence = pair("a=down b=restarted:2", |_| {});
    assert_eq!(next(&expected, &without_evidence), expected);
    assert!(!is_current(&expected[0], &without_evidence[0]));
    let all = pair("a=restarted:1 b=restarted:2", |b| b.last = LogIndex(9));
    assert_eq!(next(&expected, &all), fence_at(4, 4));
}

#[test]
fn register_that_goes_back_is_revoked() {
    let earlier = [configuration(6, 2, &[1])];
    assert_eq!(without_rollbacks(&[configuration(5, 2, &[1, 2])], &earlier), [revoked(&earlier[0])]);
    for later in [earlier.clone(), [configuration(7, 2, &[1, 2])], [configuration(2, 4, &[1])]] {
        assert_eq!(without_rollbacks(&later, &earlier), later);
    }
}

#[test]
fn backup_that_lacks_committed_entries_does_not_take_over() {
    let (stored, takeover) = ([configuration(5, 2, &[1, 2])], configuration(6, 3, &[2]));
    let lacking = |entries: u64| {
        pair("a=restarted:1 b=backup:2", |b| {
            b.last = LogIndex(b.commit.get() - entries);
            b.proposal = Some(Box::new(takeover.clone()));
        })
    };
    let (behind, complete) = (lacking(1), lacking(0));
    assert_eq!(next(&stored, &behind), stored);
    assert_eq!(next(&stored, &complete), [takeover]);
}

#[test]
fn member_with_a_shorter_log_leaves_the_next_term_to_a_backup() {
    let stored = [configuration(5, 2, &[1, 2, 3])];
    let proposals =
        [configuration(6, 3, &[1, 2, 3]), configuration(6, 3, &[2, 3]), configuration(6, 3, &[3, 2])];
    // Every running member proposes itself. `ends` has the term of its last entry, and its number of entries after `commit`.
    let primary = |nodes: &str, ends: [(u64, u64); 3]| {
        let mut seen = observation(nodes, "a1 b2 c3");
        for ((node, proposal), (term, entries)) in seen.nodes.iter_mut().zip(&proposals).zip(ends) {
            if let Replica::Running(running) = &mut node.replica {
                (running.last_term, running.last) = (Term(term), LogIndex(running.commit.get() + entries));
                running.proposal = Some(Box::new(proposal.clone()));
            }
        }
        next(&stored, &[seen])[0].primary
    };
    let restarted = "a=backup:1 b=backup:2 c=backup:3";
    assert_eq!(primary(restarted, [(2, 1), (2, 1), (2, 0)]), 1);
    assert_eq!(primary(restarted, [(2, 0), (2, 1), (2, 0)]), 2, "the primary has lost its last write");
    assert_eq!(primary(restarted, [(2, 0), (1, 5), (2, 0)]), 1, "the longer log is from an earlier term");
    assert_eq!(primary("a=down b=backup:2 c=backup:3", [(2, 1), (2, 1), (2, 0)]), 2);
    assert_eq!(primary("a=head:1 b=backup:2 c=backup:3", [(2, 0), (2, 1), (2, 1)]), 1, "the primary leads");
}

#[test]
fn restarted_primary_waits_for_a_backup_with_a_longer_log_and_the_status_names_it() {
    let (stored, again) = ([configuration(5, 2, &[1, 2])], configuration(6, 3, &[1, 2]));
    // Only the primary proposes. The backup has this many more entries.
    let seen = |entries: u64| {
        let mut seen = pair("a=backup:1 b=backup:2", |b| b.last = LogIndex(entries));
        let Replica::Running(primary) = &mut seen[0].nodes[0].replica else { panic!("a runs") };
        primary.proposal = Some(Box::new(again.clone()));
        seen
    };
    let (longer, equal) = (seen(1), seen(0));
    assert_eq!(next(&stored, &longer), stored);
    assert_eq!(
        summary(plan(&longer[0], None)),
        "wait: electing a leader: waiting for b, which has the most up-to-date log; if it does not take over, check its disk"
    );
    assert_eq!(next(&stored, &equal), [again]);
    assert_eq!(summary(plan(&equal[0], None)), "wait: electing a leader");
}

/// The first node proposes a configuration, and runs this version.
fn proposing(nodes: &str, members: &str, proposal: &Configuration) -> [Observation; 1] {
    let mut seen = observation(nodes, members);
    for node in &mut seen.nodes {
        if let Replica::Running(running) = &mut node.replica {
            running.last = running.commit;
        }
    }
    let Replica::Running(first) = &mut seen.nodes[0].replica else { panic!("the first node runs") };
    first.proposal = Some(Box::new(proposal.clone()));
    first.supported_feature_level = FeatureLevel::LATEST;
    [seen]
}

#[test]
fn restarted_member_waits_for_every_other_member_that_has_data() {
    let stored = [configuration(5, 2, &[1, 2])];
    for (own, primary, other, its_id) in [("a=backup:1", 1, "b", 2), ("b=backup:2", 2, "a", 1)] {
        let proposal = Configuration { primary, ..configuration(6, 3, &[1, 2]) };
        let seen = |state: &str| proposing(&format!("{own} {state}"), "a1 b2", &proposal);
        for state in [String::new(), format!("{other}=down"), format!("{other}=stalled:{its_id}")] {
            let seen = seen(&state);
            assert_eq!(next(&stored, &seen), stored, "{own} {state}");
            assert!(!has_quorum(&seen[0]), "{own} {state}");
            let status = summary(plan(&seen[0], None));
            assert!(status.contains(&format!("before it leads: waiting for {other}")), "{status}");
        }
        for state in ["uninitialized", "waiting:9", &format!("failed:{its_id}"), &format!("backup:{its_id}")]
        {
            assert_eq!(next(&stored, &seen(&format!("{other}={state}")))[0], proposal, "{own} {state}");
        }
        let changed = |change: fn(&mut Running)| {
            let mut seen = seen(&format!("{other}=backup:{its_id}"));
            let Replica::Running(running) = &mut seen[0].nodes[1].replica else { panic!("{other} runs") };
            change(running);
            next(&stored, &seen)
        };
        assert_eq!(changed(|it| it.last = it.last.next()), stored, "the other log is longer");
        assert_eq!(changed(|it| it.leader = Some(MemberId(1))), stored, "the response can be outdated");
    }
}

#[test]
fn backup_that_has_not_restarted_does_not_wait_for_a_longer_log() {
    let (stored, takeover) = ([configuration(5, 2, &[1, 2, 3])], configuration(6, 3, &[2, 3]));
    let mut seen = proposing("b=backup:2 c=backup:3 a=down", "a1 b2 c3", &takeover);
    let Replica::Running(other) = &mut seen[0].nodes[1].replica else { panic!("c runs") };
    other.last = other.last.next();
    assert_eq!(next(&stored, &seen), [takeover]);
}
