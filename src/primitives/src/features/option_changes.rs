//! What applies when a client changes options, but not when an undo brings stored ones back: the condition, and the defaults.

use synod_proto::primitive::v1::command::Operation;
use synod_proto::primitive::v1::options::OfType;
use synod_proto::primitive::v1::{Create, ExpectedOptions, Options};
use synod_proto::stream::v1::ConsumerOptions;
use synod_types::{ErrorCode, Feature};

use crate::engine::context::{Failure, Outcome, View};
use crate::engine::registry;
use crate::kinds::stream;

fn stored(view: &View<'_>) -> Outcome<Option<Options>> {
    Ok(registry::description_of(view.store, view.primitive)?.and_then(|found| found.options))
}

/// Rejects with `Conflict` unless the operation would replace the expected options.
pub(crate) fn check(view: &View<'_>, operation: &Operation, expected: &ExpectedOptions) -> Outcome<()> {
    let is_expected = match operation {
        Operation::Create(_) => stored(view)? == expected.primitive,
        Operation::StreamCreateConsumer(request) => {
            // The start cannot change, and its default has two encodings.
            let changeable = |options| ConsumerOptions { start: None, ..options };
            let found = stream::options_of_consumer(view, &request.name)?;
            found.map(changeable) == expected.consumer.clone().map(changeable)
        }
        _ => return Err(Failure::rejected(ErrorCode::Invalid, "this operation changes no options")),
    };
    if is_expected {
        return Ok(());
    }
    Err(Failure::rejected(ErrorCode::Conflict, "another client has changed the options: read them again"))
}

/// Adds the defaults that depend on the stored options.
pub(crate) fn add_defaults(view: &View<'_>, create: &mut Create) -> Outcome<()> {
    if let Some(Options { of_type: Some(new @ OfType::Stream(_)) }) = &mut create.options
        && view.environment.has(Feature::UnreadMessages)
    {
        new.protect_unread(stored(view)?.and_then(|options| options.of_type).as_ref());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use synod_proto::primitive::v1::{Command, TtlOptions};
    use synod_proto::stream::v1::CreateConsumerRequest;
    use synod_types::{PrimitiveId, PrimitiveKind};

    use super::*;
    use crate::testing::{Machine, described};

    fn apply_if(
        machine: &mut Machine,
        id: PrimitiveId,
        operation: Operation,
        expected: ExpectedOptions,
    ) -> Result<(), ErrorCode> {
        let (operation, expected_options) = (Some(operation), Some(Box::new(expected)));
        let command = Command { primitive: id.get(), operation, expected_options, ..Command::default() };
        machine.apply_encoded(command).map(drop).map_err(|error| error.code())
    }

    #[test]
    fn options_of_a_primitive_change_only_if_they_are_the_expected_ones() {
        let mut machine = Machine::new();
        let (id, create) = described(PrimitiveKind::Counter, "hits");
        let of = |default_ttl_ms| Options { of_type: Some(OfType::Counter(TtlOptions { default_ttl_ms })) };
        let conflict = Err(ErrorCode::Conflict);
        for (read, new, result) in [
            (Some(100), 200, conflict),
            (None, 100, Ok(())),
            (None, 200, conflict),
            (Some(200), 300, conflict),
            (Some(100), 300, Ok(())),
        ] {
            let operation = Operation::Create(Create { options: Some(of(new)), ..create.clone() });
            let expected = ExpectedOptions { primitive: read.map(of), consumer: None };
            assert_eq!(apply_if(&mut machine, id, operation, expected), result, "{read:?} to {new}");
        }
        let deletion = Operation::Delete(Default::default());
        assert_eq!(apply_if(&mut machine, id, deletion, Default::default()), Err(ErrorCode::Invalid));
    }

    #[test]
    fn options_of_a_consumer_change_only_if_they_are_the_expected_ones() {
        let mut machine = Machine::new();
        let id = machine.create(PrimitiveKind::Stream, "s");
        let of = |max_pending| ConsumerOptions { max_pending, ..Default::default() };
        let conflict = Err(ErrorCode::Conflict);
        for (read, new, result) in
            [(Some(1), 2, conflict), (None, 1, Ok(())), (None, 2, conflict), (Some(1), 3, Ok(()))]
        {
            let request = CreateConsumerRequest { primitive: None, name: "c".into(), options: Some(of(new)) };
            let expected = ExpectedOptions { primitive: None, consumer: read.map(of) };
            let operation = Operation::StreamCreateConsumer(request);
            assert_eq!(apply_if(&mut machine, id, operation, expected), result, "{read:?} to {new}");
        }
    }
}
