//! A minimal HTTP/1.1 client, with one connection per GET request, for the Kubernetes API server and Rancher's metadata
//! service.

use std::error::Error;
use std::sync::Arc;

use http_body_util::{BodyExt as _, Empty};
use hyper::body::{Bytes, Incoming};
use hyper::client::conn::http1::handshake;
use hyper::header::{ACCEPT, AUTHORIZATION, HOST};
use hyper::{Request, StatusCode};
use hyper_util::rt::TokioIo;
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use serde::de::DeserializeOwned;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio_rustls::TlsConnector;

use super::DiscoveryError;

/// Largest response, or line of a streamed response, in bytes. A list of 500 pods takes about 10 MB.
const BYTES_MAX: usize = 64 << 20;

/// Most characters of an error response that are reported.
const ERROR_CHARS_MAX: usize = 300;

/// Where requests go.
#[derive(Debug, Clone)]
pub(super) struct Server {
    pub(super) host: String,
    pub(super) port: u16,
    pub(super) tls: Option<Arc<ClientConfig>>,
}

/// A response whose body is still arriving.
#[derive(Debug)]
pub(super) struct Answer {
    body: Incoming,
    /// Bytes of the body that have been read but not yet returned.
    read: Vec<u8>,
    /// Length of the prefix of the buffer that is known to contain no newline.
    searched: usize,
    /// The task that drives the connection. It is aborted when the response is dropped.
    _connection: JoinSet<()>,
}

impl Server {
    /// Sends a GET request for a path. Fails if the status is not 200.
    pub(super) async fn ask(
        &self,
        path: &str,
        token: Option<&str>,
    ) -> Result<Answer, DiscoveryError> {
        let failed = |error: &dyn std::fmt::Display| DiscoveryError(format!("{self}: {error}"));
        let address = (&*self.host, self.port);
        let stream = TcpStream::connect(address).await.map_err(|error| failed(&error))?;
        let Some(tls) = &self.tls else { return self.ask_over(stream, path, token).await };
        let name = ServerName::try_from(self.host.clone()).map_err(|error| failed(&error))?;
        let connector = TlsConnector::from(Arc::clone(tls));
        let stream = connector.connect(name, stream).await.map_err(|error| failed(&error))?;
        self.ask_over(stream, path, token).await
    }

    async fn ask_over(
        &self,
        stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
        path: &str,
        token: Option<&str>,
    ) -> Result<Answer, DiscoveryError> {
        let failed = |error: &dyn std::fmt::Display| DiscoveryError(format!("{self}: {error}"));
        let (mut requests, connection) =
            handshake(TokioIo::new(stream)).await.map_err(|error| failed(&causes(&error)))?;
        let mut running = JoinSet::new();
        running.spawn(async move {
            // A connection error also surfaces through the request or the body.
            let _ = connection.await;
        });
        let mut request = Request::get(path).header(HOST, self.authority());
        request = request.header(ACCEPT, "application/json");
        if let Some(token) = token {
            request = request.header(AUTHORIZATION, format!("Bearer {token}"));
        }
        let request = request.body(Empty::<Bytes>::new()).map_err(|error| failed(&error))?;
        let answer = requests.send_request(request).await;
        let answer = answer.map_err(|error| failed(&causes(&error)))?;
        let status = answer.status();
        let body = answer.into_body();
        let answer = Answer { body, read: Vec::new(), searched: 0, _connection: running };
        if status == StatusCode::OK {
            return Ok(answer);
        }
        let text = answer.whole().await.unwrap_or_default();
        let text = String::from_utf8_lossy(&text);
        let why: String = error_message(&text).chars().take(ERROR_CHARS_MAX).collect();
        Err(failed(&format!("{status}: {why}")))
    }

    fn authority(&self) -> String {
        let Self { host, port, .. } = self;
        if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
    }
}

impl std::fmt::Display for Server {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.authority())
    }
}

/// Formats a `hyper` error with its sources, which its `Display` omits.
fn causes(error: &hyper::Error) -> String {
    let all = std::iter::successors(Some(error as &dyn Error), |&error| error.source());
    all.map(ToString::to_string).collect::<Vec<_>>().join(": ")
}

/// Returns the `message` field of a JSON error response, or else the whole text.
fn error_message(text: &str) -> String {
    #[derive(serde::Deserialize)]
    struct Refusal {
        message: String,
    }
    let read = serde_json::from_str(text).map(|Refusal { message }| message);
    read.unwrap_or_else(|_| text.trim().to_owned())
}

impl Answer {
    /// Returns the next line without its newline, or `None` after the last one.
    ///
    /// # Cancel safety
    /// Nothing is lost if the future is dropped.
    pub(super) async fn line(&mut self) -> Result<Option<Vec<u8>>, DiscoveryError> {
        loop {
            let unseen = self.read.iter().skip(self.searched);
            if let Some(at) = unseen.clone().position(|byte| *byte == b'\n') {
                let end = self.searched + at;
                let rest = self.read.split_off(end + 1);
                let mut line = std::mem::replace(&mut self.read, rest);
                line.truncate(end);
                self.searched = 0;
                return Ok(Some(line));
            }
            self.searched = self.read.len();
            if !self.read_more().await? {
                return Ok(None);
            }
        }
    }

    /// The whole body.
    pub(super) async fn whole(mut self) -> Result<Vec<u8>, DiscoveryError> {
        while self.read_more().await? {}
        Ok(self.read)
    }

    pub(super) async fn json<T: DeserializeOwned>(self) -> Result<T, DiscoveryError> {
        let bytes = self.whole().await?;
        serde_json::from_slice(&bytes)
            .map_err(|error| DiscoveryError(format!("cannot parse the response: {error}")))
    }

    async fn read_more(&mut self) -> Result<bool, DiscoveryError> {
        let Some(frame) = self.body.frame().await else { return Ok(false) };
        if let Ok(data) = frame.map_err(|error| DiscoveryError(causes(&error)))?.into_data() {
            if self.read.len() + data.len() > BYTES_MAX {
                return Err(DiscoveryError(format!(
                    "the response has more than {BYTES_MAX} bytes"
                )));
            }
            self.read.extend_from_slice(&data);
        }
        Ok(true)
    }
}
