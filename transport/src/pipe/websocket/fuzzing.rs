//! The WebSocket and proxy internals that the fuzz targets need. Exists only with `--cfg starlings_fuzz`.

use std::future::Future;
use std::io;
use std::pin::{Pin, pin};
use std::task::{Context, Poll, Waker};

use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, ReadBuf};
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::protocol::Role;

use super::bytes::{self, Bytes};
use super::url::Url;
use super::{RequestCheck, Stream, proxy, upgrade};

/// The bytes that follow a proxy's response, if the proxy accepts the connection.
#[must_use]
pub fn proxy_answer(bytes: &[u8], step: usize) -> Option<Vec<u8>> {
    let mut script = Script::new(bytes, step);
    let answer = now(proxy::answer(&mut script)).ok()?;
    proxy::check(&answer).ok().map(|()| script.bytes)
}

/// Decodes the byte stream from the messages of a WebSocket listener. Also returns whether the stream ends cleanly.
#[must_use]
pub fn unwrapped(bytes: &[u8], step: usize) -> (Vec<u8>, bool) {
    let script: Box<dyn Stream> = Box::new(Script::new(bytes, step));
    let config = Some(bytes::config());
    let socket = now(WebSocketStream::from_raw_socket(script, Role::Client, config));
    let mut stream = Bytes::new(socket);
    let mut read = Vec::new();
    let ended = now(stream.read_to_end(&mut read));
    (read, ended.is_ok())
}

/// Decodes the byte stream from everything that a WebSocket dialler sends, starting with its HTTP request. Also returns
/// whether the stream ends cleanly. Returns `None` if the dialler is refused.
#[must_use]
pub fn admitted(bytes: &[u8], step: usize) -> Option<(Vec<u8>, bool)> {
    // A dialler has to wait for the answer before it sends more.
    let request = bytes.windows(4).position(|end| end == b"\r\n\r\n").map_or(0, |at| at + 4);
    let script = Box::new(Script { request, ..Script::new(bytes, step) });
    let request_check = RequestCheck(Url::parse("ws://h/nodes").ok()?);
    let mut dialler = now(upgrade(request_check, script, "there".to_owned(), None)).ok()?;
    let mut read = Vec::new();
    let ended = now(dialler.read.read_to_end(&mut read));
    Some((read, ended.is_ok()))
}

fn now<T>(future: impl Future<Output = T>) -> T {
    match pin!(future).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(outcome) => outcome,
        Poll::Pending => panic!("there is nothing to wait for"),
    }
}

/// A connection that sends these bytes, in pieces of at most `step`, and accepts everything.
struct Script {
    bytes: Vec<u8>,
    step: usize,
    /// Bytes up to the end of the request. Later bytes do not arrive together with it.
    request: usize,
}

impl Script {
    fn new(bytes: &[u8], step: usize) -> Self {
        Self { bytes: bytes.to_vec(), step: step.max(1), request: 0 }
    }
}

impl AsyncRead for Script {
    fn poll_read(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let whole = if self.request == 0 { self.bytes.len() } else { self.request };
        let count = self.step.min(whole).min(buffer.remaining());
        self.request = self.request.saturating_sub(count);
        let rest = self.bytes.split_off(count);
        buffer.put_slice(&self.bytes);
        self.bytes = rest;
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Script {
    fn poll_write(
        self: Pin<&mut Self>,
        _: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Poll::Ready(Ok(bytes.len()))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}
