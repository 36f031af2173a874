//! The settings of three nodes on one machine. In production, your platform sets these variables instead.

use std::fs;
use std::io::{self, Write as _};
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::process::Command;

pub const NODES: [&str; 3] = ["a", "b", "c"];

pub struct LocalCluster {
    /// The address that serves the pages.
    pub host: IpAddr,
    /// The first of nine ports: pages, observers and nodes.
    pub port: u16,
    pub data: PathBuf,
    pub postgres: Option<String>,
}

impl LocalCluster {
    /// Creates the folder of the node with this index, and gives its variables to the command that starts it.
    pub fn configure(&self, command: &mut Command, index: usize) -> io::Result<()> {
        let folder = std::path::absolute(self.data.join(NODES[index]))?;
        fs::create_dir_all(&folder)?;
        match &self.postgres {
            Some(url) => command.env("STARLINGS_STORE", url).env("STARLINGS_TABLES", folder),
            None => command.env("STARLINGS_STORE", folder),
        };
        let names = NODES.map(|name| format!("{name}@localhost"));
        let addresses = [6, 7, 8].map(|offset| format!("127.0.0.1:{}", self.port + offset));
        command
            .env("HTTP", SocketAddr::new(self.host, self.port + index as u16).to_string())
            .env("STARLINGS_NODE", &names[index])
            .env("STARLINGS_VOTERS", names.join(","))
            .env("STARLINGS_LISTEN", &addresses[index])
            .env("STARLINGS_DISCOVER", format!("hosts:{}", addresses.join(",")))
            .env("STARLINGS_NAMES", "off")
            .env("STARLINGS_COOKIE_FILE", self.cookie_file()?)
            .env("STARLINGS_OBSERVER", self.observer(index))
            // A demonstration may always start empty.
            .env("STARLINGS_CREATE", "always")
            .env("STARLINGS_GRACE_PERIOD", "15");
        Ok(())
    }

    pub fn observer(&self, index: usize) -> String {
        format!("127.0.0.1:{}", self.port + 3 + index as u16)
    }

    /// Returns the file of the cluster's secret. The first call creates it, so that only this user can read it.
    fn cookie_file(&self) -> io::Result<PathBuf> {
        let (path, mut new) =
            (self.data.join("cookie"), tempfile::NamedTempFile::new_in(&self.data)?);
        write!(new, "{:032x}", rand::random::<u128>())?;
        match new.persist_noclobber(&path) {
            Err(failed) if failed.error.kind() != io::ErrorKind::AlreadyExists => Err(failed.error),
            _ => std::path::absolute(path),
        }
    }
}
