//! Random requests for elections.

use super::{Draft, Operation, QueryOperation, SeededRandom};
use crate::election::v1 as wire;

pub(super) fn request(random: &mut SeededRandom) -> Draft {
    let (primitive, candidate) = (None, random.pick(&["x", "y", "z"]).unwrap_or("x").to_owned());
    /// A request that names a candidate.
    macro_rules! name {
        ($operation:ident, $request:ident) => {
            Operation::$operation(wire::$request { primitive, candidate })
        };
    }
    Draft::Command(match random.below(12) {
        0..=3 => name!(ElectionEnter, EnterRequest),
        4 => name!(ElectionWithdraw, WithdrawRequest),
        5 => name!(ElectionAnoint, AnointRequest),
        6 => name!(ElectionPromote, PromoteRequest),
        7 => name!(ElectionDemote, DemoteRequest),
        8 => name!(ElectionEvict, EvictRequest),
        _ => return Draft::Query(QueryOperation::ElectionGet(Default::default())),
    })
}
