//! Methods that releases offered on three messages. Programs call them without importing [`Message`], so they stay.

use bytes::Buf;
use prost::{DecodeError, Message};

use crate::primitive::v1::{Command, Event, Query};

macro_rules! forward {
    ($($Envelope:ident),+) => {$(
        impl $Envelope {
            /// As [`Message::encode_to_vec`].
            pub fn encode_to_vec(&self) -> Vec<u8> {
                Message::encode_to_vec(self)
            }

            /// As [`Message::decode`].
            ///
            /// # Errors
            /// If the bytes are not a valid message.
            pub fn decode(encoded: impl Buf) -> Result<Self, DecodeError> {
                Message::decode(encoded)
            }
        }
    )+};
}

forward!(Command, Query, Event);
