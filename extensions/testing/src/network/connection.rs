//! One end of a connection, as the transport reads and writes it.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use starlings::pipe::Connection;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Sleep, sleep_until};

use super::stream::{Read, Stream};
use super::{Accepted, Links, Network, State, StreamId};

impl Network {
    pub(super) fn connection(&self, end: &Accepted) -> Connection {
        let peer = self.0.lock().links.machines.get(end.peer).map(|peer| peer.name.to_string());
        let reader = Reader { network: self.clone(), stream: end.incoming, arrival: None };
        let writer = Writer { network: self.clone(), stream: end.outgoing };
        Connection::new(reader, writer, peer.unwrap_or_default())
    }

    /// Uses a stream, and removes it once both ends have closed it.
    pub(super) fn with_stream<T>(
        &self,
        id: StreamId,
        act: impl FnOnce(&mut Stream, &mut Links) -> T,
    ) -> io::Result<T> {
        let State { links, streams, .. } = &mut *self.0.lock();
        let stream = streams.get_mut(&id).ok_or(io::ErrorKind::ConnectionReset)?;
        let outcome = act(stream, links);
        if stream.is_closed() {
            streams.remove(&id);
        }
        Ok(outcome)
    }
}

struct Reader {
    network: Network,
    stream: StreamId,
    arrival: Option<Pin<Box<Sleep>>>,
}

impl AsyncRead for Reader {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        out: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        loop {
            let read =
                |stream: &mut Stream, links: &mut Links| stream.read(links, out, context.waker());
            match self.network.with_stream(self.stream, read)? {
                Read::Done(outcome) => return Poll::Ready(outcome),
                Read::Pending => return Poll::Pending,
                Read::NotBefore(at) => {
                    let arrival = self.arrival.get_or_insert_with(|| Box::pin(sleep_until(at)));
                    arrival.as_mut().reset(at);
                    ready!(arrival.as_mut().poll(context));
                }
            }
        }
    }
}

impl Drop for Reader {
    fn drop(&mut self) {
        let _ = self.network.with_stream(self.stream, Stream::close_reader);
    }
}

struct Writer {
    network: Network,
    stream: StreamId,
}

impl AsyncWrite for Writer {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.network
            .with_stream(self.stream, |stream, links| stream.write(links, bytes, context.waker()))?
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(self.network.with_stream(self.stream, Stream::close_writer))
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        let _ = self.network.with_stream(self.stream, Stream::close_writer);
    }
}
