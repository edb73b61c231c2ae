//! How objects return in an [undo](crate::features::undo): each as an upload, with one chunk in each timer.

use synod_proto::objects::v1::DeleteRequest;
use synod_proto::objects::v1::event::{Event as EventKind, Stored as StoredEvent};

use super::Objects;
use super::record::{self, Header, Stored, Upload};
use super::transition::Transition;
use crate::engine::apply::Apply as _;
use crate::engine::context::{Context, Failure, Outcome, View};
use crate::features::undo::merge::{Index, Keys, Step, Taken, ttl_ms};
use crate::features::undo::times::{Shift, Times, Translate, Translation};
use crate::records::keys::Record;

impl Keys for Objects {
    fn index(&self) -> Index {
        Index::Contents(&[Record::Item])
    }

    fn version(&self, view: &View<'_>, name: &[u8]) -> Outcome<Option<u64>> {
        let contents = view.within(Header::read(view)?.contents);
        Ok(Stored::read(&contents, &record::name(name)?)?.map(|object| object.version))
    }

    fn remove(&self, context: &mut Context<'_>, name: &[u8]) -> Outcome<()> {
        DeleteRequest { name: record::name(name)?, ..Default::default() }.apply(context).map(drop)
    }

    fn take(&self, context: &mut Context<'_>, step: &Step<'_>) -> Outcome<Taken> {
        let name = record::name(step.key)?;
        let view = context.view().within(step.staged.contents);
        let copy = Stored::read(&view, &name)?.unwrap_or_default();
        // The TTL of the object, or why it does not return.
        let ttl_ms = if Keys::version(self, &context.view(), step.key)?.is_some_and(|it| !step.overwrites(it))
        {
            Err(Taken::Kept)
        } else {
            match ttl_ms(context, copy.timer.map(|it| it.timer().deadline)) {
                None => Err(Taken::Expired),
                _ if step.exceeds_length(context, |view| Ok(Header::read(view)?.objects), 1)? => {
                    Err(Taken::NoRoom)
                }
                Some(ttl_ms) => Ok(ttl_ms),
            }
        };
        let chunk = view.chunk(copy.content, step.moved)?;
        // No request can name this upload, because its ID is too long.
        let id = format!("{:0>129}", step.staged.contents);
        let version = context.version().get();
        let mut transition = Transition::start(context)?;
        let found = transition.upload(&id)?;
        let mut upload = found.clone().unwrap_or(Upload { content: version, ..Upload::default() });
        if upload.chunks != step.moved || chunk.is_some() != (step.moved < copy.chunks) {
            return Err(Failure::unreadable("chunk of an object"));
        }
        if let Some(chunk) = chunk.filter(|_| ttl_ms.is_ok()) {
            transition.context.within(step.staged.contents).delete_chunk(copy.content, step.moved)?;
            transition.contents().put_chunk(upload.content, step.moved, &chunk)?;
            upload.chunks += 1;
            transition.put_upload(&id, upload)?;
            return transition.finish().map(|()| Taken::Partly(step.moved + 1));
        }
        if found.is_some() {
            transition.remove_upload(&id, &upload)?;
        }
        let ttl_ms = match ttl_ms {
            Ok(ttl_ms) => ttl_ms,
            Err(taken) => {
                transition.contents().discard_chunks(upload.content)?;
                return transition.finish().map(|()| taken);
            }
        };
        let mut object = Stored { content: upload.content, version, ..copy };
        transition.put_object(&name, &mut object, ttl_ms)?;
        let object = Some(object.described(name.clone()));
        super::emit(transition.context, &name, EventKind::Stored(StoredEvent { object }));
        transition.finish().map(|()| Taken::Restored)
    }
}

impl Times for Objects {
    fn translate(&self, copy: &mut Translation) -> Outcome<()> {
        copy.content::<Stored>(Record::Item)?;
        copy.content::<Upload>(Record::Request)
    }
}

impl Translate for Stored {
    fn translate(&mut self, shift: Shift) {
        self.timer.translate(shift);
    }
}

impl Translate for Upload {
    fn translate(&mut self, shift: Shift) {
        self.progress_ms.translate(shift);
        self.timer.translate(shift);
    }
}
