//! Compiles Erlang modules, and builds the commands that start Erlang nodes.

use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use crate::child::{Result, WORKERS};

const COOKIE: &str = "benches";

/// Keeps idle schedulers from busy-waiting, which counts as CPU time and takes the cores from other nodes.
pub const NO_SPINNING: [&str; 6] = ["+sbwt", "none", "+sbwtdcpu", "none", "+sbwtdio", "none"];

/// The socket options with TLS. The default buffer has 1,460 bytes, which makes casts of 4 KiB and more about six times
/// as expensive.
const TLS_SOCKET_OPTIONS: &str = "[{buffer,262144}]";

const TLS_SOURCE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/erlang/bench_tls.erl");

/// The protocol between Erlang nodes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Distribution {
    Tcp,
    Tls,
}

/// Whether this machine has Erlang, and the application that the protocol needs.
pub fn is_installed(distribution: Distribution) -> bool {
    let application = match distribution {
        Distribution::Tcp => "kernel",
        Distribution::Tls => "ssl",
    };
    let check = format!("halt(case code:lib_dir({application}) of {{error, _}} -> 1; _ -> 0 end).");
    let output = Command::new("erl")
        .args(["-noshell", "-eval", &check])
        .output();
    output.is_ok_and(|output| output.status.success())
}

pub fn erl(code: &Path) -> Command {
    let mut erl = Command::new("erl");
    erl.env("ERL_CRASH_DUMP_BYTES", "0")
        .arg("-noshell")
        .arg("-pa")
        .arg(code)
        .arg("+S")
        .arg(format!("{WORKERS}:{WORKERS}"));
    erl
}

/// The compiled modules, in a folder that is removed when this value is dropped.
pub struct Code {
    pub folder: PathBuf,
}

impl Code {
    pub fn compile(sources: &[&str]) -> Result<Self> {
        let folder = format!("starlings-benches-{}", std::process::id());
        let code = Self {
            folder: std::env::temp_dir().join(folder),
        };
        std::fs::create_dir_all(&code.folder)?;
        let status = Command::new("erlc")
            .arg("-o")
            .arg(&code.folder)
            .args(sources)
            .arg(TLS_SOURCE)
            .status()?;
        if !status.success() {
            return Err(format!("erlc ended with {status}").into());
        }
        Ok(code)
    }

    /// Returns the file with the certificates and the options of TLS, and writes it if it does not exist yet.
    fn tls_options(&self) -> Result<PathBuf> {
        let file = self.folder.join("tls.conf");
        if !file.exists() {
            let mut erl = erl(&self.folder);
            erl.args(["-run", "bench_tls", "write_options"]).arg(&file);
            let status = erl.stdin(Stdio::null()).status()?;
            if !status.success() {
                return Err(format!(
                    "erl could not write the options of TLS, and ended with {status}"
                )
                .into());
            }
        }
        Ok(file)
    }
}

impl Drop for Code {
    fn drop(&mut self) {
        // If this fails, the leftovers are only temporary files.
        let _ = std::fs::remove_dir_all(&self.folder);
    }
}

/// A private port mapper, so that the nodes find no other nodes and leave nothing running.
pub struct Epmd {
    daemon: Child,
    port: String,
    code: PathBuf,
    /// `None` if the nodes use plain TCP.
    tls_options: Option<PathBuf>,
}

impl Epmd {
    /// Starts the port mapper for nodes that have this code, and use this protocol.
    pub fn start(code: &Code, distribution: Distribution) -> Result<Self> {
        let tls_options = match distribution {
            Distribution::Tcp => None,
            Distribution::Tls => Some(code.tls_options()?),
        };

        // The port is free again once the listener is dropped, and is unlikely to be taken immediately.
        let port = TcpListener::bind("127.0.0.1:0")?
            .local_addr()?
            .port()
            .to_string();
        let mut epmd = Command::new("epmd");
        epmd.args(["-address", "127.0.0.1", "-port", &port])
            .stdin(Stdio::null());
        let daemon = epmd.stdout(Stdio::null()).stderr(Stdio::null()).spawn()?;
        Ok(Self {
            daemon,
            port,
            code: code.folder.clone(),
            tls_options,
        })
    }

    pub fn node(&self, name: &str) -> Command {
        let mut node = erl(&self.code);
        node.env("ERL_EPMD_PORT", &self.port)
            .env("ERL_EPMD_ADDRESS", "127.0.0.1");
        node.args([
            "-start_epmd",
            "false",
            "-kernel",
            "inet_dist_use_interface",
            "{127,0,0,1}",
        ]);
        node.args(["-setcookie", COOKIE, "-sname", name]);
        if let Some(file) = &self.tls_options {
            node.args(["-proto_dist", "inet_tls", "-ssl_dist_optfile"])
                .arg(file);
            for side in ["inet_dist_listen_options", "inet_dist_connect_options"] {
                node.args(["-kernel", side, TLS_SOCKET_OPTIONS]);
            }
        }
        node
    }
}

impl Drop for Epmd {
    fn drop(&mut self) {
        // The daemon may already have exited.
        let _ = self.daemon.kill();
        let _ = self.daemon.wait();
    }
}
