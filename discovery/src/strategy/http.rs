//! GET requests over HTTP/1.1 and a connection each, to the API server of Kubernetes and the metadata service of Rancher.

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

/// Longest answer, or line of it. Bytes. 500 pods have some 10 MB.
const BYTES_MAX: usize = 64 << 20;

/// Longest part of a refusal that is reported. Characters.
const REFUSAL_MAX: usize = 300;

/// Where requests go.
#[derive(Debug, Clone)]
pub(super) struct Server {
    pub(super) host: String,
    pub(super) port: u16,
    pub(super) tls: Option<Arc<ClientConfig>>,
}

/// An answer whose body is still on its way.
#[derive(Debug)]
pub(super) struct Answer {
    body: Incoming,
    /// What of the body was read, and not yet returned.
    read: Vec<u8>,
    /// How much of it is known to have no end of a line.
    searched: usize,
    /// Runs the connection, and ends with this.
    _connection: JoinSet<()>,
}

impl Server {
    /// Gives what is at a path; an error if the status is not 200.
    pub(super) async fn ask(
        &self,
        path: &str,
        token: Option<&str>,
    ) -> Result<Answer, DiscoveryError> {
        let failed = |error: &dyn std::fmt::Display| DiscoveryError(format!("{self}: {error}"));
        let place = (&*self.host, self.port);
        let stream = TcpStream::connect(place).await.map_err(|error| failed(&error))?;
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
            // Its error is that of the request or of the body.
            let _ = connection.await;
        });
        let mut request = Request::get(path).header(HOST, self.place());
        request = request.header(ACCEPT, "application/json");
        if let Some(token) = token {
            request = request.header(AUTHORIZATION, format!("Bearer {token}"));
        }
        let request = request.body(Empty::<Bytes>::new()).map_err(|error| failed(&error))?;
        let answer = requests.send_request(request).await;
        let answer = answer.map_err(|error| failed(&causes(&error)))?;
        let (status, body) = (answer.status(), answer.into_body());
        let answer = Answer { body, read: Vec::new(), searched: 0, _connection: running };
        if status == StatusCode::OK {
            return Ok(answer);
        }
        let text = answer.whole().await.unwrap_or_default();
        let text = String::from_utf8_lossy(&text);
        let why: String = refusal(&text).chars().take(REFUSAL_MAX).collect();
        Err(failed(&format!("{status}: {why}")))
    }

    fn place(&self) -> String {
        let Self { host, port, .. } = self;
        if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
    }
}

impl std::fmt::Display for Server {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.place())
    }
}

/// An error of `hyper`, which does not say itself what caused it.
fn causes(error: &hyper::Error) -> String {
    let all = std::iter::successors(Some(error as &dyn Error), |&error| error.source());
    all.map(ToString::to_string).collect::<Vec<_>>().join(": ")
}

/// The message of a refusal, if it is JSON that has one.
fn refusal(text: &str) -> String {
    #[derive(serde::Deserialize)]
    struct Refusal {
        message: String,
    }
    let read = serde_json::from_str(text).map(|Refusal { message }| message);
    read.unwrap_or_else(|_| text.trim().to_owned())
}

impl Answer {
    /// The next line, without its end; `None` after the last one.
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
            if !self.more().await? {
                return Ok(None);
            }
        }
    }

    /// The whole body.
    pub(super) async fn whole(mut self) -> Result<Vec<u8>, DiscoveryError> {
        while self.more().await? {}
        Ok(self.read)
    }

    pub(super) async fn json<T: DeserializeOwned>(self) -> Result<T, DiscoveryError> {
        let bytes = self.whole().await?;
        serde_json::from_slice(&bytes)
            .map_err(|error| DiscoveryError(format!("cannot parse the response: {error}")))
    }

    async fn more(&mut self) -> Result<bool, DiscoveryError> {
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
