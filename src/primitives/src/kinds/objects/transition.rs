//! Changes of objects, with the counts and deadlines that follow from them.

use synod_proto::objects::v1::event::{Deleted, Event as EventKind};
use synod_types::LogTime;

use super::record::{Header, Stored, Upload};
use super::{ABANDONED_MS, READERS_MS};
use crate::engine::context::{Context, Failure, Outcome};
use crate::engine::timers::StoredTimer;
use crate::features::leases;
use crate::records::deadlines;
use crate::records::keys::{self, Record, Timer};

/// What the subkey of a deadline starts with: the deadline of an upload, a content or an object.
const UPLOAD: u8 = b'u';
const CONTENT: u8 = b'c';
const OBJECT: u8 = b'o';

/// A change in progress. Always end it with [`Transition::finish`], which stores the header.
pub(super) struct Transition<'c, 'a> {
    pub(super) context: &'c mut Context<'a>,
    pub(super) header: Header,
}

impl<'c, 'a> Transition<'c, 'a> {
    pub(super) fn start(context: &'c mut Context<'a>) -> Outcome<Self> {
        let mut header = Header::read(&context.view())?;
        if header.contents == 0 {
            header.contents = context.environment.index.get();
        }
        Ok(Self { context, header })
    }

    pub(super) fn finish(self) -> Outcome<()> {
        self.header.write(self.context)
    }

    /// Access to uploads, objects and chunks.
    pub(super) fn contents(&mut self) -> Context<'_> {
        self.context.within(self.header.contents)
    }

    pub(super) fn upload(&mut self, upload_id: &str) -> Outcome<Option<Upload>> {
        Upload::read(&self.contents().view(), upload_id)
    }

    pub(super) fn object(&mut self, name: &str) -> Outcome<Option<Stored>> {
        Stored::read(&self.contents().view(), name)
    }

    /// Stores an upload after a change. A new one gets a deadline.
    pub(super) fn put_upload(&mut self, upload_id: &str, mut upload: Upload) -> Outcome<()> {
        upload.progress_ms = self.context.now().get();
        if upload.timer.is_none() {
            self.header.uploads += 1;
            upload.timer = Some(self.set_deadline(UPLOAD, upload_id.as_bytes(), ABANDONED_MS)?);
        }
        Ok(self.contents().write(Record::Request, upload_id.as_bytes(), &upload)?)
    }

    /// Removes an upload, but not its chunks.
    pub(super) fn remove_upload(&mut self, upload_id: &str, upload: &Upload) -> Outcome<()> {
        self.header.uploads = self.header.uploads.saturating_sub(1);
        let mut contents = self.contents();
        if let Some(timer) = upload.timer {
            deadlines::cancel(&mut contents, timer.timer(), &subkey(UPLOAD, upload_id.as_bytes()))?;
        }
        Ok(contents.delete(Record::Request, upload_id.as_bytes())?)
    }

    /// Stores an object. The content of the previous one stays for its readers.
    pub(super) fn put_object(&mut self, name: &str, object: &mut Stored, ttl_ms: Option<u64>) -> Outcome<()> {
        self.remove_object(name)?;
        object.timer = ttl_ms.map(|ttl_ms| self.set_deadline(OBJECT, name.as_bytes(), ttl_ms)).transpose()?;
        self.header.objects += 1;
        Ok(self.contents().write(Record::Item, name.as_bytes(), &*object)?)
    }

    /// Removes an object, and returns whether it existed. Its content stays for its readers.
    pub(super) fn remove_object(&mut self, name: &str) -> Outcome<bool> {
        let Some(object) = self.object(name)? else { return Ok(false) };
        self.contents().delete(Record::Item, name.as_bytes())?;
        self.header.objects = self.header.objects.saturating_sub(1);
        if let Some(timer) = object.timer {
            deadlines::cancel(&mut self.contents(), timer.timer(), &subkey(OBJECT, name.as_bytes()))?;
        }
        if object.chunks > 0 {
            self.header.replaced += 1;
            self.contents().mark_chunks_unused(object.content)?;
            self.set_deadline(CONTENT, &object.content.to_be_bytes(), READERS_MS)?;
        }
        Ok(true)
    }

    /// Removes an expired object, an abandoned upload, or the content of a former object.
    pub(super) fn timer_fired(&mut self, fired: Timer) -> Outcome<()> {
        let Some((_, due)) = deadlines::take_due(&mut self.contents(), fired)? else { return Ok(()) };
        let unreadable = || Failure::unreadable("deadline of an object");
        match due.split_first() {
            Some((&CONTENT, content)) => {
                let content = keys::subkey_number(content).ok_or_else(unreadable)?;
                self.contents().discard_chunks(content)?;
                self.header.replaced = self.header.replaced.saturating_sub(1);
                Ok(())
            }
            Some((&OBJECT, name)) => {
                let name = super::record::name(name)?;
                self.remove_object(&name)?;
                super::emit(self.context, &name, EventKind::Deleted(Deleted { name: name.clone() }));
                Ok(())
            }
            Some((&UPLOAD, upload_id)) => {
                let upload_id = super::record::name(upload_id)?;
                let upload = self.upload(&upload_id)?.ok_or_else(unreadable)?;
                self.check_progress(&upload_id, upload)
            }
            _ => Err(unreadable()),
        }
    }

    /// Removes an upload if it is abandoned. While there was no leader, it could not make progress.
    fn check_progress(&mut self, upload_id: &str, mut upload: Upload) -> Outcome<()> {
        upload.timer = None;
        let end = leases::end(&self.context.view(), LogTime(upload.progress_ms), ABANDONED_MS)?;
        let left_ms = end.get().saturating_sub(self.context.now().get());
        if left_ms > 0 {
            upload.timer = Some(self.set_deadline(UPLOAD, upload_id.as_bytes(), left_ms)?);
            return Ok(self.contents().write(Record::Request, upload_id.as_bytes(), &upload)?);
        }
        self.contents().discard_chunks(upload.content)?;
        self.remove_upload(upload_id, &upload)
    }

    fn set_deadline(&mut self, kind: u8, of: &[u8], after_ms: u64) -> Outcome<StoredTimer> {
        let deadline = self.context.now().plus_ms(after_ms);
        Ok(deadlines::set(&mut self.contents(), deadline, &subkey(kind, of))?.into())
    }
}

fn subkey(kind: u8, of: &[u8]) -> Vec<u8> {
    [&[kind], of].concat()
}
