//! Tests of a register that was lost and is rebuilt.

use super::*;

/// A configuration whose first member is the primary. Without members, it is a fence.
fn configuration(epoch: u64, term: u64, members: &[u64]) -> Configuration {
    Configuration { epoch, term: Term(term), ..Configuration::initial(members.iter().copied().map(id)) }
}

fn report(group: &mut Group, member: u64, configuration: &Configuration) {
    let now = group.now;
    group[member].protocol.configured(now, configuration);
    group.settle(member);
}

#[test]
fn reported_fence_survives_a_restart_and_stops_a_late_failover() {
    let mut group = Group::new(&[1, 2]);
    group.run(ms(200));
    group.register = configuration(2, 4, &[]);
    group[2].disk_stalls = true;
    group.run(ms(50));
    assert_eq!(group.propose(1, "a"), Err(Rejected::NotLeader));
    assert_eq!(group[2].protocol.status().configuration, None, "the fence is not on disk");
    group[2].disk_stalls = false;
    group.run(ms(50));
    assert_eq!(group[2].protocol.status().configuration, Some(configuration(2, 4, &[])));

    group.register_is_reachable = false;
    group.restart(2);
    report(&mut group, 2, &configuration(9, 3, &[2]));
    group.run(ms(3_000));
    assert_eq!(group.primary(), None);
    (group.register, group.register_is_reachable) = (configuration(3, 5, &[2]), true);
    group.run_until("the rebuilt configuration counts", |group| group.primary() == Some(2));
}

#[test]
fn lost_configuration_with_a_larger_epoch_excludes_no_backup() {
    let mut group = Group::new(&[1, 2]);
    group.register = configuration(2, 5, &[1, 2]);
    group.run(ms(200));
    group.isolate(2);
    report(&mut group, 1, &configuration(9, 2, &[1]));
    group.propose(1, "a").unwrap();
    group.run(ms(100));
    assert!(!group.has(1, "a"));
}

#[test]
fn late_fence_stops_the_primary_of_its_term() {
    let mut group = Group::new(&[1, 2]);
    group.run(ms(200));
    report(&mut group, 1, &configuration(9, 2, &[]));
    assert_eq!(group.primary(), None);
}

#[test]
fn member_whose_removal_was_in_the_log_leaves_a_rebuilt_configuration() {
    let mut group = Group::new(&[1, 2]);
    group.register = configuration(1, 2, &[2]);
    group.run(ms(200));
    group[2].disk_stalls = true;
    group.change(2, &Change::Remove(id(1)));
    group.run(ms(50));
    group.restart(2);
    group.register = configuration(3, 5, &[1]);
    group.run_until("only the voter remains", |group| group.register.members == [id(2)]);
}
