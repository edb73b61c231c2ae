//! The limit on the fields of a request, and random requests.

use std::cell::Cell;

use prost::Message;
use synod_proto::samples::Samples;
use synod_proto::session::v1::ClientFrame;
use synod_proto::{REQUEST_PARTS_MAX, decode_request};
use synod_types::{ErrorCode, PrimitiveKind};

const EMPTY_REQUEST: [u8; 2] = [0x12, 0];

thread_local!(static DECODED: Cell<usize> = const { Cell::new(0) });

/// A frame that reports how many requests it had, also after an error.
#[derive(Message)]
struct Counted {
    #[prost(message, repeated, tag = "2")]
    requests: Vec<()>,
}

impl Drop for Counted {
    fn drop(&mut self) {
        DECODED.set(self.requests.len());
    }
}

#[test]
fn decoding_stops_at_the_limit() {
    let error = decode_request::<Counted>(EMPTY_REQUEST.repeat(REQUEST_PARTS_MAX).into()).unwrap_err();
    assert_eq!((error.code(), DECODED.get()), (ErrorCode::Invalid, REQUEST_PARTS_MAX / 2));
}

#[test]
fn limit_can_be_reached_in_the_middle_of_a_number() {
    // A number has at most 10 bytes.
    for bytes in [5, 10, 11, 12] {
        let input = [EMPTY_REQUEST.repeat(REQUEST_PARTS_MAX / 2), vec![0x80; bytes]].concat();
        assert!(!matches!(decode_request::<Counted>(input.into()), Ok(Ok(_))));
        assert_eq!(DECODED.get(), REQUEST_PARTS_MAX / 2);
    }
}

#[test]
fn content_of_a_value_does_not_count() {
    let frame = ClientFrame { grant: EMPTY_REQUEST.repeat(REQUEST_PARTS_MAX).into(), ..Default::default() };
    assert!(decode_request::<ClientFrame>(frame.encode_to_vec().into()).unwrap().unwrap() == frame);
}

#[test]
fn samples_cover_every_operation() {
    let samples = Samples::default();
    let mut state = 1u64;
    let mut random = |bound: u64| {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (state >> 33).checked_rem(bound).unwrap_or(0)
    };
    for kind in PrimitiveKind::ALL {
        for _ in 0..200 {
            assert_eq!(samples.command(kind, 9, &mut random).and_then(|command| command.kind()), Some(kind));
            assert_eq!(samples.query(kind, 9, &mut random).and_then(|query| query.kind()), Some(kind));
        }
    }
}
