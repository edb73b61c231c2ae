//! Random requests for values.

use super::{Draft, Operation, QueryOperation, Samples, SeededRandom};
use crate::value::v1 as wire;

impl Samples {
    pub(super) fn value_request(&mut self, random: &mut SeededRandom) -> Draft {
        let (value, ttl_ms) = self.value(random);
        let (primitive, expected_version) = (None, self.known(random));
        Draft::Command(match random.below(8) {
            0 | 1 => Operation::ValueSet(wire::SetRequest { primitive, value, ttl_ms }),
            2 => Operation::ValueInsert(wire::InsertRequest { primitive, value, ttl_ms }),
            3 | 4 => {
                Operation::ValueUpdate(wire::UpdateRequest { primitive, value, ttl_ms, expected_version })
            }
            5 => Operation::ValueDelete(wire::DeleteRequest { primitive, expected_version }),
            _ => return Draft::Query(QueryOperation::ValueGet(Default::default())),
        })
    }
}
