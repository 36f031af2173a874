//! A third-party DNS server. The tests of `examples/lobby` use this file too.

use std::fs;
use std::net::TcpStream;
use std::os::unix::process::CommandExt as _;
use std::process::{Child, Command, Stdio};

use starlings_fixtures::{DEADLINE, free_address, skip};
use tempfile::TempDir;
use tokio::time::Instant;

/// A DNS server that serves the addresses in a hosts file.
pub(crate) struct Dnsmasq {
    child: Child,
    folder: TempDir,
    pub(crate) address: String,
}

impl Dnsmasq {
    pub(crate) fn is_here() -> bool {
        let is_here =
            Command::new("dnsmasq").arg("--version").stdout(Stdio::null()).status().is_ok();
        if !is_here {
            skip("there is no dnsmasq here");
        }
        is_here
    }

    /// `None` if the program is missing.
    pub(crate) fn start(hosts: &str, options: &[&str]) -> Option<Self> {
        if !Self::is_here() {
            return None;
        }
        let dns =
            Self::start_by(Command::new("dnsmasq"), free_address().to_string(), hosts, options);
        let deadline = Instant::now() + DEADLINE;
        while TcpStream::connect(&dns.address).is_err() {
            assert!(Instant::now() < deadline, "dnsmasq does not answer");
            std::thread::yield_now();
        }
        Some(dns)
    }

    /// Runs `command`, which ends in `dnsmasq`. An IPv6 `address` has no brackets.
    pub(crate) fn start_by(
        mut command: Command,
        address: String,
        hosts: &str,
        options: &[&str],
    ) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let (ip, port) = address.rsplit_once(':').unwrap();
        fs::write(folder.path().join("hosts"), hosts).unwrap();
        command.args(["--keep-in-foreground", "--conf-file=/dev/null", "--bind-interfaces"]);
        command.args(["--no-resolv", "--no-hosts", "--pid-file="]);
        if !options.iter().any(|option| option.starts_with("--local-ttl=")) {
            command.arg("--local-ttl=1");
        }
        command.arg(format!("--listen-address={ip}")).arg(format!("--port={port}"));
        command.arg(format!("--addn-hosts={}", folder.path().join("hosts").display()));
        let child = command.args(options).stderr(Stdio::null()).process_group(0).spawn().unwrap();
        Self { child, folder, address }
    }

    pub(crate) fn set(&self, hosts: &str) {
        fs::write(self.folder.path().join("hosts"), hosts).unwrap();
        let pid = self.child.id().to_string();
        assert!(Command::new("kill").args(["-HUP", &pid]).status().unwrap().success());
    }
}

impl Drop for Dnsmasq {
    fn drop(&mut self) {
        // dnsmasq forks for each TCP connection, and those processes would go on answering.
        let _ =
            Command::new("kill").args(["-KILL", "--", &format!("-{}", self.child.id())]).status();
        let _ = self.child.wait();
    }
}
