//! Random crashes, partitions and outages of the register, with messages lost, doubled and reordered.

use synod_effort::by_effort;

use super::*;

#[test]
fn acknowledged_writes_survive_random_faults() {
    let (runs, mut committed) = (by_effort(15, 150), 0);
    for seed in 1..=runs {
        committed += run(seed);
    }
    assert!(committed > runs * 10, "only {committed} writes were committed");
}

/// Runs one group. Returns the number of committed writes.
fn run(seed: u64) -> u64 {
    let members = if seed.is_multiple_of(3) { 3 } else { 2 };
    let all: Vec<_> = (1..=members).collect();
    let mut group = Group::new(&all);
    group.random = seed;
    group.loss = [group.draw(20), group.draw(20), group.draw(50)];
    let mut stopped = None;
    for turn in 0..60 {
        let member = 1 + group.draw(members);
        match group.draw(12) {
            0 if stopped.is_none() => stopped = Some((member, group.crash(member))),
            1 | 2 => {
                if let Some((member, disk)) = stopped.take() {
                    group.start(member, disk);
                }
            }
            3 if stopped.is_none() => group.restart(member),
            4 => group.isolate(member),
            5 | 6 => group.cuts.clear(),
            7 => group.register_is_reachable = !group.register_is_reachable,
            8 if stopped.is_none() => group[member].disk_stalls = true,
            9 => group.members.values_mut().for_each(|member| member.disk_stalls = false),
            10 if group.members.contains_key(&member) => {
                let suspected = 1 + group.draw(members);
                group.suspect(member, suspected);
            }
            _ => {}
        }
        if let Some(primary) = group.primary() {
            // Too many entries can be uncommitted.
            let _ = group.propose(primary, &format!("{turn}"));
        }
        let pause = group.draw(400);
        group.run(ms(pause));
    }
    heal(&mut group, stopped);
    let primary = group.primary().unwrap();
    group.propose(primary, "last").unwrap();
    group.run_until("the last write on all members", |group| {
        all.iter().all(|member| group.has(*member, "last"))
    });
    group[primary].applied.len() as u64
}

fn heal(group: &mut Group, stopped: Option<(u64, Start)>) {
    if let Some((member, disk)) = stopped {
        group.start(member, disk);
    }
    group.cuts.clear();
    group.loss = [0; 3];
    group.register_is_reachable = true;
    group.members.values_mut().for_each(|member| member.disk_stalls = false);
    group.run_until("all are members of the configuration", |group| {
        group.register.members.len() == group.members.len() && group.primary().is_some()
    });
    group.run(ms(300));
    group.run_until("a primary", |group| group.primary().is_some());
}
