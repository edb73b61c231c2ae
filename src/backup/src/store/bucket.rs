//! A store and its keys: reads and writes objects as frames.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::{Arc, mpsc};

use bytes::Bytes;
use parking_lot::Mutex;
use prost::Message;
use synod_types::{Error, ErrorCode, Result};

use super::{Object, Store, TRANSFERS_AT_ONCE, in_parallel, spawn};
use crate::format::frames::{Blocks, Frames, Version, damaged, seal};
use crate::format::keys::{KeyId, Keys};
use crate::format::messages::Verification;
use crate::format::names;
use crate::format::owner::{self, Owner};

/// How much of a large object is read at once, and with one request.
pub(crate) const BLOCK_BYTES: u64 = 8 << 20;
const RANGE_BYTES: u64 = BLOCK_BYTES / TRANSFERS_AT_ONCE as u64;

/// The size of one read if only the first frame is needed. A head is smaller.
const FIRST_BLOCK_BYTES: u64 = 64 << 10;

#[derive(Clone)]
pub(crate) struct Bucket {
    pub(crate) store: Arc<dyn Store>,
    pub(crate) keys: Keys,
    /// The objects that this operation could not use, and why.
    unusable: Arc<Mutex<BTreeMap<String, ErrorCode>>>,
}

/// Whether an error is the fault of an object, and not of the way to the store or of this host.
pub(crate) const fn is_damage(error: &Error) -> bool {
    use ErrorCode::{Corrupt, Forbidden, NotFound, NotSupported};
    matches!(error.code(), Corrupt | Forbidden | NotFound | NotSupported)
}

impl Bucket {
    pub(crate) fn new(store: Arc<dyn Store>, keys: Keys) -> Self {
        Self { store, keys, unusable: Arc::default() }
    }

    /// The same bucket for another operation, which tries all objects again.
    pub(crate) fn afresh(&self) -> Self {
        Self::new(self.store.clone(), self.keys.clone())
    }

    /// Passes on the result of reading an object, and notes if that is unusable.
    pub(crate) fn noting<T>(&self, object: &Object, result: Result<T>) -> Result<T> {
        if let Some(error) = result.as_ref().err().filter(|error| is_damage(error)) {
            self.unusable.lock().insert(object.name.clone(), error.code());
        }
        result
    }

    pub(crate) fn unusable(&self) -> BTreeSet<String> {
        self.unusable.lock().keys().cloned().collect()
    }

    /// The unusable objects that no other key, permission or version would read either.
    pub(crate) fn damaged(&self) -> BTreeSet<String> {
        let unusable = self.unusable.lock();
        let damaged =
            unusable.iter().filter(|(_, code)| matches!(code, ErrorCode::Corrupt | ErrorCode::NotFound));
        damaged.map(|(name, _)| name.clone()).collect()
    }

    /// Writes an object, and returns its size. `expected_bytes` is 0 unless it is a part of a base.
    pub(crate) fn write(
        &self,
        name: &str,
        version: Version,
        expected_bytes: u64,
        frames: impl Iterator<Item = Result<Vec<u8>>>,
    ) -> Result<u64> {
        let mut bytes = 0;
        let count = |block: &Result<Bytes>| bytes += block.as_ref().map_or(0, Bytes::len) as u64;
        self.store.write(
            name,
            expected_bytes,
            &mut seal(&self.keys.current, name, version, frames)?.inspect(count),
        )?;
        Ok(bytes)
    }

    pub(crate) fn write_message(&self, name: &str, message: &impl Message) -> Result<u64> {
        self.write(name, Version::Plain, 0, std::iter::once(Ok(message.encode_to_vec())))
    }

    /// The first frame of an object, and its key.
    pub(crate) fn first_message<M: Message + Default>(&self, object: &Object) -> Result<(M, KeyId)> {
        // A head can grow after it was listed.
        let is_small = (1..FIRST_BLOCK_BYTES).contains(&object.bytes);
        let bytes = if is_small { FIRST_BLOCK_BYTES } else { object.bytes };
        let opened = self.open_in_blocks(&Object { bytes, ..object.clone() }, FIRST_BLOCK_BYTES);
        let read = opened.and_then(|mut frames| {
            Ok((frames.message()?.ok_or_else(|| damaged(&object.name, "empty"))?, frames.key_id))
        });
        self.noting(object, read)
    }

    /// Opens an object. Its first block is read at once, and a thread reads ahead in the others.
    pub(crate) fn open(&self, object: &Object) -> Result<Frames> {
        let mut blocks = self.blocks(object, BLOCK_BYTES);
        if object.bytes > BLOCK_BYTES {
            blocks = Box::new(read_ahead(blocks)?);
        }
        self.noting(object, Frames::open(&self.keys, &object.name, blocks))
    }

    /// Opens an object of which only the start might be needed. Nothing reads ahead.
    pub(crate) fn open_in_blocks(&self, object: &Object, block_bytes: u64) -> Result<Frames> {
        Frames::open(&self.keys, &object.name, self.blocks(object, block_bytes))
    }

    fn blocks(&self, object: &Object, block_bytes: u64) -> Blocks {
        let (store, Object { name, bytes }) = (self.store.clone(), object.clone());
        Box::new(ranges(0..bytes, block_bytes).map(move |block| {
            let parts = Vec::from_iter(ranges(block, RANGE_BYTES));
            let parts = in_parallel(&parts, |range| store.read(&name, range.clone()))?;
            Ok(if let [only] = &parts[..] { only.clone() } else { parts.concat().into() })
        }))
    }

    /// The partitions that have claimed a backup.
    pub(crate) fn owners(&self, id: &str) -> Result<Vec<Owner>> {
        let objects = self.store.list(&format!("{id}/{}", owner::DIR))?;
        Ok(objects.iter().filter_map(|object| Owner::parse(&object.name)).collect())
    }

    /// The last verification of a backup. If its record is damaged, that is its problem. One that these keys cannot read says nothing.
    pub(crate) fn verification(&self, id: &str) -> Result<Verification> {
        let (listed, name) = (self.store.list(&names::verification_dir(id))?, names::verification(id));
        let Some(object) = listed.iter().find(|object| object.name == name) else {
            return Ok(Verification::default());
        };
        match self.first_message(object) {
            Err(error) if error.code() == ErrorCode::Forbidden => Ok(Verification::default()),
            Err(error) if !error.is_retryable() => {
                Ok(Verification { problem: Some(error.to_string()), ..Verification::default() })
            }
            read => read.map(|(verification, _)| verification),
        }
    }
}

fn ranges(whole: Range<u64>, bytes: u64) -> impl Iterator<Item = Range<u64>> {
    let end = whole.end;
    whole.step_by(bytes as usize).map(move |start| start..end.min(start + bytes))
}

/// Produces the next items on another thread while the caller works. That ends after an error, or when the result is dropped.
pub(crate) fn read_ahead<T: Send + 'static>(
    items: impl Iterator<Item = Result<T>> + Send + 'static,
) -> Result<mpsc::IntoIter<Result<T>>> {
    let (sender, receiver) = mpsc::sync_channel(1);
    spawn("backup download", move || {
        for item in items {
            let has_failed = item.is_err();
            if sender.send(item).is_err() || has_failed {
                break;
            }
        }
    })?;
    Ok(receiver.into_iter())
}
