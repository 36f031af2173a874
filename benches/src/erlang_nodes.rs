//! Compiles Erlang modules, and builds the commands that start Erlang nodes.

use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use crate::child::{Result, WORKERS};

const COOKIE: &str = "benches";

pub fn erl(code: &Path) -> Command {
    let mut erl = Command::new("erl");
    erl.arg("-noshell")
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
            .status()?;
        if !status.success() {
            return Err(format!("erlc ended with {status}").into());
        }
        Ok(code)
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
}

impl Epmd {
    pub fn start() -> Result<Self> {
        // The port is free again once the listener is dropped, and is unlikely to be taken immediately.
        let port = TcpListener::bind("127.0.0.1:0")?
            .local_addr()?
            .port()
            .to_string();
        let mut epmd = Command::new("epmd");
        epmd.args(["-address", "127.0.0.1", "-port", &port])
            .stdin(Stdio::null());
        let daemon = epmd.stdout(Stdio::null()).stderr(Stdio::null()).spawn()?;
        Ok(Self { daemon, port })
    }

    pub fn node(&self, code: &Path, name: &str) -> Command {
        let mut node = erl(code);
        node.env("ERL_EPMD_PORT", &self.port)
            .env("ERL_EPMD_ADDRESS", "127.0.0.1")
            .env("ERL_CRASH_DUMP_BYTES", "0");
        node.args([
            "-start_epmd",
            "false",
            "-kernel",
            "inet_dist_use_interface",
            "{127,0,0,1}",
        ]);
        node.args(["-setcookie", COOKIE, "-sname", name]);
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
