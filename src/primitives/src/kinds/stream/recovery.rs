//! The gap in the sequence numbers after a [recovery](crate::engine::recovery). To consumers, it looks like removed messages.

use super::record::Consumer;
use super::transition::Transition;
use crate::engine::context::{Context, Outcome, decode};
use crate::engine::recovery::Gap;
use crate::records::keys::Record;

/// Skips the sequence numbers that lost entries might have issued.
pub(crate) fn skip_sequences(context: &mut Context<'_>, gap: Gap) -> Outcome<()> {
    skip_to(context, |last| gap.after(last))
}

/// Replaces the last sequence number by one that is not smaller.
pub(super) fn skip_to(context: &mut Context<'_>, after: impl FnOnce(u64) -> u64) -> Outcome<()> {
    let mut transition = Transition::start(context)?;
    let before = transition.header.last_sequence;
    let after = after(before);
    transition.header.last_sequence = after;
    // A consumer that has passed all messages still has.
    for (name, stored) in transition.view().scan(Record::Consumer).collect::<Result<Vec<_>, _>>()? {
        let mut consumer: Consumer = decode(stored, "consumer")?;
        if consumer.next_sequence > before {
            consumer.next_sequence = consumer.next_sequence.max(after.saturating_add(1));
            transition.contents().write(Record::Consumer, &name, &consumer)?;
        }
    }
    transition.finish()
}
