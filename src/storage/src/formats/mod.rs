//! Layout of every byte that this crate persists. Keep this page complete. A test checks each layout.
//!
//! Integers are little-endian. Checksums are CRC-32C (Castagnoli). Reserved bytes are written as zeros. If a reader
//! finds other values there under a valid checksum, it reports that a newer version wrote them. Every version
//! that a release has written stays readable. The code that writes keys and values into a snapshot defines their layout.
//!
//! In every version, a file has its magic and its version at the offsets below. So a reader recognizes a newer version
//! without knowing the rest of its layout.
//!
//! # A replica's directory
//!
//! | file | content |
//! |---|---|
//! | `identity` | [identity of the replica](crate::identity) |
//! | `SEQUENCE.wal` in the log's directory | a segment or a spare segment; the sequence has 16 hexadecimal digits |
//! | `INDEX-TERM.snapshot` in the snapshots' directory | a snapshot; both numbers have 16 hexadecimal digits |
//! | `NUMBER-SIZE-CHECKSUM.chunk` in the chunks' directory | records of a table with files; the parts have 16, 8 and 16 hexadecimal digits, and the last is the XXH3-64 of the file; removed on startup unless a snapshot refers to it |
//! | `journal-ID` in the log's directory | empty; the journal with this salt, in 16 hexadecimal digits, can have records that the segments lack |
//! | `lock` | empty; its file lock is the lock of the directory |
//! | `*.tmp` | an unfinished file; removed on startup |
//!
//! # Segment, version 1
//!
//! | offset | bytes | field |
//! |---|---|---|
//! | 0 | 8 | magic `SYNODWAL` |
//! | 8 | 4 | checksum of bytes 12 to 63 |
//! | 12 | 4 | version: 1 |
//! | 16 | 8 | member |
//! | 24 | 8 | salt: a random number, the same in all segments of a log |
//! | 32 | 8 | sequence: 1, 2, 3…; see below |
//! | 40 | 8 | epoch in which the segment was started |
//! | 48 | 8 | lsn of the first record |
//! | 56 | 4 | length of the file |
//! | 60 | 4 | reserved |
//! | 64 | | records, each padded with zeros to a multiple of 8 bytes |
//!
//! A file whose sequence differs from the one in its name is a spare that was another segment before. The bytes after
//! the last record, and those of a spare, are arbitrary.
//!
//! # Record
//!
//! Both checksums are seeded with the CRC-32C of the salt's 8 bytes instead of zero.
//!
//! | offset | bytes | field |
//! |---|---|---|
//! | 0 | 4 | checksum of bytes 4 to 55 |
//! | 4 | 4 | checksum of the payload |
//! | 8 | 4 | length of the payload |
//! | 12 | 4 | lsn minus the last lsn that was durable when the record was appended; at least 1 |
//! | 16 | 8 | epoch |
//! | 24 | 8 | lsn |
//! | 32 | 8 | term |
//! | 40 | 8 | index |
//! | 48 | 1 | kind |
//! | 49 | 1 | variant |
//! | 50 | 6 | reserved |
//! | 56 | | payload |
//!
//! | kind | | term and index | variant | payload |
//! |---|---|---|---|---|
//! | 1 | entry | the entry's | 0 normal, 1 membership | the entry's |
//! | 2 | hard state | term, commit | 0 | vote (8) |
//! | 3 | snapshot mark | the mark's | 1 if entries after the mark are kept, 0 if not | none |
//! | 4 | opened: the first record of an epoch | 0 | 0 | none |
//! | 5 | seal | 0 | 0 | none |
//!
//! # Journal, version 1
//!
//! The directory `journal` of a node is a log of member 0. The term of each entry is the version. Its payload is a part of the
//! log of a replica:
//!
//! | offset | bytes | field |
//! |---|---|---|
//! | 0 | 8 | salt of that log |
//! | 8 | 8 | sequence of the segment |
//! | 16 | 8 | offset in the segment |
//! | 24 | | whole records |
//!
//! No log needs the entries up to the commit index of a hard state. Release `6506583c` leaves that index at 0, and ignores it.
//!
//! # Snapshot, version 4
//!
//! The file starts with the magic `SYNODSNP` (8), the version (4) and a reserved field (4). Then come blocks: one
//! header, any number of records blocks, and one footer.
//!
//! | offset | bytes | field of a block |
//! |---|---|---|
//! | 0 | 4 | checksum of the rest of the block, seeded with the checksum of the previous block |
//! | 4 | 4 | length of the payload |
//! | 8 | 1 | kind: 1 header, 2 records, 3 footer |
//! | 9 | 3 | reserved |
//! | 12 | | payload |
//!
//! The checksum of the first block is seeded with that of the file's first 16 bytes.
//!
//! | block | payload |
//! |---|---|
//! | header | index (8), term (8), bytes that the caller defines |
//! | records | for each record: number (1), length of the key (4), length of the value (4), key, value |
//! | footer | number of pairs (8), number of section records (8), [hash of the state](crate::state::StateHash) (16) |
//!
//! The number of a record is that of its [table](crate::state::Table), or, from 128 on, that of a section that the
//! caller defines. Tables are in the order of their numbers and keys in byte order, except that `Archive` is last and unordered.
//! Records of sections can be anywhere between them.
//!
//! Version 1, of release `cd5f0c6`, has the same layout. Its hash of the state is the wrapping sum of the XXH3-128 of each
//! table (1), length of the key (8), key and value. No release wrote the versions 2 and 3.
//!
//! # Snapshot, version 5
//!
//! Every new snapshot has this version. Without files, it is as
//! version 4 with an empty list after the header. With files, it has these differences:
//! - After the header comes a block of kind 4. It lists the files in ascending order: number (8), size (8), checksum (8).
//! - The [tables with files](crate::state::Table::is_in_files) have the records below instead of their pairs: first all
//!   segments in the order of their positions, then all pages in the order of their keys. The footer counts them as pairs.
//!
//! | number | key | value |
//! |---|---|---|
//! | 64 + table | position of a segment (8) | 0 and its records; or 1, the size of its records (8), and the file that starts with them (24) |
//! | 96 + table | last key of a page of the index | at most 32 entries |
//!
//! | part | layout |
//! |---|---|
//! | record of a segment | length of the key (4), length of the value (4), key, value |
//! | entry of a page | three varints: bytes shared with the previous key, other bytes, length of the place; these other bytes; the place |
//! | place | 0 and the value; or 1 or 2, position of the record (varint), length of the value (varint), hash of the pair (8 or 16) |
//!
//! The key before the first entry is that of the page. A varint has 7 bits in each byte, the lowest first.
//!
//! # Identity, version 1
//!
//! | offset | bytes | field |
//! |---|---|---|
//! | 0 | 8 | magic `SYNOD-ID` |
//! | 8 | 4 | checksum of everything after it |
//! | 12 | 4 | version: 1 |
//! | 16 | 4 | partition |
//! | 20 | 8 | member |
//! | 28 | 1 | stage: 1 waiting, 2 holds data, 3 recovering |
//! | 29 | 3 | reserved |
//! | 32 | 4 | length of the group's name |
//! | 36 | | the group's name, UTF-8 |
//! | | 4 | length of the node's name |
//! | | | the node's name, UTF-8 |
//!
//! Release `cd5f0c6` ends the file after the group's name.
//!
//! What must not go here: code. The module that owns a format encodes and decodes it.

#[cfg(test)]
mod tests;

pub(crate) const SEGMENT_MAGIC: [u8; 8] = *b"SYNODWAL";
pub(crate) const SEGMENT_VERSION: u32 = 1;

pub(crate) const SNAPSHOT_MAGIC: [u8; 8] = *b"SYNODSNP";
pub(crate) const SNAPSHOT_WITHOUT_FILES_VERSION: u32 = 4;
pub(crate) const SNAPSHOT_VERSION: u32 = 5;
pub(crate) const FIRST_SNAPSHOT_VERSION: u32 = 1;

pub(crate) const IDENTITY_MAGIC: [u8; 8] = *b"SYNOD-ID";
pub(crate) const IDENTITY_VERSION: u32 = 1;
