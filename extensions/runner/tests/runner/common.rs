//! A service in a process of its own.

use std::fs::{self, File};
use std::net::SocketAddr;
use std::path::Path;

use jiff::{Timestamp, ToSpan as _};
use starlings::until;
use starlings_fixtures::{DEADLINE, free_address, send_signal};
use tempfile::TempDir;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::process::{Child, Command};
use tokio::time::timeout;

pub(crate) const COOKIE: &str = "the s3cret of these tests";

/// The date in UTC after this many days.
pub(crate) fn date_in(days: i64) -> String {
    (Timestamp::now() + (24 * days).hours()).strftime("%F").to_string()
}

pub(crate) struct Service {
    pub(crate) http: SocketAddr,
    pub(crate) probes: SocketAddr,
    /// The working directory, which has the empty folder `data`.
    pub(crate) folder: TempDir,
    /// The value of `RUST_LOG`.
    pub(crate) levels: &'static str,
    program: &'static str,
    child: Option<Child>,
}

impl Service {
    /// `program` is `counters` for the example, or one of those in `programs.rs`.
    pub(crate) fn new(program: &'static str) -> Self {
        let folder = tempfile::tempdir().unwrap();
        fs::create_dir(folder.path().join("data")).unwrap();
        let (http, probes) = (free_address(), free_address());
        Self { http, probes, folder, levels: "", program, child: None }
    }

    pub(crate) fn path(&self) -> &Path {
        self.folder.path()
    }

    /// Starts the process with its probes, and with these variables, of which the last of each name applies.
    pub(crate) fn start(&mut self, variables: &[(&str, &str)]) -> &mut Self {
        let mut command = if self.program == "counters" {
            Command::new(starlings_processes::binary::example("counters"))
        } else {
            let mut command = Command::new(std::env::current_exe().unwrap());
            command.args(["--exact", "programs::program", "--nocapture"]);
            command
        };
        command.env_clear().env("PROGRAM", self.program).env("HTTP", self.http.to_string());
        command.env("STARLINGS_OBSERVER", self.probes.to_string()).env("STARLINGS_NAMES", "off");
        command.env("RUST_LOG", self.levels);
        command.envs(variables.iter().map(|(name, value)| (format!("STARLINGS_{name}"), value)));
        let log = File::create(self.path().join("log")).unwrap();
        command.stdout(log.try_clone().unwrap()).stderr(log).current_dir(self.path());
        self.child = Some(command.kill_on_drop(true).spawn().unwrap());
        self
    }

    pub(crate) fn log(&self) -> String {
        fs::read_to_string(self.path().join("log")).unwrap()
    }

    pub(crate) async fn logs(&self, text: &str) {
        let outcome = until(DEADLINE, async || self.log().contains(text)).await;
        assert!(outcome.is_ok(), "no {text:?} in:\n{}", self.log());
    }

    pub(crate) async fn ready(&self) {
        let outcome = until(DEADLINE, async || passes(self.probes, "ready").await).await;
        assert!(outcome.is_ok(), "never ready:\n{}", self.log());
    }

    pub(crate) fn signal(&self, name: &str) {
        send_signal(self.child.as_ref().unwrap().id().unwrap(), &format!("-{name}"));
    }

    pub(crate) async fn kill(&mut self) {
        self.child.as_mut().unwrap().kill().await.unwrap();
    }

    /// Waits for the exit, and checks its status and that the log has this text, and no secret.
    pub(crate) async fn exits(&mut self, code: i32, text: &str) {
        let status = timeout(DEADLINE, self.child.as_mut().unwrap().wait()).await;
        let log = self.log();
        assert_eq!(status.ok().and_then(|it| it.unwrap().code()), Some(code), "{log}");
        assert!(log.contains(text) && !log.contains("s3cret"), "{text:?} in:\n{log}");
    }

    pub(crate) async fn stop(&mut self) {
        self.signal("TERM");
        self.exits(0, "node shutting down").await;
    }
}

pub(crate) async fn passes(probes: SocketAddr, probe: &str) -> bool {
    request(probes, &format!("GET /health/{probe}")).await.is_ok()
}

/// Returns the body of a successful response.
pub(crate) async fn request(address: SocketAddr, line: &str) -> Result<String, String> {
    let mut text = String::new();
    let exchange = async { send(address, line).await?.read_to_string(&mut text).await };
    exchange.await.map_err(|error| error.to_string())?;
    let body = text.split_once("\r\n\r\n").filter(|(head, _)| head.starts_with("HTTP/1.1 200"));
    body.map(|(_, body)| body.to_owned()).ok_or(text)
}

pub(crate) async fn send(address: SocketAddr, line: &str) -> std::io::Result<TcpStream> {
    let mut stream = TcpStream::connect(address).await?;
    let request = format!("{line} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).await?;
    Ok(stream)
}
