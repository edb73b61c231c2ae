//! Encoding and decoding of the messages that contain the operations of all primitive types.
//!
//! The methods of [`Message`] are generic, so each crate would compile its own copy for hundreds of messages. These methods have
//! the same names, take precedence, and are compiled once.

use bytes::{Buf, Bytes};
use prost::{DecodeError, Message};

use crate::primitive::v1::{Command, Event, Query};

macro_rules! compiled_once {
    ($($Envelope:ident),+) => {$(
        impl $Envelope {
            /// As [`Message::encode_to_vec`].
            #[inline(never)]
            pub fn encode_to_vec(&self) -> Vec<u8> {
                Message::encode_to_vec(self)
            }

            /// As [`Message::decode`].
            ///
            /// # Errors
            /// If the bytes are not a valid message.
            pub fn decode(mut encoded: impl Buf) -> Result<Self, DecodeError> {
                Self::decode_bytes(encoded.copy_to_bytes(encoded.remaining()))
            }

            #[inline(never)]
            fn decode_bytes(encoded: Bytes) -> Result<Self, DecodeError> {
                Message::decode(encoded)
            }
        }
    )+};
}

compiled_once!(Command, Query, Event);
