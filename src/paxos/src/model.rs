//! All orders in which three real acceptors can receive the requests of three ballots for one slot.
//!
//! Each ballot has its own proposer and value. A request can arrive at any time after it was sent, repeatedly or never.
//! Acceptors restart before each request.

use std::collections::{BTreeMap, BTreeSet};

use prost::Message as _;
use synod_types::Quorums;

use crate::message::{Request, Response, Value, decode, latest_value};
use crate::{Acceptor, Id, MemoryLog};

const BALLOTS: usize = 3;

/// The log of an acceptor, and its responses.
#[derive(Clone, Default, PartialEq)]
struct History {
    records: BTreeMap<u64, Vec<u8>>,
    promises: [Option<Response>; BALLOTS],
    votes: [bool; BALLOTS],
}

impl History {
    fn after(&self, ballot: usize, value: Option<u64>) -> Self {
        let log = MemoryLog::default();
        log.records().clone_from(&self.records);
        let id = Id { round: 1 + ballot as u64 / 2, server: ballot as u64 % 2 };
        let proposed = value.map(|sequence| Value { sequence, ..Value::default() });
        let request = Request { ballot: Some(id), value: proposed, ..Request::default() }.encode_to_vec();
        let response = Acceptor::open(log.clone()).unwrap().handle(&request).unwrap().unwrap();
        let response: Response = decode(&response).unwrap();
        let mut next = Self { records: log.records().clone(), ..self.clone() };
        if response.state.promised == id {
            match value {
                Some(_) => next.votes[ballot] = true,
                None => next.promises[ballot] = next.promises[ballot].take().or(Some(response)),
            }
        }
        next
    }
}

/// Whether two ballots can choose different values.
fn can_disagree(quorums: Quorums) -> bool {
    let (mut histories, mut steps) = (vec![History::default()], BTreeMap::new());
    // A state is the number of the history of each acceptor, and the value of each ballot that is in phase 2.
    let (mut open, mut seen) = (vec![([0_usize; 3], [None; BALLOTS])], BTreeSet::new());
    while let Some((mut acceptors, values)) = open.pop() {
        acceptors.sort_unstable();
        if !seen.insert((acceptors, values)) {
            continue;
        }
        let mut chosen = BTreeSet::new();
        for (ballot, value) in values.into_iter().enumerate() {
            if acceptors.iter().filter(|at| histories[**at].votes[ballot]).count() >= quorums.write {
                chosen.insert(value);
            }
            for (number, value) in (0..3).flat_map(|number| [(number, None), (number, value)]) {
                let mut next = acceptors;
                next[number] = *steps.entry((acceptors[number], ballot, value)).or_insert_with(|| {
                    let history = histories[acceptors[number]].after(ballot, value);
                    histories.iter().position(|known| *known == history).unwrap_or_else(|| {
                        histories.push(history);
                        histories.len() - 1
                    })
                });
                open.extend((next != acceptors).then_some((next, values)));
            }
            for subset in (1..8).filter(|_| value.is_none()) {
                let heard = (0..3).filter(|number| (subset >> number) & 1 == 1);
                let promises: Vec<_> = heard
                    .filter_map(|number: usize| histories[acceptors[number]].promises[ballot].clone())
                    .collect();
                if promises.len() >= quorums.election {
                    let mut values = values;
                    values[ballot] =
                        Some(latest_value(&promises).map_or(ballot as u64, |value| value.sequence));
                    open.push((acceptors, values));
                }
            }
        }
        if chosen.len() > 1 {
            return true;
        }
    }
    false
}

#[test]
fn no_order_of_requests_chooses_two_values() {
    assert!(!can_disagree(Quorums::of(3, 0)));
    assert!(!can_disagree(Quorums::of(3, 1)));
    assert!(can_disagree(Quorums { write: 1, election: 2 }), "these quorums do not intersect");
}
