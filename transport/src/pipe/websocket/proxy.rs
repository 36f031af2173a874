//! Dials through an HTTP proxy, with `CONNECT` (RFC 9110, 9.3.6).

use std::fmt;
use std::io;

use data_encoding::BASE64;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use crate::pipe::{DialError, tcp};

/// The maximum size in bytes of a proxy's response, up to the end of its headers. Real responses take a few hundred
/// bytes; a longer one fails the dial.
pub(super) const PROXY_ANSWER_BYTES_MAX: usize = 8 << 10;

#[derive(Clone)]
pub(super) struct Proxy {
    address: String,
    authorization: Option<String>,
}

impl Proxy {
    pub(super) fn new(address: String) -> Self {
        Self { address, authorization: None }
    }

    pub(super) fn login(self, user: &str, password: &str) -> Self {
        let login = BASE64.encode(format!("{user}:{password}").as_bytes());
        Self { authorization: Some(format!("Basic {login}")), ..self }
    }

    pub(super) fn address(&self) -> &str {
        &self.address
    }

    /// The variable `HTTPS_PROXY` often has them. Such an address must not be shown.
    fn has_credentials(&self) -> bool {
        self.address.contains('@')
    }

    pub(super) fn check(&self) -> Result<(), String> {
        if self.has_credentials() {
            return Err("the proxy address must be `host:port`: pass the user and the password to `proxy_login`".to_owned());
        }
        tcp::check(&self.address)
            .map_err(|why| format!("the proxy address {:?} is invalid: {why}", self.address))
    }

    /// Asks the proxy to connect to `place`, a `host:port`. After that, the stream is a tunnel to that address.
    pub(super) async fn connect(
        &self,
        stream: &mut TcpStream,
        place: &str,
    ) -> Result<(), DialError> {
        let mut request = format!("CONNECT {place} HTTP/1.1\r\nHost: {place}\r\n");
        if let Some(authorization) = &self.authorization {
            request.push_str(&format!("Proxy-Authorization: {authorization}\r\n"));
        }
        request.push_str("\r\n");
        let answer = async {
            stream.write_all(request.as_bytes()).await?;
            loop {
                let answer = answer(stream).await?;
                if !is_interim(&answer) {
                    return Ok::<_, io::Error>(answer);
                }
            }
        };
        let failed =
            |why: String| DialError::Handshake(format!("cannot connect through the proxy: {why}"));
        let answer = answer.await.map_err(|error| failed(error.to_string()))?;
        check(&answer).map_err(failed)
    }
}

impl fmt::Debug for Proxy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let address = if self.has_credentials() { "(not shown)" } else { &self.address };
        f.debug_struct("Proxy").field("address", &address).finish_non_exhaustive()
    }
}

/// Whether this is an interim answer, which another one follows (RFC 9110, 15.2).
fn is_interim(answer: &[u8]) -> bool {
    matches!(status(answer), Some(100..200))
}

/// Whether the proxy accepts the connection.
pub(super) fn check(answer: &[u8]) -> Result<(), String> {
    if matches!(status(answer), Some(200..300)) {
        return Ok(());
    }
    let first_line = answer.split(|&byte| byte == b'\r').next().unwrap_or_default();
    Err(format!("the proxy answered {:?}", String::from_utf8_lossy(first_line)))
}

/// Parses the status line alone, since no header matters here.
fn status(answer: &[u8]) -> Option<u16> {
    let mut response = httparse::Response::new(&mut []);
    response.parse(answer.split_inclusive(|&byte| byte == b'\n').next()?).ok()?;
    response.code
}

/// Reads up to the end of the headers, and no byte more: later bytes come from the other end.
pub(super) async fn answer(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<Vec<u8>> {
    let mut answer = Vec::new();
    while !answer.ends_with(b"\r\n\r\n") {
        if answer.len() == PROXY_ANSWER_BYTES_MAX {
            return Err(io::Error::new(
                io::ErrorKind::InvalidData,
                "the HTTP response is too long",
            ));
        }
        answer.push(stream.read_u8().await?);
    }
    Ok(answer)
}
