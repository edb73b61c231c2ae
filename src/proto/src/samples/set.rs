//! Random requests for sets.

use super::{Draft, Operation, QueryOperation, Samples, ScanOperation, SeededRandom};
use crate::set::v1 as wire;

impl Samples {
    pub(super) fn set_request(&self, random: &mut SeededRandom) -> Draft {
        let (element, ttl_ms) = (self.key(random), self.ttl_ms(random));
        let primitive = None;
        Draft::Command(match random.weighted(&self.mix.set_weights) {
            0 => Operation::SetAdd(wire::AddRequest { primitive, element, ttl_ms }),
            1 => Operation::SetRemove(wire::RemoveRequest { primitive, element }),
            2 => {
                let request = wire::ContainsRequest { primitive, element };
                return Draft::Query(QueryOperation::SetContains(request));
            }
            3 => Operation::SetClear(Default::default()),
            4 => return Draft::Query(QueryOperation::SetLen(Default::default())),
            _ => return Draft::Scan(ScanOperation::SetList(Default::default())),
        })
    }
}
