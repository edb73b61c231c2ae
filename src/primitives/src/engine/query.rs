//! Read-only queries, which do not go through the log.

use bytes::Bytes;
use prost::Message;
use synod_proto::primitive::v1::Query;
use synod_proto::primitive::v1::query::Operation;
use synod_storage::state::{Fault, StateRead};
use synod_types::{Error, PrimitiveId};

use crate::engine::context::{Environment, Failure, Outcome, View};
use crate::engine::metered::{self, Metered};
use crate::engine::registry;
use crate::engine::state_machine::{encode, not_supported, state_machine};
use crate::features::transfers::{self, TRANSFERS};

/// A query for one primitive type, implemented by its request message.
pub(crate) trait Execute {
    /// The response message.
    type Response: Message;

    /// Reads the state and returns the response.
    fn execute(&self, view: &View<'_>) -> Outcome<Self::Response>;
}

/// Executes a query and returns its encoded response, or the error that is its result.
///
/// # Errors
/// [`Fault`] if the store fails: the replica must stop.
pub fn query(
    store: &dyn StateRead,
    environment: Environment<'_>,
    query: &Query,
) -> Result<Result<Bytes, Error>, Fault> {
    let meter = environment.meter;
    meter.begin(true, true);
    let store = Metered::new(store, meter);
    let view = View::new(&store, environment, PrimitiveId(query.primitive));
    let outcome = dispatch(&view, query).inspect(|response| meter.charge(metered::copying(response.len())));
    match metered::check_budget(meter, outcome) {
        Ok(response) => Ok(Ok(response)),
        Err(Failure::Rejected(error)) => Ok(Err(error)),
        Err(Failure::Fault(fault)) => Err(fault),
    }
}

fn dispatch(view: &View<'_>, Query { must_exist, operation, .. }: &Query) -> Outcome<Bytes> {
    match operation.as_ref().ok_or_else(not_supported)? {
        Operation::Describe(describe) => encode(registry::describe(view, describe)),
        Operation::Ttl(request) => encode(request.execute(view)),
        Operation::MapOutcome(request) if view.primitive == TRANSFERS => {
            encode(transfers::outcome(view, request))
        }
        query => {
            let kind = query.kind().ok_or_else(not_supported)?;
            registry::check(view.store, view.primitive, kind, *must_exist)?;
            view.environment.meter.set_decoding(state_machine(kind).work_per_byte());
            state_machine(kind).query(&view.within(registry::records_of(view.primitive, kind).get()), query)
        }
    }
}

#[cfg(test)]
mod tests {
    use synod_proto::counter::v1::{GetRequest, GetResponse};
    use synod_proto::map::v1 as map;
    use synod_proto::primitive::v1::Scan;
    use synod_proto::primitive::v1::command::Operation as Write;
    use synod_proto::primitive::v1::scan::Operation as Listing;
    use synod_proto::samples::typical;
    use synod_storage::state::{StateStore as _, Table};
    use synod_types::{ErrorCode, PrimitiveKind, SessionId};

    use super::*;
    use crate::records::keys::{self, Record};
    use crate::testing::Machine;

    /// Otherwise, the benchmarks measure errors or misses.
    #[test]
    fn typical_reads_of_every_type_find_data() {
        for kind in PrimitiveKind::ALL {
            let mut machine = Machine::new();
            machine.session = SessionId(1);
            let id = machine.create(kind, "p");
            let read = |machine: &Machine, number| {
                let operation = Some(typical::read(kind, number));
                let asked = Query { primitive: id.get(), must_exist: true, operation };
                query(&machine.store, machine.environment(), &asked).unwrap().map_err(|error| error.code())
            };
            let empty = [0, 1, 2].map(|number| (number, read(&machine, number)));
            for write in typical::writes_before_reads(kind, 3) {
                assert_eq!(machine.apply::<()>(id, write), Ok(()), "{kind}");
            }
            for (number, empty) in empty {
                let found = read(&machine, number);
                assert!(found.is_ok() && found != empty, "{kind} {number}: {found:?}");
            }
        }
    }

    #[test]
    fn missing_primitive_is_read_as_empty_unless_it_must_exist() {
        let mut machine = Machine::new();
        let get = || Operation::CounterGet(GetRequest::default());
        assert_eq!(machine.query(PrimitiveId(7), get()), Ok(GetResponse { value: 0 }));
        let strict = Query { primitive: 7, must_exist: true, operation: Some(get()) };
        let rejected = query(&machine.store, machine.environment(), &strict).unwrap();
        assert_eq!(rejected.map_err(|error| error.code()), Err(ErrorCode::UnknownPrimitive));
        assert!(machine.is_empty(), "reads create nothing");
    }

    #[test]
    fn reads_do_not_reach_the_contents_of_another_primitive() {
        let (mut machine, contents) = (Machine::new(), PrimitiveId(7));
        let list = Listing::MapList(map::ListRequest::default());
        let list = Scan { primitive: contents.get(), must_exist: false, operation: Some(list) };
        let chunk = |machine: &Machine| {
            crate::scan(machine.store.snapshot(), machine.environment(), &list).unwrap().unwrap().next_chunk()
        };
        let empty = chunk(&machine);
        let key = keys::data(contents, Record::Item, b"key");
        machine.store.put(Table::Data, &key, b"a record of another type").unwrap();
        let get = Operation::MapGet(map::GetRequest { key: "key".into(), ..Default::default() });
        assert_eq!(machine.query::<map::GetResponse>(contents, get), Err(ErrorCode::NotFound));
        assert_eq!(chunk(&machine), empty);
    }

    #[test]
    fn query_rejects_wrong_type() {
        let mut machine = Machine::new();
        let get = || Operation::CounterGet(GetRequest::default());
        let set = machine.create(PrimitiveKind::Set, "s");
        let other: Result<GetResponse, _> = machine.query(set, get());
        assert_eq!(other, Err(ErrorCode::Invalid));
    }

    #[test]
    fn query_rejects_operation_of_a_newer_version() {
        let machine = Machine::new();
        let rejected = query(&machine.store, machine.environment(), &Query::default()).unwrap();
        assert_eq!(rejected.map_err(|error| error.code()), Err(ErrorCode::NotSupported));
    }

    /// The entries of a deleted map are removed in steps.
    #[test]
    fn bug_rest_of_a_deleted_map_is_not_read_as_another_type() {
        let mut machine = Machine::new();
        let deleted = machine.create(PrimitiveKind::Map, "m");
        let earlier = (0..200).map(|number| format!("\0\0\0\0\0\0\0\0{number}"));
        // This is the subkey of a block of a hyperloglog.
        for key in earlier.chain(["\0\0\0\0\0\0\0\x01".to_owned()]) {
            machine
                .apply::<()>(deleted, Write::MapPut(map::PutRequest { key, ..Default::default() }))
                .unwrap();
        }
        machine.apply::<()>(deleted, Write::Delete(Default::default())).unwrap();
        assert_eq!(machine.query::<()>(deleted, Operation::HyperloglogCount(Default::default())), Ok(()));
    }
}
