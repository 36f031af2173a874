//! Starts three members of etcd on loopback, with their default settings.

use std::net::{SocketAddr, TcpListener};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use super::client::Client;
use crate::child::Result;

const MEMBERS: usize = 3;

/// The time that the members get to elect a leader and to open their streams to each other.
const START_TIME: Duration = Duration::from_millis(2500);

/// The members are killed when this value is dropped.
pub struct Members(Vec<Member>);

struct Member {
    process: Child,
    /// Where the member listens for clients.
    address: SocketAddr,
}

impl Members {
    pub fn start(folder: &Path) -> Result<Self> {
        let addresses = free_addresses(2 * MEMBERS)?;
        let (for_clients, for_peers) = addresses.split_at(MEMBERS);
        let name = |index: usize| format!("member{index}");
        let url = |address: SocketAddr| format!("http://{address}");
        let cluster: Vec<_> = (0..MEMBERS)
            .map(|index| format!("{}={}", name(index), url(for_peers[index])))
            .collect();
        let mut members = Vec::new();
        for (index, (&address, &peer)) in for_clients.iter().zip(for_peers).enumerate() {
            let process = Command::new("etcd")
                .args(["--name", &name(index)])
                .arg("--data-dir")
                .arg(folder.join(name(index)))
                .args(["--listen-client-urls", &url(address)])
                .args(["--advertise-client-urls", &url(address)])
                .args(["--listen-peer-urls", &url(peer)])
                .args(["--initial-advertise-peer-urls", &url(peer)])
                .args(["--initial-cluster", &cluster.join(",")])
                .stdin(Stdio::null())
                .stdout(Stdio::null())
                .stderr(Stdio::null())
                .spawn()?;
            members.push(Member { process, address });
        }
        Ok(Self(members))
    }

    /// Waits until the cluster has started, and returns one connection to each member.
    pub async fn connect(&self) -> Result<Vec<Client>> {
        tokio::time::sleep(START_TIME).await;
        let mut clients = Vec::new();
        for Member { address, .. } in &self.0 {
            let client = Client::connect(*address).await;
            let client =
                client.map_err(|why| format!("etcd has not started at {address}: {why}"))?;
            // This linearizable read succeeds only once there is a leader.
            client.count_keys().await?;
            clients.push(client);
        }
        Ok(clients)
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        // The member may already have exited.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// The ports are free again once the listeners are dropped, and are unlikely to be taken immediately.
fn free_addresses(count: usize) -> std::io::Result<Vec<SocketAddr>> {
    let listeners = (0..count).map(|_| TcpListener::bind("127.0.0.1:0"));
    let listeners = listeners.collect::<std::io::Result<Vec<_>>>()?;
    listeners.iter().map(TcpListener::local_addr).collect()
}
