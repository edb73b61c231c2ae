//! The size of buffers: requests, replies, log entries and changes that wait in memory.
//!
//! The limit of the state follows the memory of a replica. So each buffer follows this limit, and a small replica has small
//! buffers. With the default limit, all have their maximum size.

/// A buffer has one part in this number of the limit of the state.
const SHARE: u64 = 8;

/// Every buffer has space for the largest frame.
const BYTES_MIN: u64 = 10 << 20;

/// The size of a buffer with this maximum size, for a state with this limit.
pub fn buffer_bytes(state_bytes: u64, max: usize) -> usize {
    usize::try_from((state_bytes / SHARE).max(BYTES_MIN)).map_or(max, |bytes| bytes.min(max))
}
