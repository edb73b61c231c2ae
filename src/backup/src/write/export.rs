//! A store that passes objects on to a caller, and keeps nothing.

use std::ops::Range;

use bytes::Bytes;
use synod_proto::admin::v1::ExportBackupResponse;
use synod_types::Result;

use crate::store::{Object, Store, missing};

const MESSAGE_BYTES_MAX: usize = 1 << 20;

pub(super) struct Pipe<S>(pub(super) S);

impl<S: Fn(Result<ExportBackupResponse>) -> Result<()> + Send + Sync> Store for Pipe<S> {
    fn list(&self, _: &str) -> Result<Vec<Object>> {
        Ok(Vec::new())
    }

    fn children(&self, _: &str) -> Result<Vec<String>> {
        Ok(Vec::new())
    }

    fn read(&self, name: &str, _: Range<u64>) -> Result<Bytes> {
        Err(missing(name))
    }

    fn write(&self, name: &str, _: u64, blocks: &mut dyn Iterator<Item = Result<Bytes>>) -> Result<()> {
        let send =
            |data, is_last| (self.0)(Ok(ExportBackupResponse { name: name.to_owned(), data, is_last }));
        for block in blocks {
            let block = block?;
            block.chunks(MESSAGE_BYTES_MAX).try_for_each(|part| send(block.slice_ref(part), false))?;
        }
        send(Bytes::new(), true)
    }

    fn delete(&self, _: &str) -> Result<()> {
        Ok(())
    }
}
