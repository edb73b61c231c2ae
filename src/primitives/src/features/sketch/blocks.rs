//! A long array of bytes that is mostly 0 at first, in blocks. A command stores only the blocks that it changes.
//!
//! Record `Item`, by the number(8) of the block. Missing if all bytes are 0. The value is 1 and all bytes, or, if this is
//! shorter, 2 and each byte that is not 0, after its position (u16, little-endian). So equal arrays have equal records.

use std::collections::BTreeMap;

use crate::engine::context::{Context, Failure, Outcome, View};
use crate::records::keys::Record;

const ALL: u8 = 1;
const NOT_ZERO: u8 = 2;

/// The blocks that a command or query has used.
#[derive(Default)]
pub(crate) struct Blocks(BTreeMap<u64, Block>);

struct Block {
    bytes: Vec<u8>,
    is_changed: bool,
}

impl Blocks {
    /// The size of a block.
    pub(crate) const BYTES: usize = 1_024;

    fn block(&mut self, view: &View<'_>, number: u64) -> Outcome<&mut Block> {
        use std::collections::btree_map::Entry;
        Ok(match self.0.entry(number) {
            Entry::Occupied(block) => block.into_mut(),
            Entry::Vacant(place) => {
                let stored = view.get(Record::Item, &number.to_be_bytes())?;
                let bytes = stored.map_or_else(|| Some(vec![0; Self::BYTES]), |stored| decode(&stored));
                let bytes = bytes.ok_or_else(|| Failure::unreadable("block"))?;
                place.insert(Block { bytes, is_changed: false })
            }
        })
    }

    /// The bytes of a block.
    pub(crate) fn get(&mut self, view: &View<'_>, number: u64) -> Outcome<&[u8]> {
        Ok(&self.block(view, number)?.bytes)
    }

    /// The bytes of a block, to change them.
    pub(crate) fn change(&mut self, view: &View<'_>, number: u64) -> Outcome<&mut [u8]> {
        let block = self.block(view, number)?;
        block.is_changed = true;
        Ok(&mut block.bytes)
    }

    /// Whether a block was changed.
    pub(crate) fn is_changed(&self) -> bool {
        self.0.values().any(|block| block.is_changed)
    }

    /// Stores the changed blocks.
    pub(crate) fn write(&self, context: &mut Context<'_>) -> Outcome<()> {
        for (number, block) in self.0.iter().filter(|(_, block)| block.is_changed) {
            context.put(Record::Item, &number.to_be_bytes(), &encode(&block.bytes))?;
        }
        Ok(())
    }
}

fn encode(bytes: &[u8]) -> Vec<u8> {
    let not_zero = bytes.iter().filter(|byte| **byte != 0).count();
    if 3 * not_zero >= bytes.len() {
        return [&[ALL], bytes].concat();
    }
    let mut encoded = Vec::with_capacity(1 + 3 * not_zero);
    encoded.push(NOT_ZERO);
    for (position, byte) in (0u16..).zip(bytes).filter(|(_, byte)| **byte != 0) {
        encoded.extend(position.to_le_bytes());
        encoded.push(*byte);
    }
    encoded
}

fn decode(stored: &[u8]) -> Option<Vec<u8>> {
    let (format, rest) = stored.split_first()?;
    match *format {
        ALL => (rest.len() == Blocks::BYTES).then(|| rest.to_vec()),
        NOT_ZERO => {
            let mut bytes = vec![0; Blocks::BYTES];
            let (found, []) = rest.as_chunks::<3>() else { return None };
            for [low, high, byte] in found {
                *bytes.get_mut(usize::from(u16::from_le_bytes([*low, *high])))? = *byte;
            }
            Some(bytes)
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn decode_restores_encoded_block() {
        for not_zero in [0, 1, 300, 341, 342, 1_024] {
            let mut block = vec![0; Blocks::BYTES];
            block.iter_mut().rev().step_by(3).take(not_zero).for_each(|byte| *byte = 7);
            block.iter_mut().take(not_zero.saturating_sub(342)).for_each(|byte| *byte = 9);
            let encoded = encode(&block);
            assert_eq!(decode(&encoded), Some(block));
            assert!(encoded.len() <= 1 + (3 * not_zero).min(Blocks::BYTES));
        }
    }

    #[test]
    fn decode_rejects_damaged_block() {
        for damaged in [&[][..], &[3], &[ALL, 0], &[NOT_ZERO, 0, 0], &[NOT_ZERO, 0, 4, 1]] {
            assert_eq!(decode(damaged), None, "{damaged:?}");
        }
    }
}
