//! Buffer of the records that were appended but not yet written (group commit).
//!
//! The buffer contains the records as they will be on the disk. It starts at a block boundary with a copy of the data
//! that is already written in that block, and is padded with zeros to a block boundary. So the kernel never has to read
//! a block to change a part of it.

use super::segment;

/// Size of a disk block in bytes.
pub(super) const BLOCK_BYTES: usize = 4096;
/// Capacity in bytes to which the buffer shrinks after a write.
const KEEP_BYTES: usize = 4 * 1_048_576;

/// A contiguous range of bytes of one segment.
struct Chunk {
    /// Sequence of the segment.
    sequence: u64,
    /// Offset in the segment, at a block boundary.
    offset: u64,
    /// Offset in the buffer. The chunk ends where the next one starts.
    start: usize,
}

pub(super) struct Group {
    buffer: Vec<u8>,
    /// The chunks that complete a segment.
    ended: Vec<Chunk>,
    last: Chunk,
    has_unwritten: bool,
    /// How many bytes of the buffer are written, or in a journal.
    copied: usize,
}

impl Group {
    /// Creates a group that continues after `tail`, the last bytes of a segment. They start at the block at `from`, and are
    /// written again.
    pub(super) fn continuing(sequence: u64, tail: Vec<u8>, from: usize) -> Self {
        Self {
            buffer: tail,
            ended: Vec::new(),
            last: Chunk { sequence, offset: from as u64, start: 0 },
            has_unwritten: false,
            copied: 0,
        }
    }

    /// The segment of the next record.
    pub(super) const fn sequence(&self) -> u64 {
        self.last.sequence
    }

    /// The offset of the next record in its segment.
    pub(super) fn position(&self) -> u64 {
        self.last.offset + (self.buffer.len() - self.last.start) as u64
    }

    /// The buffer into which records are encoded.
    pub(super) fn buffer(&mut self) -> &mut Vec<u8> {
        self.has_unwritten = true;
        &mut self.buffer
    }

    pub(super) const fn has_unwritten(&self) -> bool {
        self.has_unwritten
    }

    /// The size of the next write, unless it starts a segment.
    pub(super) fn bytes_in_one_segment(&self) -> Option<usize> {
        self.ended.is_empty().then_some(self.buffer.len())
    }

    /// Takes the offset and the bytes that are neither written nor taken. The next write must not start a segment.
    pub(super) fn take_copy(&mut self) -> (u64, &[u8]) {
        debug_assert!(self.ended.is_empty(), "a copy lies within one segment");
        let from = std::mem::replace(&mut self.copied, self.buffer.len());
        (self.last.offset + from as u64, self.buffer.split_at(from).1)
    }

    /// Ends the current segment and starts the next one.
    pub(super) fn begin_segment(&mut self, header: &segment::Header) {
        self.fill_block();
        let next = Chunk { sequence: header.sequence, offset: 0, start: self.buffer.len() };
        self.ended.push(std::mem::replace(&mut self.last, next));
        self.buffer().extend_from_slice(&header.encode());
    }

    /// Passes all data to `write` as segment, offset and bytes, in order. Stops at the first error.
    pub(super) fn write<E>(
        &mut self,
        mut write: impl FnMut(u64, u64, &[u8]) -> Result<(), E>,
    ) -> Result<(), E> {
        let end = self.buffer.len();
        self.fill_block();
        let chunks = || self.ended.iter().chain([&self.last]);
        let ends = chunks().skip(1).map(|chunk| chunk.start).chain([self.buffer.len()]);
        for (chunk, end) in chunks().zip(ends) {
            let bytes = self.buffer.get(chunk.start..end).unwrap_or_default();
            write(chunk.sequence, chunk.offset, bytes)?;
        }
        self.buffer.truncate(end);
        self.drop_written();
        Ok(())
    }

    /// Removes the written data, except for the block in which the next record starts.
    fn drop_written(&mut self) {
        let in_chunk = self.buffer.len() - self.last.start;
        let whole_blocks = in_chunk - in_chunk % BLOCK_BYTES;
        self.buffer.drain(..self.last.start + whole_blocks);
        if self.buffer.capacity() > KEEP_BYTES {
            self.buffer.shrink_to(KEEP_BYTES);
        }
        self.ended.clear();
        self.last.start = 0;
        self.last.offset += whole_blocks as u64;
        self.has_unwritten = false;
        self.copied = self.buffer.len();
    }

    /// Pads the buffer to a block boundary. This stays within the segment, because segments consist of whole blocks.
    fn fill_block(&mut self) {
        let in_chunk = self.buffer.len() - self.last.start;
        let filled = self.last.start + in_chunk.next_multiple_of(BLOCK_BYTES);
        self.buffer.resize(filled, 0);
    }
}
