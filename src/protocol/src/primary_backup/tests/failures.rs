//! Tests of members that fail, and of the register while they do.

use super::*;

#[test]
fn lost_backup_is_removed_and_returns_after_catching_up() {
    let mut group = Group::new(&[1, 2]);
    group.run(ms(200));
    let disk = group.crash(2);
    group.propose(1, "a").unwrap();
    let took = group.run_until("committed without the backup", |group| group.has(1, "a"));
    assert!(took < ms(1_500), "{took:?}");
    assert_eq!(group.register.members, [id(1)]);
    group.start(2, disk);
    group.run_until("the backup returns", |group| group.register.members == [id(1), id(2)]);
    assert!(group.has(2, "a"));
    assert_eq!(group.register.term, Term(2), "the primary stays the same");
}

#[test]
fn lost_backup_is_removed_although_the_register_is_rarely_reachable() {
    let mut group = Group::new(&[1, 2]);
    group.run(ms(200));
    group.crash(2);
    group.propose(1, "a").unwrap();
    for _ in 0..3 {
        group.register_is_reachable = false;
        group.run(ms(3_000));
        group.register_is_reachable = true;
        group.run(ms(200));
    }
    assert!(group.has(1, "a"));
}

#[test]
fn excluded_member_reports_that_it_is_no_backup_and_has_no_primary() {
    let mut group = Group::new(&[1, 2]);
    group.run(ms(200));
    assert!(group[2].protocol.is_in_configuration());
    group.cuts.insert((2, 1));
    group.run_until("the exclusion", |group| group.register.members == [id(1)]);
    group.crash(1);
    group.run(ms(2_000));
    assert!(!group[2].protocol.is_in_configuration());
    assert_eq!(group[2].protocol.leadership().leader, None);
}

#[test]
fn backup_with_a_slow_disk_is_removed() {
    let mut group = Group::new(&[1, 2, 3]);
    group.run(ms(200));
    group[3].disk_stalls = true;
    group.propose(1, "a").unwrap();
    group.run_until("committed", |group| group.has(1, "a"));
    assert_eq!(group.register.members, [id(1), id(2)]);
}

#[test]
fn primary_with_a_slow_disk_is_replaced() {
    let mut group = Group::new(&[1, 2]);
    group.run(ms(200));
    group[1].disk_stalls = true;
    group.propose(1, "a").unwrap();
    group.run_until("another primary", |group| group.primary() == Some(2));
    group.run_until("committed", |group| group.has(2, "a"));
}

#[test]
fn primary_without_backups_waits_for_its_slow_disk_in_the_same_term() {
    let mut group = Group::new(&[1]);
    group.run(ms(200));
    let term = group.register.term;
    group[1].disk_stalls = true;
    group.propose(1, "a").unwrap();
    group.run(ms(5_000));
    group[1].disk_stalls = false;
    group.run_until("committed", |group| group.has(1, "a"));
    assert_eq!((group.primary(), group.register.term), (Some(1), term));
}

#[test]
fn backup_replaces_a_crashed_primary_and_keeps_all_writes() {
    let mut group = Group::new(&[1, 2]);
    group.run(ms(200));
    group.propose(1, "a").unwrap();
    group.run_until("committed", |group| group.has(1, "a"));
    let disk = group.crash(1);
    group.suspect(2, 1);
    let took = group.run_until("a new primary", |group| group.primary() == Some(2));
    assert!(took < ms(350), "{took:?}");
    assert!(group.has(2, "a"));
    group.propose(2, "b").unwrap();
    group.run_until("committed alone", |group| group.has(2, "b"));
    group.start(1, disk);
    group.run_until("the old primary returns", |group| group.register.members == [id(1), id(2)]);
    assert!(group.has(1, "a") && group.has(1, "b"));
    assert_eq!(group.primary(), Some(2));
}

#[test]
fn false_suspicion_changes_nothing() {
    let mut group = Group::new(&[1, 2]);
    group.run(ms(200));
    let before = group.register.clone();
    group.suspect(2, 1);
    group.run(ms(2_000));
    assert_eq!(group.register, before);
}

#[test]
fn entries_that_only_the_old_primary_has_are_replaced() {
    let mut group = Group::new(&[1, 2]);
    group.run(ms(200));
    group.isolate(1);
    group.propose(1, "lost").unwrap();
    group.propose(1, "lost too").unwrap();
    group.run(ms(10));
    let disk = group.crash(1);
    group.run_until("a new primary", |group| group.primary() == Some(2));
    group.propose(2, "b").unwrap();
    group.cuts.clear();
    group.start(1, disk);
    group.run_until("the old primary has caught up", |group| group.has(1, "b"));
    assert!(!group.has(1, "lost") && !group.has(2, "lost"));
}

#[test]
fn restarted_primary_leads_in_a_new_term() {
    let mut group = Group::new(&[1, 2]);
    group.run(ms(200));
    group.propose(1, "a").unwrap();
    group.run(ms(50));
    for member in [1, 2] {
        group.restart(member);
    }
    group.wire.clear();
    let took = group.run_until("a primary", |group| group.primary().is_some());
    assert!(took < ms(300), "{took:?}");
    assert!(group.register.term > Term(2));
    assert_eq!(group.register.members, [id(1), id(2)]);
    group.run_until("the entry", |group| group.has(1, "a") && group.has(2, "a"));
}

#[test]
fn members_on_both_sides_of_a_partition_never_lead_at_the_same_time() {
    let mut group = Group::new(&[1, 2]);
    group.run(ms(200));
    group.isolate(1);
    group.propose(1, "a").unwrap();
    // The steps check the leases.
    group.run_until("one side continues", |group| group.register.members.len() == 1);
    group.run(ms(1_000));
    let primary = group.primary().unwrap();
    group.propose(primary, "b").unwrap();
    group.run_until("committed", |group| group.has(primary, "b"));
    group.cuts.clear();
    group.run_until("both are members again", |group| group.register.members.len() == 2);
    assert!(group.has(1, "b") && group.has(2, "b"));
}

#[test]
fn unreachable_register_stops_only_reconfiguration() {
    let mut group = Group::new(&[1, 2]);
    group.run(ms(200));
    group.register_is_reachable = false;
    group.propose(1, "a").unwrap();
    group.run_until("committed without the register", |group| group.has(1, "a") && group.has(2, "a"));
    group.crash(2);
    group.propose(1, "b").unwrap();
    group.run(ms(5_000));
    assert!(!group.has(1, "b"), "the backup could have become the primary");
    assert_eq!(group.primary(), None, "clients must look for another primary");
    group.register_is_reachable = true;
    group.run_until("committed", |group| group.has(1, "b"));
}

#[test]
fn lost_appends_that_are_no_longer_in_memory_are_replaced_by_a_snapshot() {
    let mut group = Group::new(&[1, 2]);
    group[1].protocol.core.options.appends_in_flight_max = 2;
    group.run(ms(200));
    group.cuts.insert((1, 2));
    for _ in 0..5 {
        group.propose(1, "a").unwrap();
        group.run(ms(5));
    }
    group.run_until("committed without the backup", |group| group.register.members == [id(1)]);
    group.run(ms(50));
    group.save_snapshot(1);
    group.cuts.clear();
    group.run_until("the backup returns", |group| group.register.members == [id(1), id(2)]);
}

#[test]
fn member_whose_log_differs_at_the_start_of_memory_receives_a_snapshot() {
    let mut group = Group::new(&[1, 2]);
    group.run(ms(200));
    group.isolate(1);
    for _ in 0..5 {
        group.propose(1, "lost").unwrap();
    }
    group.run(ms(10));
    let disk = group.crash(1);
    group.run_until("a new primary", |group| group.primary() == Some(2));
    group.propose(2, "a").unwrap();
    group.run_until("committed", |group| group.has(2, "a"));
    group.save_snapshot(2);
    group.restart(2);
    group.run_until("the primary leads again", |group| group.primary() == Some(2));
    group.cuts.clear();
    group.start(1, disk);
    group.run_until("the old primary returns", |group| group.register.members == [id(1), id(2)]);
}

#[test]
fn lost_backup_returns_while_clients_write_continuously() {
    let mut group = Group::new(&[1, 2]);
    group.run(ms(200));
    let disk = group.crash(2);
    group.run_until("a smaller configuration", |group| group.register.members == [id(1)]);
    group.start(2, disk);
    for _ in 0..2_000 {
        group.propose(1, "a").unwrap();
        group.run(ms(1));
    }
    assert_eq!(group.register.members, [id(1), id(2)]);
}

#[test]
fn restarted_backup_learns_what_is_committed_without_new_entries() {
    let mut group = Group::new(&[1, 2]);
    group.run(ms(200));
    group.propose(1, "a").unwrap();
    group.run_until("the entry on both members", |group| group.has(1, "a") && group.has(2, "a"));
    group.run(ms(200));
    group.restart(2);
    group.run_until("the entry after the restart", |group| group.has(2, "a"));
}

#[test]
fn stranger_cannot_stop_a_member() {
    let mut group = Group::new(&[1, 2]);
    group.run(ms(100));
    group.crash(1);
    group.run(ms(300));
    let heartbeat = Message {
        protocol: ProtocolKind::Log,
        kind: MessageKind::Heartbeat as u32,
        from: id(3),
        to: id(2),
        term: Term(9),
        commit: LogIndex(99),
        ..Message::default()
    };
    let rejected = group.deliver(2, heartbeat);
    assert!(matches!(rejected, Err(Rejected::Invalid(_))), "{rejected:?}");
}

#[test]
fn backup_stops_if_the_primary_has_lost_committed_entries() {
    let mut group = Group::new(&[1, 2]);
    group.run(ms(100));
    let index = group.propose(1, "a").unwrap();
    group.run_until("the entry on the backup", |group| group.has(2, "a"));
    group.crash(1);
    group.run(ms(300));
    let append = |from: u64, term: u64| Message {
        protocol: ProtocolKind::Log,
        kind: MessageKind::Append as u32,
        from: id(from),
        to: id(2),
        term: Term(term),
        index: LogIndex(index.get() - 1),
        log_term: Term(2),
        entries: vec![Entry { term: Term(term), index, kind: EntryKind::Normal, data: Bytes::new() }],
        ..Message::default()
    };
    let of_stranger = group.deliver(2, append(3, 3));
    assert!(matches!(of_stranger, Err(Rejected::Invalid(_))), "{of_stranger:?}");
    assert_eq!(group.deliver(2, append(1, 2)), Ok(()), "a repeated append");
    let rejected = group.deliver(2, append(1, 3));
    assert!(matches!(rejected, Err(Rejected::Fatal(_))), "{rejected:?}");
}

#[test]
fn restarted_backup_proposes_to_keep_the_primary_until_its_log_is_confirmed() {
    for (is_confirmed, members) in [(false, vec![id(1), id(2)]), (true, vec![id(2)])] {
        let mut group = Group::new(&[1, 2]);
        group.run(ms(200));
        group.restart(2);
        if is_confirmed {
            group.run(ms(200));
        }
        group.crash(1);
        group.wire.clear();
        group.run_until("a new configuration", |group| group.register.primary == id(2));
        assert_eq!(group.register.members, members);
        group.run_until("a new primary", |group| group.primary() == Some(2));
    }
}

#[test]
fn backup_with_a_hung_disk_does_not_take_over_from_a_primary_that_restarts() {
    for has_unwritten_entry in [false, true] {
        let mut group = Group::new(&[1, 2]);
        group.run(ms(200));
        let durable = group[2].protocol.status().last_index;
        group[2].disk_stalls = true;
        if has_unwritten_entry {
            group.propose(1, "not acknowledged").unwrap();
        }
        let disk = group.crash(1);
        group.run(ms(3_000));
        assert_eq!(group.register.primary, id(1));
        assert_eq!(
            group[2].protocol.status().last_index,
            durable,
            "the register would wait for a longer log"
        );
        group.start(1, disk);
        group.run_until("the primary leads again", |group| group.primary() == Some(1));
    }
}

#[test]
fn only_a_primary_that_has_not_restarted_proposes_to_continue_without_its_backups() {
    for (restarts, members) in [(false, vec![id(1)]), (true, vec![id(1), id(2)])] {
        let mut group = Group::new(&[1, 2]);
        group.run(ms(200));
        group.crash(2);
        group.register_is_reachable = false;
        if restarts {
            group.restart(1);
            let (now, register) = (group.now, group.register.clone());
            group[1].protocol.configured(now, &register);
        } else {
            group[1].protocol.stop_leading();
        }
        group.run(ms(5_000));
        assert_eq!(group[1].protocol.proposal().unwrap().members, members);
    }
}
