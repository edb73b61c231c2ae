//! Random requests for counters.

use super::{Draft, Operation, QueryOperation, SeededRandom};
use crate::counter::v1 as wire;

pub(super) fn request(random: &mut SeededRandom, is_restricted: bool) -> Draft {
    let number = random.below(3) as i64;
    Draft::Command(match random.below(8) {
        0 | 1 => {
            Operation::CounterIncrement(wire::IncrementRequest { delta: 1 + number, ..Default::default() })
        }
        2 => Operation::CounterDecrement(wire::DecrementRequest { delta: number, ..Default::default() }),
        3 if !is_restricted => {
            Operation::CounterSet(wire::SetRequest { value: number, ..Default::default() })
        }
        4 if !is_restricted => {
            Operation::CounterUpdate(wire::UpdateRequest { expected: number, value: 1, ..Default::default() })
        }
        _ => return Draft::Query(QueryOperation::CounterGet(Default::default())),
    })
}
