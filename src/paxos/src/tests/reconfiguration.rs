//! Replacement of the acceptors.

use super::*;

/// Appends "a" and a reconfiguration.
fn reconfigure(proposer: &mut Proposer) -> Successor {
    append(proposer, "a").unwrap();
    let mut change = proposer.reconfiguration("new").unwrap();
    assert_eq!(proposer.append(&mut change, LONG).unwrap(), 1);
    Successor { first_slot: 2, description: b"new".to_vec() }
}

#[track_caller]
fn assert_reconfigured(error: Error, expected: &Successor) {
    assert!(matches!(&error, Error::Reconfigured(successor) if successor == expected), "{error:?}");
}

#[test]
fn log_continues_on_new_acceptors_without_the_old_ones() {
    let (old, new) = (Setup::new(3, 0, 0), Setup::new(5, 2, 0));
    old.run_only(&[0, 1]);
    let (mut proposer, mut observer) = (old.proposer(1), Observer::new(old.cluster(0)));
    let successor = reconfigure(&mut proposer);
    let cluster = || new.cluster(0).succeeding(&successor);
    assert_reconfigured(append(&mut proposer, "b").unwrap_err(), &successor);
    assert_eq!(observer.receive(LONG).unwrap(), (0, b"a".to_vec()));
    assert_reconfigured(observer.receive(LONG).unwrap_err(), &successor);

    old.run_only(&[]);
    proposer.switch(cluster());
    observer.switch(cluster());
    assert_eq!(append(&mut proposer, "b").unwrap(), 2);
    for mut observer in [observer, Observer::after(cluster(), 0)] {
        assert_eq!(observer.receive(LONG).unwrap(), (2, b"b".to_vec()));
    }
    assert!(matches!(Observer::new(cluster()).receive(LONG), Err(Error::Compacted { first: 2 })));
}

#[test]
fn old_acceptors_choose_nothing_after_a_reconfiguration_even_if_they_are_trimmed() {
    for first in [0, 2, 9] {
        let old = Setup::new(3, 0, 0);
        let successor = reconfigure(&mut old.proposer(1));
        (0..3).for_each(|number| old.network.replace(number, None).unwrap().trim(first).unwrap());
        old.run_only(&[1, 2]);
        assert_reconfigured(append(&mut old.proposer(2), "late").unwrap_err(), &successor);
    }
}

#[test]
fn old_acceptors_cannot_take_the_place_of_new_ones() {
    let (old, new) = (Setup::new(3, 0, 0), Setup::new(3, 0, 0));
    let successor = reconfigure(&mut old.proposer(1));
    let mut proposer = proposer_of(old.cluster(0).succeeding(&successor), 2);
    assert!(matches!(append(&mut proposer, "b"), Err(Error::OtherQuorums)));

    proposer.switch(new.cluster(0).succeeding(&successor));
    let mut proposal = proposer.proposal("b").unwrap();
    assert_eq!(proposer.append(&mut proposal, LONG).unwrap(), 2);
    assert!(matches!(old.proposer(3).append(&mut proposal, LONG), Err(Error::OtherQuorums)));
}

#[test]
fn switch_without_the_successor_chooses_no_second_value_for_a_slot() {
    let (old, new) = (Setup::new(3, 0, 0), Setup::new(3, 0, 0));
    let mut proposer = old.proposer(1);
    let successor = reconfigure(&mut proposer);
    proposer.switch(new.cluster(0));
    assert_eq!(append(&mut proposer, "b").unwrap(), 2);
    let mut observer = Observer::after(new.cluster(0).succeeding(&successor), 0);
    assert_eq!(observer.receive(LONG).unwrap(), (2, b"b".to_vec()));
}

#[test]
fn log_continues_after_two_proposers_request_the_same_acceptors() {
    let (old, new) = (Setup::new(3, 0, 0), Setup::new(3, 0, 0));
    let successor = reconfigure(&mut old.proposer(1));
    let mut proposer = old.proposer(2);
    let mut change = proposer.reconfiguration("new").unwrap();
    assert_reconfigured(proposer.append(&mut change, LONG).unwrap_err(), &successor);
    proposer.switch(new.cluster(0).succeeding(&successor));
    assert_eq!(proposer.append(&mut change, LONG).unwrap(), 1);
    assert_eq!(append(&mut proposer, "new").unwrap(), 2);
}

#[test]
fn competing_reconfigurations_keep_one_log_with_each_value_once() {
    for seed in 0..30 {
        // Each reconfiguration has its own acceptors. Its description is their position.
        let setups: Vec<_> = (0..61).map(|number| Setup::new(3 + number % 3, 2, 25)).collect();
        let connect = |successor: &Successor, seed: u64| {
            setups[usize::from(successor.description[0])].cluster(seed).succeeding(successor)
        };
        let mut proposers = [0, 1, 2].map(|number| (setups[0].proposer(3 * seed + number), None));
        let (mut appended, mut changes) = (BTreeMap::new(), 0);
        for turn in 1..=60_u8 {
            let (proposer, open) = &mut proposers[usize::from(turn) % 3];
            let is_change = |data: u8| data % 8 < 2 && data < 50;
            let (data, proposal) = open.get_or_insert_with(|| {
                let new = if is_change(turn) {
                    proposer.reconfiguration([turn])
                } else {
                    proposer.proposal([turn])
                };
                (turn, new.unwrap())
            });
            let timeout = if turn < 55 { SHORT * (1 + u32::from(turn) % 20) } else { LONG };
            let result = loop {
                match proposer.append(proposal, timeout) {
                    Err(Error::Reconfigured(next)) => proposer.switch(connect(&next, seed + u64::from(turn))),
                    result => break result,
                }
            };
            match result {
                Ok(_) if is_change(*data) => changes += 1,
                Ok(slot) => assert_eq!(appended.insert(slot, vec![*data]), None, "seed {seed}"),
                Err(Error::Timeout) if turn < 55 => continue,
                Err(error) => panic!("seed {seed}: {error}"),
            }
            *open = None;
        }
        let (mut observer, mut seen, mut switches) = (Observer::new(setups[0].cluster(seed)), Vec::new(), 0);
        while seen.len() < appended.len() {
            match observer.receive(LONG) {
                Err(Error::Reconfigured(next)) => {
                    observer.switch(connect(&next, seed));
                    switches += 1;
                }
                result => seen.push(result.unwrap()),
            }
        }
        assert!(seen.into_iter().eq(appended), "seed {seed}");
        assert!(changes > 0 && switches == changes, "seed {seed}: {switches} of {changes}");
    }
}
