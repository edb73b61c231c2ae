//! The envelope of every object: authenticated frames, which can be written and read as a stream.
//!
//! ```text
//!   preamble   "SYNODBAK" version(1) key ID(8) salt(32) length(2) name
//!   frame      last(1 bit) length(31 bits) ciphertext, with its tag
//! ```
//!
//! Numbers are big-endian. The cipher is AES-256-GCM. Its key is derived from the preamble with HKDF-SHA256, the nonce is the number
//! of the frame, and the associated data is the first word of the frame. So no frame can be changed, moved or dropped unnoticed.
//!
//! In version 2, the plaintext of a frame is its length(4, little-endian) and an LZ4 block.

use aws_lc_rs::aead::{Aad, LessSafeKey, Nonce};
use aws_lc_rs::rand::{SecureRandom as _, SystemRandom};
use bytes::{Buf as _, Bytes, BytesMut};
use synod_types::{Error, ErrorCode, Result};

use super::keys::{Key, KeyId, Keys, PUBLIC};

const MAGIC: &[u8] = b"SYNODBAK";

const SALT_BYTES: usize = 32;
const TAG_BYTES: usize = 16;
const LAST: u32 = 1 << 31;

/// The size at which a frame ends. A frame contains only whole records.
pub(crate) const FRAME_BYTES: usize = 1 << 20;

/// More than [`FRAME_BYTES`] and the largest record.
const FRAME_BYTES_MAX: usize = 128 << 20;

/// The format of an object. The numbers are persisted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Version {
    Plain = 1,
    Compressed = 2,
}

/// The bytes of an object, in parts of any size.
pub(crate) type Blocks = Box<dyn Iterator<Item = Result<Bytes>> + Send>;

pub(crate) fn damaged(name: &str, what: &str) -> Error {
    Error::new(ErrorCode::Corrupt, format!("the backup object \"{name}\" is {what}"))
}

fn nonce(number: u64) -> Nonce {
    let [_, _, _, _, nonce @ ..] = u128::from(number).to_be_bytes();
    Nonce::assume_unique_for_key(nonce)
}

/// The bytes of an object with these frames. There must be at least one.
pub(crate) fn seal<F: Iterator<Item = Result<Vec<u8>>>>(
    key: &Key,
    name: &str,
    version: Version,
    frames: F,
) -> Result<impl Iterator<Item = Result<Bytes>> + use<F>> {
    let failed = || Error::new(ErrorCode::Internal, "cannot encrypt a backup object");
    let mut salt = [0; SALT_BYTES];
    SystemRandom::new().fill(&mut salt).map_err(|_| failed())?;
    let length = u16::try_from(name.len()).map_err(|_| failed())?.to_be_bytes();
    let preamble = [MAGIC, &[version as u8], &key.id, &salt, &length, name.as_bytes()].concat();
    let (key, mut frames, mut number) = (key.for_object(&preamble)?, frames.peekable(), 0);
    let sealed = std::iter::from_fn(move || {
        let frame = frames.next()?;
        let last = if frames.peek().is_none() { LAST } else { 0 };
        number += 1;
        Some(frame.and_then(|mut frame| {
            if version == Version::Compressed && frame.len() <= FRAME_BYTES_MAX {
                frame = lz4_flex::block::compress_prepend_size(&frame);
            }
            let bytes = Some(frame.len() + TAG_BYTES).filter(|bytes| *bytes <= FRAME_BYTES_MAX);
            let word =
                (bytes.and_then(|bytes| u32::try_from(bytes).ok()).ok_or_else(failed)? | last).to_be_bytes();
            let tag = key.seal_in_place_separate_tag(nonce(number), Aad::from(word), &mut frame);
            Ok([&word[..], &frame, tag.map_err(|_| failed())?.as_ref()].concat().into())
        }))
    });
    Ok(std::iter::once(Ok(preamble.into())).chain(sealed))
}

/// The rest of the bytes of an object.
struct Input {
    name: String,
    blocks: Blocks,
    block: Bytes,
    read_bytes: u64,
}

impl Input {
    /// Whether bytes are left.
    fn fill(&mut self) -> Result<bool> {
        while self.block.is_empty() {
            let Some(block) = self.blocks.next() else { return Ok(false) };
            self.block = block?;
        }
        Ok(true)
    }

    fn take(&mut self, bytes: usize) -> Result<BytesMut> {
        let mut taken = BytesMut::with_capacity(bytes);
        while taken.len() < bytes {
            if !self.fill()? {
                return Err(damaged(&self.name, "truncated"));
            }
            taken.extend_from_slice(&self.block.split_to(self.block.len().min(bytes - taken.len())));
        }
        self.read_bytes += bytes as u64;
        Ok(taken)
    }
}

/// Reads the frames of an object.
pub(crate) struct Frames {
    input: Input,
    key: LessSafeKey,
    pub(crate) key_id: KeyId,
    pub(crate) is_compressed: bool,
    number: u64,
    has_ended: bool,
}

impl Frames {
    pub(crate) fn open(keys: &Keys, name: &str, blocks: Blocks) -> Result<Self> {
        let mut input = Input { name: name.to_owned(), blocks, block: Bytes::new(), read_bytes: 0 };
        let preamble = input.take(MAGIC.len() + 1 + PUBLIC.len() + SALT_BYTES + 2)?;
        let mut fields =
            preamble.strip_prefix(MAGIC).ok_or_else(|| damaged(name, "damaged, or not from Synod"))?;
        let version = fields.get_u8();
        let is_compressed = version == Version::Compressed as u8;
        if version != Version::Plain as u8 && !is_compressed {
            let message =
                format!("the backup object \"{name}\" has format {version}: use a newer version of Synod");
            return Err(Error::new(ErrorCode::NotSupported, message));
        }
        let key_id = fields.get_u64().to_be_bytes();
        fields.advance(SALT_BYTES);
        let found = input.take(fields.get_u16().into())?;
        if found != name.as_bytes() {
            let found = found.get(..255).unwrap_or(&found).escape_ascii();
            return Err(damaged(name, &format!("swapped or renamed: it was written as \"{found}\"")));
        }
        let key = keys.find(key_id, name)?.for_object(&[preamble, found].concat())?;
        Ok(Self { input, key, key_id, is_compressed, number: 0, has_ended: false })
    }

    /// The next frame, or `None` after the last one.
    pub(crate) fn next(&mut self) -> Result<Option<Bytes>> {
        if self.has_ended {
            return if self.input.fill()? { Err(self.damaged("bytes follow its end")) } else { Ok(None) };
        }
        let word = self.input.take(4)?.get_u32();
        let bytes = (word & !LAST) as usize;
        if !(TAG_BYTES..=FRAME_BYTES_MAX).contains(&bytes) {
            return Err(self.damaged("a frame has an invalid length"));
        }
        let mut frame = self.input.take(bytes)?;
        self.number += 1;
        let opened = self.key.open_in_place(nonce(self.number), Aad::from(word.to_be_bytes()), &mut frame);
        opened.map_err(|_| self.damaged("a frame has a wrong checksum"))?;
        frame.truncate(bytes - TAG_BYTES);
        self.has_ended = word & LAST != 0;
        if !self.is_compressed {
            return Ok(Some(frame.freeze()));
        }
        let sized = lz4_flex::block::uncompressed_size(&frame).ok().filter(|it| it.0 <= FRAME_BYTES_MAX);
        let plain = sized.and_then(|(bytes, block)| lz4_flex::block::decompress(block, bytes).ok());
        plain.map(|plain| Some(plain.into())).ok_or_else(|| self.damaged("a frame cannot be decompressed"))
    }

    /// The next frame, which is a message.
    pub(crate) fn message<M: prost::Message + Default>(&mut self) -> Result<Option<M>> {
        let frame = self.next()?;
        frame.map(|frame| M::decode(frame).map_err(|_| self.damaged("a message is invalid"))).transpose()
    }

    /// How much of the object was read.
    pub(crate) const fn read_bytes(&self) -> u64 {
        self.input.read_bytes
    }

    pub(crate) fn damaged(&self, why: &str) -> Error {
        damaged(&self.input.name, &format!("damaged: {why}"))
    }
}
