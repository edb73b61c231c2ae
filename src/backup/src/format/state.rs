//! The pairs of a state in the frames of a base or a pack: table(1), key length(4), value length(4), key, value.
//!
//! A base lacks the history of events, because no watch continues across a restore.

use std::iter::Peekable;

use bytes::{Buf as _, BufMut as _};
use synod_storage::state::{StatePairs, StateStore, Table};
use synod_types::{Error, ErrorCode, Result};

use super::frames::{FRAME_BYTES, Frames};

/// The frames with these pairs.
pub(crate) struct StateFrames(Peekable<StatePairs>);

impl StateFrames {
    pub(crate) fn new(pairs: StatePairs) -> Self {
        Self(pairs.peekable())
    }

    fn frame(&mut self) -> Result<Vec<u8>> {
        let mut frame = Vec::new();
        while frame.len() < FRAME_BYTES
            && let Some(pair) = self.0.next()
        {
            let (table, key, value) = pair?;
            add(&mut frame, table, &key, &value);
        }
        Ok(frame)
    }
}

impl Iterator for StateFrames {
    type Item = Result<Vec<u8>>;

    fn next(&mut self) -> Option<Self::Item> {
        self.0.peek()?;
        Some(self.frame())
    }
}

pub(crate) fn add(frame: &mut Vec<u8>, table: Table, key: &[u8], value: &[u8]) {
    frame.put_u8(table as u8);
    frame.put_u32(key.len() as u32);
    frame.put_u32(value.len() as u32);
    frame.put_slice(key);
    frame.put_slice(value);
}

/// Adds the pairs in a frame to a store.
pub(crate) fn load(of: &Frames, frame: &[u8], store: &mut dyn StateStore) -> Result<()> {
    each_pair(of, frame, |table, key, value| {
        store.put(table, key, value)?;
        Ok(())
    })
}

pub(crate) fn each_pair(
    of: &Frames,
    mut frame: &[u8],
    mut visit: impl FnMut(Table, &[u8], &[u8]) -> Result<()>,
) -> Result<()> {
    while !frame.is_empty() {
        let (number, key, value) = next_pair(&mut frame).ok_or_else(|| of.damaged("a pair is incomplete"))?;
        let table = Table::from_number(number).ok_or_else(|| {
            Error::new(
                ErrorCode::NotSupported,
                format!("the backup has table {number}: use a newer version of Synod"),
            )
        })?;
        visit(table, key, value)?;
    }
    Ok(())
}

fn next_pair<'a>(frame: &mut &'a [u8]) -> Option<(u8, &'a [u8], &'a [u8])> {
    let (number, key, value) =
        (frame.try_get_u8().ok()?, frame.try_get_u32().ok()?, frame.try_get_u32().ok()?);
    Some((number, frame.split_off(..key as usize)?, frame.split_off(..value as usize)?))
}
