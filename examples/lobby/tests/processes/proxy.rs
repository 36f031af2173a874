//! HAProxy in front of the nodes.

use std::fs;
use std::path::Path;
use std::process::Command;

use starlings_fixtures::free_address;
use tempfile::TempDir;

use crate::cluster::{Cluster, NODES};
use crate::programs::Process;
use crate::until;

/// The timeouts are those of Debian's package.
const DEFAULTS: &str = "global
    maxconn 200
defaults
    mode tcp
    timeout connect 5000
    timeout client 50000
    timeout server 50000
";

/// An HAProxy with one port for each node.
pub struct Proxy {
    port: u16,
    process: Process,
    folder: TempDir,
}

impl Proxy {
    pub fn start(cluster: &Cluster) -> Self {
        let (port, folder) = (free_address().port(), TempDir::new().unwrap());
        let section = |node| {
            let (own, target) = (port + node, cluster.address(6 + node));
            format!("listen lobby{node}\n    bind 127.0.0.1:{own}\n    server node {target}\n")
        };
        let configuration = DEFAULTS.to_owned() + &NODES.map(section).concat();
        fs::write(folder.path().join("haproxy.cfg"), configuration).unwrap();

        let process = spawn_haproxy(folder.path(), &[]);
        Self { port, process, folder }
    }

    pub fn address(&self, node: u16) -> String {
        format!("127.0.0.1:{}", self.port + node)
    }

    /// Starts a new process, which binds the ports and then makes the old one close its connections and exit.
    pub fn reload(&mut self) {
        let next = spawn_haproxy(self.folder.path(), &["-st", &self.process.0.id().to_string()]);
        until(|| self.process.0.try_wait().unwrap(), Option::is_some);
        self.process = next;
    }
}

fn spawn_haproxy(folder: &Path, options: &[&str]) -> Process {
    let mut command = Command::new("/usr/sbin/haproxy");
    command.current_dir(folder).args(["-db", "-f", "haproxy.cfg"]).args(options);
    Process(command.spawn().expect("HAProxy must be installed"))
}
