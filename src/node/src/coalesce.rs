//! Fewer system calls for the HTTP/2 connections of gateways, whose clients send one call per request.
//!
//! The HTTP/2 library writes two kinds of frames separately, although more output usually follows:
//! - The acknowledgment of a ping. Go clients send a ping after almost every response, to estimate the bandwidth. The
//!   acknowledgment waits for the next output, at most for [`ACK_DELAY`].
//! - Data of more than 255 bytes. It waits until the task of the connection has written everything that is ready.
//!
//! The bytes and their order never change. A flush does not send waiting bytes, but a read does when they are due: an HTTP/2
//! server reads whenever its task wakes. An HTTP/1 server does not, so its output never waits.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Instant, Sleep, sleep};

/// Maximum delay of the acknowledgment of a ping. Clients that check their connection wait for seconds.
const ACK_DELAY: Duration = Duration::from_millis(25);

/// The header of such a frame, and the size of the whole frame.
const ACK_HEADER: [u8; 9] = [0, 0, 8, 6, 1, 0, 0, 0, 0];
const ACK_BYTES: usize = 17;

/// Maximum size of the output that waits.
const WAITING_BYTES_MAX: usize = 64 << 10;

/// The server's end of a connection.
pub(crate) struct Coalesced<S> {
    stream: S,
    /// Known after the first write.
    is_http2: Option<bool>,
    waiting: Vec<u8>,
    /// The next read must send the waiting bytes and flush the stream.
    is_due: bool,
    /// When a waiting acknowledgment is due.
    timer: Pin<Box<Sleep>>,
}

impl<S: AsyncWrite + Unpin> Coalesced<S> {
    pub(crate) fn new(stream: S) -> Self {
        Self { stream, is_http2: None, waiting: Vec::new(), is_due: false, timer: Box::pin(sleep(ACK_DELAY)) }
    }

    /// Keeps output if it can wait, and returns its size. The task wakes when the output is due.
    fn keep(&mut self, context: &mut Context<'_>, parts: &[IoSlice<'_>]) -> Option<usize> {
        let first = parts.first()?;
        // HTTP/2 starts with the length of a short frame, HTTP/1 with text.
        let is_http2 = *self.is_http2.get_or_insert(first.starts_with(&[0]));
        let bytes: usize = parts.iter().map(|part| part.len()).sum();
        // The library passes the header of a frame and its data as separate parts.
        let is_data = parts.len() > 1;
        let is_ack = bytes == ACK_BYTES && first.starts_with(&ACK_HEADER);
        let can_wait = is_http2 && (is_data || is_ack);
        if !can_wait || self.waiting.len() + bytes > WAITING_BYTES_MAX {
            return None;
        }
        if is_ack && self.waiting.is_empty() {
            self.timer.as_mut().reset(Instant::now() + ACK_DELAY);
        }
        if is_data || self.timer.as_mut().poll(context).is_ready() {
            self.is_due = true;
            context.waker().wake_by_ref();
        }
        self.waiting.reserve(bytes);
        for part in parts {
            self.waiting.extend_from_slice(part);
        }
        Some(bytes)
    }

    /// Writes all waiting bytes, together with the start of `parts`. Returns the size of that start, which can be 0.
    fn poll_send(&mut self, context: &mut Context<'_>, parts: &[IoSlice<'_>]) -> Poll<io::Result<usize>> {
        let part = |number: usize| parts.get(number).copied().unwrap_or_else(|| IoSlice::new(&[]));
        while !self.waiting.is_empty() {
            let all = [IoSlice::new(&self.waiting), part(0), part(1)];
            let written = ready!(Pin::new(&mut self.stream).poll_write_vectored(context, &all))?;
            if written == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
            if let Some(of_parts) = written.checked_sub(self.waiting.len()) {
                // Idle connections keep no buffer.
                self.waiting = Vec::new();
                return Poll::Ready(Ok(of_parts));
            }
            self.waiting.drain(..written);
        }
        Poll::Ready(Ok(0))
    }

    /// Sends the waiting bytes if they are due.
    fn poll_due(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.is_due || (!self.waiting.is_empty() && self.timer.as_mut().poll(context).is_ready()) {
            self.is_due = true;
            ready!(self.poll_send(context, &[]))?;
            ready!(Pin::new(&mut self.stream).poll_flush(context))?;
            self.is_due = false;
        }
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncRead for Coalesced<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        // Reading continues while the client accepts no output.
        if let Poll::Ready(Err(error)) = this.poll_due(context) {
            return Poll::Ready(Err(error));
        }
        Pin::new(&mut this.stream).poll_read(context, buffer)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Coalesced<S> {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(context, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        if let Some(bytes) = this.keep(context, parts) {
            return Poll::Ready(Ok(bytes));
        }
        match ready!(this.poll_send(context, parts))? {
            0 => Pin::new(&mut this.stream).poll_write_vectored(context, parts),
            written => Poll::Ready(Ok(written)),
        }
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().stream).poll_flush(context)
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        ready!(this.poll_send(context, &[]))?;
        Pin::new(&mut this.stream).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use futures::FutureExt as _;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, duplex};
    use tokio::time::timeout;

    use super::*;

    const ACK: &[u8] = b"\0\0\x08\x06\x01\0\0\0\0abcdefgh";

    #[tokio::test(start_paused = true)]
    async fn acknowledgment_leaves_with_the_next_output() {
        let (server, mut client) = duplex(100);
        let (mut server, mut received) = (Coalesced::new(server), [0; 100]);
        server.write_all(ACK).await.unwrap();
        server.flush().await.unwrap();
        assert!(server.read_u8().now_or_never().is_none());
        assert!(client.read_u8().now_or_never().is_none());
        server.write_all(b"response").await.unwrap();
        let bytes = client.read(&mut received).await.unwrap();
        assert_eq!(received[..bytes].to_vec(), [ACK, b"response".as_slice()].concat());
    }

    #[tokio::test(start_paused = true)]
    async fn last_output_wakes_the_task_and_leaves_in_time() {
        for (parts, delay) in [(vec![ACK], 2 * ACK_DELAY), (vec![&ACK[..3], &ACK[3..]], ACK_DELAY / 2)] {
            let (server, mut client) = duplex(5);
            let (mut server, mut unsent) = (Coalesced::new(server), Some(parts));
            // As the HTTP/2 library, this task reads before it writes.
            tokio::spawn(poll_fn(move |context| {
                let read = Pin::new(&mut server).poll_read(context, &mut ReadBuf::new(&mut [0]));
                if let Some(parts) = unsent.take() {
                    let parts: Vec<_> = parts.into_iter().map(IoSlice::new).collect();
                    assert!(Pin::new(&mut server).poll_write_vectored(context, &parts).is_ready());
                }
                read
            }));
            let mut received = [0; ACK_BYTES];
            timeout(delay, client.read_exact(&mut received)).await.unwrap().unwrap();
            assert_eq!(received.as_slice(), ACK);
        }
    }

    #[tokio::test]
    async fn slow_client_receives_all_bytes_in_order_before_the_end() {
        let sent: Vec<u8> = (0..=250).cycle().take(200_000).collect();
        let (server, mut client) = duplex(999);
        let (mut server, mut received) = (Coalesced::new(server), Vec::new());
        let send = async {
            let mut rest = sent.as_slice();
            while !rest.is_empty() {
                let parts: Vec<_> = rest.chunks(3_000).take(2).map(IoSlice::new).collect();
                let written = server.write_vectored(&parts).await.unwrap();
                rest = &rest[written..];
                assert!(server.waiting.len() <= WAITING_BYTES_MAX);
            }
            server.write_all(ACK).await.unwrap();
            server.shutdown().await.unwrap();
        };
        let ((), read) = tokio::join!(send, client.read_to_end(&mut received));
        assert_eq!(read.unwrap(), sent.len() + ACK_BYTES);
        assert!(received.starts_with(&sent) && received.ends_with(ACK));
    }

    #[tokio::test]
    async fn http1_output_never_waits() {
        let mut server = Coalesced::new(Vec::<u8>::new());
        let written = server.write_vectored(&[IoSlice::new(b"HTTP"), IoSlice::new(b"/1.1")]).await.unwrap();
        assert_eq!((written, server.stream.len()), (8, 8));
    }
}
