//! Random requests for maps.

use super::{Draft, Operation, QueryOperation, Samples, ScanOperation, SeededRandom};
use crate::map::v1 as wire;
use crate::map::v1::transact_request::Operation as Part;
use crate::map::v1::transact_request::operation::Operation as What;

impl Samples {
    pub(super) fn map_request(&mut self, random: &mut SeededRandom) -> Draft {
        let name = self.key(random);
        Draft::Command(match random.weighted(&self.mix.map_weights) {
            0 => match self.part(random, name) {
                What::Put(request) => Operation::MapPut(request),
                What::Insert(request) => Operation::MapInsert(request),
                What::Update(request) => Operation::MapUpdate(request),
                What::Remove(request) => Operation::MapRemove(request),
                What::Check(wire::CheckRequest { key, .. }) | What::Read(wire::ReadRequest { key }) => {
                    Operation::MapRemove(wire::RemoveRequest { key, ..Default::default() })
                }
            },
            1 => {
                let request = wire::GetRequest { key: name, ..Default::default() };
                return Draft::Query(QueryOperation::MapGet(request));
            }
            2 => {
                let delta = random.below(10) as i64 - 3;
                Operation::MapIncrement(wire::IncrementRequest {
                    primitive: None,
                    key: name,
                    delta,
                    wrap: false,
                })
            }
            3 => Operation::MapClear(Default::default()),
            4 if random.one_in(2) => return Draft::Query(QueryOperation::MapLen(Default::default())),
            4 => {
                let prefix = random.pick(&["", "a", "ab", "c"]).unwrap_or("").to_owned();
                let request = wire::ListRequest { prefix, ..Default::default() };
                return Draft::Scan(ScanOperation::MapList(request));
            }
            _ => {
                let parts =
                    (0..random.between(self.mix.parts_min, 3)).map(|_| self.key(random)).collect::<Vec<_>>();
                let operations = parts
                    .into_iter()
                    .map(|key| Part { operation: Some(self.part(random, key)), number: 0 })
                    .collect();
                Operation::MapTransact(wire::TransactRequest { primitive: None, operations })
            }
        })
    }

    fn part(&mut self, random: &mut SeededRandom, key: String) -> What {
        let (value, ttl_ms) = self.value(random);
        let (primitive, expected_version) = (None, self.known(random));
        match random.below(7) {
            0 | 1 => {
                What::Put(wire::PutRequest { key, value, ttl_ms, expected_version, ..Default::default() })
            }
            2 => What::Insert(wire::InsertRequest { primitive, key, value, ttl_ms }),
            3 | 4 => What::Update(wire::UpdateRequest { primitive, key, value, ttl_ms, expected_version }),
            5 => What::Remove(wire::RemoveRequest { primitive, key, expected_version }),
            _ => What::Check(wire::CheckRequest { key, expected_version }),
        }
    }
}
