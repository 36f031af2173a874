//! The encrypted stream of a connection, tuned for bulk traffic.
//!
//! rustls returns one record of 16 KiB for each read, and by default encrypts only 64 KiB for each write. A busy lane would then
//! pass through its locks, its framing and the kernel many times as often as on a plain connection.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_rustls::TlsStream;

use super::Halves;
use super::records::FULL_RECORD_BYTES;

/// The most bytes that are encrypted for one write, and so the most that wait in a connection whose socket is full.
const WRITE_BYTES: usize = 256 << 10;

pub(crate) struct Encrypted {
    tls: TlsStream<Halves>,
    /// An error that has followed the bytes of the last read. A socket reports a reset only once.
    failure: Option<io::Error>,
}

impl Encrypted {
    pub(crate) fn new(mut tls: TlsStream<Halves>) -> Self {
        match &mut tls {
            TlsStream::Client(client) => client.get_mut().1.set_buffer_limit(Some(WRITE_BYTES)),
            TlsStream::Server(server) => server.get_mut().1.set_buffer_limit(Some(WRITE_BYTES)),
        }
        Self { tls, failure: None }
    }

    pub(super) fn halves(&mut self) -> &mut Halves {
        self.tls.get_mut().0
    }
}

impl AsyncRead for Encrypted {
    /// Reads on after a full record, because its sender had more bytes.
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if let Some(failure) = self.failure.take() {
            return Poll::Ready(Err(failure));
        }

        let mut start = buffer.filled().len();
        ready!(Pin::new(&mut self.tls).poll_read(context, buffer))?;
        while buffer.filled().len() - start >= FULL_RECORD_BYTES.into() && buffer.remaining() > 0 {
            start = buffer.filled().len();
            if let Poll::Ready(Err(failure)) = Pin::new(&mut self.tls).poll_read(context, buffer) {
                self.failure = Some(failure);
            }
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Encrypted {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.tls).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.tls).poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.tls).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.tls).poll_shutdown(context)
    }
}
