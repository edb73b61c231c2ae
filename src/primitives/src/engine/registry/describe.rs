//! `describe`: lists the primitives of this partition.

use synod_proto::primitive::v1::{Describe, DescribeResponse, Description, Usage};
use synod_storage::state::Table;
use synod_types::{PrimitiveId, PrimitiveKind};

use super::create::check_name;
use super::{decode, description_of, entry_bytes};
use crate::engine::context::{Outcome, View};
use crate::features::usage;
use crate::records::keys;

/// A page ends when descriptions of this size were read, including those of other applications, or when the work is used up.
const PAGE_BYTES: usize = 256 << 10;

/// Describes the primitive that the query names, and rejects a name that belongs to another type. If it names none,
/// describes a page of all primitives, or of those of one application, in the order of their IDs.
pub(crate) fn describe(view: &View<'_>, query: &Describe) -> Outcome<DescribeResponse> {
    let mut primitives = Vec::new();
    let complete = |description: Description| -> Outcome<Description> {
        let kind = PrimitiveKind::from_number(description.kind).filter(|_| query.with_usage);
        let usage = kind.map(|kind| usage::of(&view.within(description.primitive), kind)).transpose()?;
        // An empty primitive takes space, too.
        let usage = usage.map(|usage| match usage.bytes {
            0 => Usage { bytes: entry_bytes(&description), ..usage },
            _ => usage,
        });
        Ok(Description { usage, ..description })
    };
    if view.primitive == PrimitiveId::default() {
        let range = keys::registry_ids().starting_at(keys::registry_id(PrimitiveId(query.page)));
        let (mut bytes, mut previous) = (0, 0);
        for pair in view.store.scan(Table::Registry, range) {
            let record = pair?.1;
            let description = decode(&record)?;
            if bytes >= PAGE_BYTES || (query.with_usage && view.is_exhausted()) {
                return Ok(DescribeResponse {
                    primitives,
                    next_page: boundary(previous, description.primitive),
                });
            }
            bytes += record.len();
            previous = description.primitive;
            if query.application.is_empty() || description.application == query.application {
                primitives.push(complete(description)?);
            }
        }
    } else {
        check_name(view.store, &query.application, &query.name, view.primitive)?;
        primitives.extend(description_of(view.store, view.primitive)?.map(complete).transpose()?);
    }
    Ok(DescribeResponse { primitives, next_page: 0 })
}

/// A round number above `previous`, and at most `next`. The IDs can belong to applications that the caller cannot read.
fn boundary(previous: u64, next: u64) -> u64 {
    next & (u64::MAX << (previous ^ next).checked_ilog2().unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use synod_proto::primitive::v1::query::Operation;
    use synod_types::{ErrorCode, PrimitiveKind};

    use super::*;
    use crate::testing::Machine;

    fn names(machine: &mut Machine, primitive: PrimitiveId, application: &str) -> Vec<String> {
        let query = Operation::Describe(Describe { application: application.into(), ..Default::default() });
        let response: DescribeResponse = machine.query(primitive, query).unwrap();
        let mut names: Vec<_> = response.primitives.into_iter().map(|found| found.name).collect();
        names.sort();
        names
    }

    #[test]
    fn describe_rejects_name_of_another_type() {
        let mut machine = Machine::new();
        machine.create(PrimitiveKind::Map, "users");
        let mut describe = |kind| {
            let query =
                Describe { application: "default".into(), name: "users".into(), ..Default::default() };
            let found: Result<DescribeResponse, _> =
                machine.query(PrimitiveId::of("default", kind, "users"), Operation::Describe(query));
            found.map(|found| found.primitives.len())
        };
        assert_eq!(describe(PrimitiveKind::Map), Ok(1));
        assert_eq!(describe(PrimitiveKind::Set), Err(ErrorCode::Forbidden));
    }

    #[test]
    fn describe_finds_one_primitive_or_all_or_those_of_an_application() {
        let mut machine = Machine::new();
        let map = machine.create(PrimitiveKind::Map, "users");
        machine.create(PrimitiveKind::Counter, "hits");
        assert_eq!(names(&mut machine, map, ""), ["users"]);
        assert_eq!(names(&mut machine, PrimitiveId(0), ""), ["hits", "users"]);
        assert_eq!(names(&mut machine, PrimitiveId(0), "default"), ["hits", "users"]);
        assert_eq!(names(&mut machine, PrimitiveId(0), "other").len(), 0);
        assert_eq!(names(&mut machine, PrimitiveId(1), "").len(), 0);
    }

    #[test]
    fn bug_many_primitives_are_described_in_pages() {
        let mut machine = Machine::new();
        let mut created: Vec<_> = (0..4_000)
            .map(|number| machine.create(PrimitiveKind::Counter, &format!("n{number:059}")).get())
            .collect();
        created.sort_unstable();
        let mut read = |application: &str, page| -> DescribeResponse {
            let query = Describe { application: application.into(), page, ..Default::default() };
            machine.query(PrimitiveId(0), Operation::Describe(query)).unwrap()
        };
        let first = read("", 0);
        assert_ne!(first.next_page, 0);
        assert!(!created.contains(&first.next_page));
        assert_eq!(read("other", 0).next_page, first.next_page, "the work is limited, too");
        let last = read("", first.next_page);
        assert_eq!(last.next_page, 0);
        assert!(first.primitives.iter().chain(&last.primitives).map(|it| it.primitive).eq(created));
    }
}
