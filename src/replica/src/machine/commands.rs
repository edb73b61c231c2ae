//! Decodes the commands of an entry. Neighbors often have the same `first_use`: it is decoded once, and handed on.

use bytes::{Buf as _, Bytes};
use prost::encoding::{DecodeContext, decode_key, message};
use prost::{DecodeError, Message as _};
use synod_proto::primitive::v1::Command;

/// The number of the field `first_use`.
const FIRST_USE: u32 = 4;

/// Decodes a single command. It is large, so it is decoded where it stays.
pub(crate) fn decode(encoded: &Bytes) -> Result<Box<Command>, DecodeError> {
    let (mut command, mut rest) = (Box::<Command>::default(), encoded.clone());
    Command::merge(&mut command, &mut rest)?;
    Ok(command)
}

/// A command that lacks its `first_use` if the previous command has the same.
pub(crate) struct Partial {
    pub(super) command: Box<Command>,
    /// The size of the field that it lacks, or 0.
    pub(super) skipped_bytes: usize,
}

impl Partial {
    /// Takes the place of the previous command, and returns the whole command. Call it for each command, in their order.
    pub(super) fn complete(mut self, previous: &mut Option<Box<Command>>) -> &mut Command {
        if self.skipped_bytes > 0
            && let Some(previous) = previous.as_mut()
        {
            self.command.first_use = previous.first_use.take();
        }
        previous.insert(self.command).as_mut()
    }
}

/// Decodes consecutive commands.
#[derive(Default)]
pub(super) struct Decoder<'a> {
    /// The field `first_use` of the previous command, if it occurs once and has the length of its own encoding.
    first_use: Option<&'a [u8]>,
}

impl<'a> Decoder<'a> {
    pub(super) fn decode(&mut self, encoded: &'a Bytes) -> Result<Partial, DecodeError> {
        let (mut command, mut skipped_bytes) = (Box::<Command>::default(), 0);
        let (previous, mut first_uses) = (self.first_use.take(), 0_usize);
        // With the same type of buffer as in `Message::decode`, the program has the generated code only once.
        let mut rest = &mut encoded.clone();
        while !rest.is_empty() {
            let start = encoded.len() - rest.len();
            if let Some(field) = previous.filter(|it| rest.first() == it.first() && rest.starts_with(it)) {
                rest.advance(field.len());
                (self.first_use, skipped_bytes) = (previous, field.len());
                first_uses += 1;
                continue;
            }
            let (number, wire_type) = decode_key(&mut rest)?;
            Command::merge_field(&mut command, number, wire_type, &mut rest, DecodeContext::default())?;
            if number == FIRST_USE {
                self.first_use = encoded.get(start..encoded.len() - rest.len());
                first_uses += 1;
            }
        }
        // Several occurrences are merged.
        if first_uses > 1 {
            self.first_use = None;
            return Ok(Partial { command: decode(encoded)?, skipped_bytes: 0 });
        }
        if let Some(create) = &command.first_use {
            self.first_use = self.first_use.filter(|it| it.len() == message::encoded_len(FIRST_USE, create));
        }
        Ok(Partial { command, skipped_bytes })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// A version, an operation, a field that is cut off, and `first_use`: empty, with two names, a type, and an unknown field.
    const FIELDS: [&[u8]; 8] = [
        b"\x38\x22",
        b"\x1a\x00",
        b"\x22\x03\x1a",
        b"\x22\x00",
        b"\x22\x03\x1a\x01x",
        b"\x22\x03\x1a\x01y",
        b"\x22\x02\x10\x03",
        b"\x22\x02\x78\x01",
    ];

    #[test]
    fn repeated_first_use_is_decoded_once() {
        let encoded = Bytes::from([FIELDS[1], FIELDS[4]].concat());
        let mut decoder = Decoder::default();
        for expected in [0, 5, 5] {
            assert_eq!(decoder.decode(&encoded).unwrap().skipped_bytes, expected);
        }
    }

    proptest! {
        #[test]
        fn consecutive_commands_decode_like_single_ones(
            commands in prop::collection::vec(prop::collection::vec(0..FIELDS.len(), 0..4), 0..64),
        ) {
            let commands: Vec<Bytes> =
                commands.iter().map(|it| it.iter().flat_map(|at| FIELDS[*at]).copied().collect()).collect();
            let (mut decoder, mut previous) = (Decoder::default(), None);
            for encoded in &commands {
                let found = decoder.decode(encoded).ok().map(|it| {
                    (it.command.encoded_len() + it.skipped_bytes, it.complete(&mut previous).clone())
                });
                // An invalid command ends its entry.
                if found.is_none() {
                    decoder = Decoder::default();
                }
                prop_assert_eq!(found, decode(encoded).ok().map(|it| (it.encoded_len(), *it)));
            }
        }
    }
}
