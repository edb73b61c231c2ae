//! Delays the pings with which gRPC for Go estimates the bandwidth-delay product.
//!
//! That client sends such a ping after every response, unless one is unanswered. With a delay, it sends 10 per second. The
//! delay ends early during a large transfer, because the client would otherwise overestimate its receive window. Pings that test
//! the connection are not delayed.
//!
//! Frames are those of RFC 9113, section 4.1.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, ReadBuf};
use tokio::time::{Sleep, sleep};

use super::authority::Authority;

pub(super) const DELAY: Duration = Duration::from_millis(100);

/// The delay ends when the server has written this much. The client enlarges its window if it receives 43 KiB before the answer.
pub(super) const WRITTEN_BYTES_MAX: usize = 16 << 10;

/// The whole frame of such a ping.
pub(super) const PING: [u8; 17] = [0, 0, 8, 6, 0, 0, 0, 0, 0, 2, 4, 16, 16, 9, 14, 7, 7];

/// The first bytes of a client of HTTP/2.
pub(super) const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

const HEADER_BYTES: usize = 9;

/// The types of frames with a part of a header block. No other frame is allowed until one has the flag [`END_HEADERS`].
const HEADERS: u8 = 1;
const CONTINUATION: u8 = 9;
const END_HEADERS: u8 = 4;

/// What the next byte from the client belongs to.
enum Position {
    /// With the number of bytes so far.
    Preface(usize),
    /// With the bytes so far, and their number.
    Header([u8; HEADER_BYTES], usize),
    /// With the number of remaining bytes.
    Payload(usize),
    OtherProtocol,
}

const NEXT_FRAME: Position = Position::Header([0; HEADER_BYTES], 0);

/// Takes a ping out of the bytes from a client, and inserts it later. Passes the other frames through [`Authority`].
pub(super) struct Pings {
    position: Position,
    is_in_header_block: bool,
    authority: Authority,
    /// Completes when the ping that was taken out is due.
    delayed: Option<Pin<Box<Sleep>>>,
    /// What the server has written during the delay.
    written_bytes: usize,
}

impl Default for Pings {
    fn default() -> Self {
        Self {
            position: Position::Preface(0),
            is_in_header_block: false,
            authority: Authority::default(),
            delayed: None,
            written_bytes: 0,
        }
    }
}

impl Pings {
    /// As [`AsyncRead::poll_read`].
    pub(super) fn poll_read(
        &mut self,
        mut stream: Pin<&mut impl AsyncRead>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        loop {
            let can_insert = self.is_between_frames() && buffer.remaining() >= PING.len();
            let is_due = |delay: &mut Pin<Box<Sleep>>| {
                self.written_bytes >= WRITTEN_BYTES_MAX || delay.as_mut().poll(context).is_ready()
            };
            if can_insert && self.delayed.take_if(is_due).is_some() {
                buffer.put_slice(&PING);
                return Poll::Ready(Ok(()));
            }
            ready!(stream.as_mut().poll_read(context, buffer))?;
            let read = buffer.filled_mut().get_mut(before..).unwrap_or_default();
            let (is_end, kept) = (read.is_empty(), self.take_ping(read));
            buffer.set_filled(before + kept);
            // To return no bytes would mean that the stream has ended.
            if is_end || kept > 0 {
                return Poll::Ready(Ok(()));
            }
        }
    }

    /// Counts a write of the server. The same task must read and write.
    pub(super) fn written(&mut self, bytes: usize, context: &Context<'_>) {
        if self.delayed.is_some() && self.written_bytes < WRITTEN_BYTES_MAX {
            self.written_bytes += bytes;
            if self.written_bytes >= WRITTEN_BYTES_MAX {
                context.waker().wake_by_ref();
            }
        }
    }

    const fn is_between_frames(&self) -> bool {
        matches!(self.position, Position::Header(_, 0)) && !self.is_in_header_block
    }

    /// Follows the frames, and removes a complete ping unless one is delayed. Returns the number of remaining bytes.
    fn take_ping(&mut self, read: &mut [u8]) -> usize {
        let (mut next, mut end) = (0, read.len());
        while let Some(rest @ [first, ..]) = read.get(next..end) {
            if self.is_between_frames() && self.delayed.is_none() && rest.starts_with(&PING) {
                (self.delayed, self.written_bytes) = (Some(Box::pin(sleep(DELAY))), 0);
                read.copy_within(next + PING.len()..end, next);
                end -= PING.len();
            } else if let (Position::Header(_, 0), Some(&header)) =
                (&self.position, rest.first_chunk::<HEADER_BYTES>())
            {
                self.position = self.begin_frame(header);
                next += HEADER_BYTES;
            } else {
                let is_payload = matches!(self.position, Position::Payload(_));
                let passed = self.advance(*first, rest.len());
                if is_payload {
                    self.authority.overwrite(read.get_mut(next..next + passed).unwrap_or_default());
                }
                next += passed;
            }
        }
        end
    }

    /// Returns the position after the header of a frame.
    fn begin_frame(&mut self, [high, middle, low, kind, flags, ..]: [u8; HEADER_BYTES]) -> Position {
        self.is_in_header_block = matches!(kind, HEADERS | CONTINUATION) && flags & END_HEADERS == 0;
        let bytes = u32::from_be_bytes([0, high, middle, low]) as usize;
        match kind {
            HEADERS => self.authority.begin_block(flags, bytes),
            CONTINUATION => self.authority.continue_block(bytes),
            _ => {}
        }
        if bytes == 0 { NEXT_FRAME } else { Position::Payload(bytes) }
    }

    /// Passes some of the `available` bytes that start with `first`, and returns their number.
    fn advance(&mut self, first: u8, available: usize) -> usize {
        let (position, passed) = match self.position {
            Position::Preface(seen) if PREFACE.get(seen) != Some(&first) => (Position::OtherProtocol, 1),
            Position::Preface(seen) if seen + 1 < PREFACE.len() => (Position::Preface(seen + 1), 1),
            Position::Preface(_) => (NEXT_FRAME, 1),
            Position::Header(mut header, seen) if seen + 1 < HEADER_BYTES => {
                header.iter_mut().skip(seen).take(1).for_each(|byte| *byte = first);
                (Position::Header(header, seen + 1), 1)
            }
            Position::Header(header, _) => (self.begin_frame(header), 1),
            Position::Payload(bytes) if bytes > available => {
                (Position::Payload(bytes - available), available)
            }
            Position::Payload(bytes) => (NEXT_FRAME, bytes),
            Position::OtherProtocol => (Position::OtherProtocol, available),
        };
        self.position = position;
        passed
    }
}
