//! Sends the frames of all streams of an HTTP/2 connection with one system call.
//!
//! The HTTP/2 library flushes after each frame of more than 255 bytes. With a stream for each partition, nearly every request and
//! reply would be a packet. So a flush that follows a write only wakes the task, which lets the other ready tasks add their
//! frames. The next flush or read sends them all. That library reads whenever its task runs; other protocols must not use this.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Buf as _, BytesMut};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// The most bytes that wait. A larger write is not worth a copy.
const BUFFER_BYTES: usize = 16 << 10;

/// The transport of an HTTP/2 connection, with a buffer for its writes.
#[derive(Debug)]
pub struct Corked<T> {
    transport: T,
    buffer: BytesMut,
    /// Whether there was a write after the last flush.
    has_new: bool,
}

impl<T: AsyncWrite + Unpin> Corked<T> {
    /// Adds the buffer.
    pub fn new(transport: T) -> Self {
        Self { transport, buffer: BytesMut::new(), has_new: false }
    }

    fn poll_send(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.buffer.is_empty() {
            match ready!(Pin::new(&mut self.transport).poll_write(context, &self.buffer))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                written => self.buffer.advance(written),
            }
        }
        // An idle connection keeps no memory.
        self.buffer = BytesMut::new();
        Pin::new(&mut self.transport).poll_flush(context)
    }
}

impl<T: AsyncRead + AsyncWrite + Unpin> AsyncRead for Corked<T> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if !self.has_new && !self.buffer.is_empty() {
            // A write that must wait does not delay the read, and the next flush reports an error.
            let _ = self.poll_send(context);
        }
        Pin::new(&mut self.transport).poll_read(context, into)
    }
}

impl<T: AsyncWrite + Unpin> AsyncWrite for Corked<T> {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(context, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let bytes: usize = parts.iter().map(|part| part.len()).sum();
        if self.buffer.len() + bytes > BUFFER_BYTES {
            ready!(self.poll_send(context))?;
        }
        if bytes > BUFFER_BYTES {
            return Pin::new(&mut self.transport).poll_write_vectored(context, parts);
        }
        self.buffer.reserve(bytes);
        parts.iter().for_each(|part| self.buffer.extend_from_slice(part));
        self.has_new = true;
        Poll::Ready(Ok(bytes))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        if std::mem::take(&mut self.has_new) {
            context.waker().wake_by_ref();
            return Poll::Ready(Ok(()));
        }
        self.poll_send(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_send(context))?;
        Pin::new(&mut self.transport).poll_shutdown(context)
    }
}
