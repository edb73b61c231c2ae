//! The options that several types share: a maximum length and a default TTL.

use synod_proto::primitive::v1::CollectionOptions;
use synod_proto::primitive::v1::options::OfType;
use synod_types::ErrorCode;

use crate::engine::bounds;
use crate::engine::context::{Context, Failure, Outcome};

/// The options of one primitive.
#[derive(Clone, Copy, Default)]
pub(crate) struct SharedOptions {
    pub(crate) max_len: Option<u64>,
    pub(crate) default_ttl_ms: Option<u64>,
}

impl SharedOptions {
    pub(crate) fn of(options: &OfType) -> Self {
        let CollectionOptions { max_len, default_ttl_ms } = match options {
            OfType::List(options)
            | OfType::Multimap(options)
            | OfType::IndexedMap(options)
            | OfType::Objects(options) => *options,
            OfType::Counter(ttl) | OfType::Set(ttl) => {
                CollectionOptions { max_len: 0, default_ttl_ms: ttl.default_ttl_ms }
            }
            OfType::Queue(queue) => {
                CollectionOptions { max_len: queue.max_len, default_ttl_ms: queue.default_ttl_ms }
            }
            _ => CollectionOptions::default(),
        };
        Self {
            max_len: (max_len > 0).then_some(max_len),
            default_ttl_ms: (default_ttl_ms > 0).then_some(default_ttl_ms),
        }
    }

    /// Validates new options.
    pub(crate) fn check(options: &OfType) -> Outcome<()> {
        Ok(bounds::ttl(Self::of(options).default_ttl_ms)?)
    }

    pub(crate) fn read(context: &Context<'_>) -> Outcome<Self> {
        Ok(context.options()?.as_ref().map(Self::of).unwrap_or_default())
    }

    /// The TTL of a write: that of the request, or the default.
    pub(crate) fn ttl_ms(context: &Context<'_>, requested_ms: Option<u64>) -> Outcome<Option<u64>> {
        if requested_ms.is_some() { Ok(requested_ms) } else { Ok(Self::read(context)?.default_ttl_ms) }
    }

    /// Rejects a write with `ResourceExhausted` if it adds elements beyond the maximum length.
    pub(crate) fn check_len(self, len: u64, added: u64) -> Outcome<()> {
        let Some(max) = self.max_len.filter(|max| added > max.saturating_sub(len)) else { return Ok(()) };
        let message = format!(
            "the length is {len}, and {added} more exceed the maximum of {max}: remove data, or raise the option"
        );
        Err(Failure::rejected(ErrorCode::ResourceExhausted, message))
    }
}

#[cfg(test)]
mod tests {
    use synod_proto::primitive::v1::command::Operation;
    use synod_proto::primitive::v1::{ExpireRequest, TtlOptions};
    use synod_proto::samples::typical;
    use synod_proto::{objects, queue};
    use synod_storage::state::StateRead as _;
    use synod_types::PrimitiveKind;

    use super::*;
    use crate::testing::Machine;

    #[test]
    fn full_primitive_rejects_writes_until_its_default_ttl_ends() {
        let shared = CollectionOptions { max_len: 2, default_ttl_ms: 100 };
        let queue = queue::v1::Options { max_len: 2, default_ttl_ms: 100, ..Default::default() };
        for options in
            [OfType::List(shared), OfType::Multimap(shared), OfType::Objects(shared), OfType::Queue(queue)]
        {
            let (mut machine, kind) = (Machine::new(), options.kind().unwrap());
            let add = |number: u64| match kind {
                PrimitiveKind::Objects => Operation::ObjectsCommit(objects::v1::CommitRequest {
                    name: number.to_string(),
                    upload_id: number.to_string(),
                    ..Default::default()
                }),
                _ => typical::commands(kind, number).0,
            };
            let id = machine.configure("p", options);
            let (empty, records) = (machine.hash(), machine.store.len());
            (0..2).for_each(|number| machine.apply(id, add(number)).unwrap());
            machine.advance_ms(99);
            assert_eq!(machine.apply::<()>(id, add(2)), Err(ErrorCode::ResourceExhausted), "{kind}");
            machine.take_events();
            machine.advance_ms(1);
            if kind == PrimitiveKind::Queue {
                assert_eq!(machine.store.len(), records + 1, "only the count of the expired messages stays");
            } else {
                assert_eq!(machine.hash(), empty, "{kind}");
            }
            assert!(!machine.take_events().is_empty(), "{kind}");
        }
    }

    #[test]
    fn received_message_expires_only_when_it_returns_to_the_queue() {
        let mut machine = Machine::new();
        let id = machine
            .configure("q", OfType::Queue(queue::v1::Options { default_ttl_ms: 100, ..Default::default() }));
        let with_counts = machine.store.len() + 1;
        machine.apply::<()>(id, typical::commands(PrimitiveKind::Queue, 0).0).unwrap();
        let receive =
            queue::v1::ReceiveRequest { request_id: "r".into(), visibility_ms: 200, ..Default::default() };
        machine.apply::<()>(id, Operation::QueueReceive(receive)).unwrap();
        machine.advance_ms(199);
        assert!(machine.store.len() > with_counts);
        machine.advance_ms(1);
        assert_eq!(machine.store.len(), with_counts);
    }

    #[test]
    fn default_ttl_counts_from_the_first_write_of_a_counter_and_the_last_of_an_element() {
        let ttl = TtlOptions { default_ttl_ms: 100 };
        for (options, left_ms) in [(OfType::Counter(ttl), 40), (OfType::Set(ttl), 100)] {
            let (mut machine, kind) = (Machine::new(), options.kind().unwrap());
            let id = machine.configure("p", options);
            let empty = machine.hash();
            for _ in 0..2 {
                for pause_ms in [60, left_ms - 1] {
                    machine.apply::<()>(id, typical::commands(kind, 0).0).unwrap();
                    assert_eq!(machine.advance_ms(pause_ms), 0, "{kind}");
                }
                machine.take_events();
                machine.advance_ms(1);
                assert_eq!((machine.hash(), machine.take_events().len()), (empty, 1), "{kind}");
            }
        }
    }

    #[test]
    fn ttl_of_a_counter_replaces_the_default() {
        let mut machine = Machine::new();
        let id = machine.configure("c", OfType::Counter(TtlOptions { default_ttl_ms: 100 }));
        let empty = machine.hash();
        let expire = ExpireRequest { primitive: None, ttl_ms: Some(500) };
        machine.apply::<()>(id, Operation::CounterExpire(expire)).unwrap();
        machine.apply::<()>(id, typical::commands(PrimitiveKind::Counter, 0).0).unwrap();
        assert_eq!((machine.advance_ms(499), machine.advance_ms(1), machine.hash()), (0, 1, empty));
    }

    #[test]
    fn full_indexed_map_accepts_an_entry_after_the_default_ttl() {
        let mut machine = Machine::new();
        let id =
            machine.configure("m", OfType::IndexedMap(CollectionOptions { max_len: 1, default_ttl_ms: 100 }));
        for (number, pause_ms, appended) in
            [(0, 0, Ok(())), (1, 99, Err(ErrorCode::ResourceExhausted)), (2, 1, Ok(()))]
        {
            machine.advance_ms(pause_ms);
            assert_eq!(
                machine.apply::<()>(id, typical::commands(PrimitiveKind::IndexedMap, number).0),
                appended
            );
        }
    }
}
