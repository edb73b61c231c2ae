//! Overwrites the header `:authority` in the requests of a client.
//!
//! Some clients send a value that is not a host and a port, such as a URL. Servers in Go accept it, but the HTTP/2
//! library resets the call. No service uses this header.
//!
//! The new value has the same size on the wire, so frames do not change. Decoded, it is not longer than any valid old value. So the
//! header table of the server keeps every entry that the client can refer to. Header blocks are those of RFC 7541.

/// The index of the name in the static table.
const INDEX: usize = 1;

/// The name as a plain string, and in Huffman code.
const NAME: &[u8] = b":authority";
const CODED_NAME: &[u8] = b"\xb8\x3b\x53\x39\xec\x32\x7d\x7f";

/// Flags of a frame HEADERS.
const PADDED: u8 = 0x08;
const PRIORITY: u8 = 0x20;

/// What an integer in a header block stands for.
#[derive(Clone, Copy)]
enum Integer {
    /// The index of a whole field, or a size of the table.
    Alone,
    /// The index of the name of a field. If it is 0, the name follows.
    NameIndex,
    Length(Text),
}

/// A name or a value.
#[derive(Clone, Copy)]
struct Text {
    is_name: bool,
    is_coded: bool,
    /// Whether this is the value of `:authority`, or its name so far.
    is_authority: bool,
}

/// What the next byte of a header block belongs to.
#[derive(Clone, Copy, Default)]
enum Position {
    #[default]
    Field,
    /// The first byte of a length.
    TextStart {
        is_name: bool,
        is_authority: bool,
    },
    /// A further byte of an integer.
    Integer {
        meaning: Integer,
        value: usize,
        shift: u32,
    },
    Text {
        text: Text,
        passed: usize,
        length: usize,
    },
}

/// Follows the header blocks of a connection.
#[derive(Default)]
pub(super) struct Authority {
    position: Position,
    /// Whether the next byte of the frame is the size of its padding.
    is_at_padding_size: bool,
    /// The bytes of the frame before its part of the block.
    skipped: usize,
    /// The bytes of the frame that have not passed, without its padding.
    left: usize,
}

impl Authority {
    /// Starts a frame HEADERS.
    pub(super) fn begin_block(&mut self, flags: u8, bytes: usize) {
        let (is_at_padding_size, skipped) = (flags & PADDED != 0, if flags & PRIORITY == 0 { 0 } else { 5 });
        *self = Self { position: Position::Field, is_at_padding_size, skipped, left: bytes };
    }

    /// Starts a frame CONTINUATION.
    pub(super) const fn continue_block(&mut self, bytes: usize) {
        self.left = bytes;
    }

    /// Takes the next part of the payload of any frame.
    pub(super) fn overwrite(&mut self, payload: &mut [u8]) {
        let mut next = 0;
        while self.left > 0
            && let Some(byte) = payload.get_mut(next)
        {
            let mut taken = 1;
            if std::mem::take(&mut self.is_at_padding_size) {
                self.left = self.left.saturating_sub(usize::from(*byte));
            } else if self.skipped > 0 {
                self.skipped -= 1;
            } else if let Position::Text { text, passed, length } = self.position
                && !text.is_authority
            {
                taken = (length - passed).min(self.left).min(payload.len() - next);
                self.position = Position::in_text(text, passed + taken, length);
            } else {
                self.position = self.position.after(byte);
            }
            self.left = self.left.saturating_sub(taken);
            next += taken;
        }
    }
}

impl Position {
    fn after(self, byte: &mut u8) -> Self {
        match self {
            Self::Field => match *byte {
                0x80.. => Self::in_integer(Integer::Alone, *byte, 0x7f),
                0x40.. => Self::in_integer(Integer::NameIndex, *byte, 0x3f),
                0x20.. => Self::in_integer(Integer::Alone, *byte, 0x1f),
                _ => Self::in_integer(Integer::NameIndex, *byte, 0x0f),
            },
            Self::TextStart { is_name, is_authority } => {
                let text = Text { is_name, is_coded: *byte >= 0x80, is_authority };
                Self::in_integer(Integer::Length(text), *byte, 0x7f)
            }
            Self::Integer { meaning, value, shift } => {
                let value = value.saturating_add(usize::from(*byte & 0x7f).unbounded_shl(shift));
                match *byte {
                    0x80.. => Self::Integer { meaning, value, shift: shift.saturating_add(7) },
                    _ => Self::after_integer(meaning, value),
                }
            }
            Self::Text { mut text, passed, length } => {
                if text.is_name {
                    let name = if text.is_coded { CODED_NAME } else { NAME };
                    text.is_authority &= name.len() == length && name.get(passed) == Some(&*byte);
                } else if text.is_authority {
                    *byte = if text.is_coded { coded_filler(passed, length) } else { b'a' };
                }
                Self::in_text(text, passed + 1, length)
            }
        }
    }

    /// After the first byte of an integer, which has the bits in `mask`.
    fn in_integer(meaning: Integer, byte: u8, mask: u8) -> Self {
        let value = usize::from(byte & mask);
        if byte & mask == mask {
            Self::Integer { meaning, value, shift: 0 }
        } else {
            Self::after_integer(meaning, value)
        }
    }

    const fn after_integer(meaning: Integer, value: usize) -> Self {
        match meaning {
            Integer::Alone => Self::Field,
            Integer::NameIndex => Self::TextStart { is_name: value == 0, is_authority: value <= INDEX },
            Integer::Length(text) => Self::in_text(text, 0, value),
        }
    }

    const fn in_text(text: Text, passed: usize, length: usize) -> Self {
        if passed < length {
            Self::Text { text, passed, length }
        } else if text.is_name {
            Self::TextStart { is_name: false, is_authority: text.is_authority && length > 0 }
        } else {
            Self::Field
        }
    }
}

/// One of `length` bytes of the Huffman code of `~~~`, followed by `Z` if a whole byte is left. No character of a valid value has
/// a longer code than `~`.
fn coded_filler(position: usize, length: usize) -> u8 {
    // The codes are 1111111111101 and 11111101, and the padding is all ones.
    let (bits, first) = (length.saturating_mul(8), position.saturating_mul(8));
    let tildes_end = bits - bits % 13;
    let is_zero =
        |bit: usize| if bit < tildes_end { bit % 13 == 11 } else { bits % 13 >= 8 && bit - tildes_end == 6 };
    (first..first.saturating_add(8)).fold(0, |byte, bit| (byte << 1) | u8::from(!is_zero(bit)))
}
