//! The connections of gateways, with fewer system calls for each request.
//!
//! Clients of other protocols spread unary calls over many connections, so most packets contain one call. Two measures save about
//! a third of their system calls, on both sides:
//! - Several HTTP/2 frames with data share a write. The HTTP/2 library would write and flush each one alone.
//! - The [pings](pings) that the Go client sends after each response are answered late, so it sends fewer.
//!
//! Calls with an invalid [authority] are accepted.

mod authority;
mod pings;
#[cfg(test)]
mod tests;

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Buf as _, BytesMut};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use self::pings::Pings;

/// Maximum size of the collected writes: four frames of the default size, and their headers.
const COLLECTED_BYTES_MAX: usize = 66 << 10;

/// A connection for an HTTP server.
///
/// The first flush after a frame with data only wakes the task, and the next one sends the frame. HTTP servers flush whenever
/// they are polled, so a frame waits for one turn of the task at most. A shutdown sends everything.
pub(crate) struct GatewayStream<S> {
    stream: S,
    pings: Pings,
    /// Bytes that were accepted and not sent. Uses no memory while it is empty.
    collected: BytesMut,
    /// Whether the last write was a frame with data, and no flush has followed it.
    expects_more: bool,
}

impl<S: AsyncWrite + Unpin> GatewayStream<S> {
    pub(crate) fn new(stream: S) -> Self {
        Self { stream, pings: Pings::default(), collected: BytesMut::new(), expects_more: false }
    }

    fn poll_send_collected(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.collected.is_empty() {
            match ready!(Pin::new(&mut self.stream).poll_write(context, &self.collected))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                written if written < self.collected.len() => self.collected.advance(written),
                _ => self.collected = BytesMut::new(),
            }
        }
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for GatewayStream<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let Self { stream, pings, .. } = self.get_mut();
        pings.poll_read(Pin::new(stream), context, buffer)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for GatewayStream<S> {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(context, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        // The library passes the header of a frame and its data as separate parts.
        let has_data = parts.len() > 1;
        let bytes = parts.iter().map(|part| part.len()).sum::<usize>();
        if self.collected.len() + bytes > COLLECTED_BYTES_MAX {
            ready!(self.poll_send_collected(context))?;
        }
        self.pings.written(bytes, context);
        self.expects_more = has_data && bytes <= COLLECTED_BYTES_MAX;
        if self.collected.is_empty() && !self.expects_more {
            return Pin::new(&mut self.stream).poll_write_vectored(context, parts);
        }
        if self.collected.is_empty() {
            // Usually enough for all that follows, so nothing is copied twice.
            self.collected.reserve(COLLECTED_BYTES_MAX.min(4 * bytes));
        }
        parts.iter().for_each(|part| self.collected.extend_from_slice(part));
        Poll::Ready(Ok(bytes))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        if std::mem::take(&mut self.expects_more) {
            context.waker().wake_by_ref();
            return Poll::Ready(Ok(()));
        }
        ready!(self.poll_send_collected(context))?;
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_send_collected(context))?;
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
