//! How a stream returns in an [undo](crate::features::undo): as a whole, with its consumers.

use synod_proto::stream::v1::event::{Appended, Event as EventKind};

use super::record::Header;
use super::{CHANGES, Stream};
use crate::engine::context::{Context, Outcome, View};
use crate::engine::recovery;
use crate::features::undo::swap::Whole;
use crate::records::keys::Record;

impl Whole for Stream {
    fn has_data(&self, view: &View<'_>) -> Outcome<bool> {
        Ok(Header::read(view)?.is_used())
    }

    fn last_number(&self, view: &View<'_>) -> Outcome<u64> {
        Ok(Header::read(view)?.last_sequence.max(recovery::floor(view)?))
    }

    fn second_contents(&self, view: &View<'_>) -> Outcome<u64> {
        Ok(Header::read(view)?.log)
    }

    fn arrive(&self, context: &mut Context<'_>, last_number: u64) -> Outcome<()> {
        let header = Header::read(&context.view())?;
        if header.is_used() {
            context.write(Record::Header, b"", &Header { log: 0, ..header })?;
        }
        super::excuse_running(context)?;
        super::recovery::skip_to(context, |last| last.max(last_number))?;
        if header.messages > 0 {
            let appended = Appended { count: header.messages, last_sequence: header.last_sequence };
            super::emit(context, CHANGES, EventKind::Appended(appended));
        }
        Ok(())
    }
}
