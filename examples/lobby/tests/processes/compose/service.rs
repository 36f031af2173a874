//! Starts and stops the replicas of the service, in the order in which Compose does.

use std::collections::BTreeMap;
use std::fs;
use std::net::SocketAddr;
use std::process::Command;

use tempfile::TempDir;
use tokio::time::Instant;

use super::container::Container;
use super::files;
use super::network::{Family, Network};
use crate::{metrics, until};

pub struct Service {
    /// The running replicas, by their numbers.
    replicas: BTreeMap<usize, Container>,
    network: Network,
    /// The project's folder, which also has the logs.
    folder: TempDir,
}

impl Service {
    /// Follows the Compose file's opening comment, as a user whose files are private by default.
    pub fn new(family: Family) -> Self {
        let folder = TempDir::new().unwrap();
        let script = format!("umask 077\n{}", files::preparation());
        let prepared = Command::new("sh").args(["-ec", &script]).current_dir(&folder).status();
        assert!(prepared.unwrap().success());

        Self { replicas: BTreeMap::new(), network: Network::new(family), folder }
    }

    /// Starts these replicas together, and waits until all that run are healthy and connected.
    pub fn start(&mut self, replicas: &[usize]) {
        self.network.attach_only(&[&self.running(), replicas].concat());
        for replica in replicas {
            let container = Container::start(&self.network, *replica, self.folder.path());
            self.replicas.insert(*replica, container);
        }
        self.wait_until_settled();
    }

    pub fn kill(&mut self, replica: usize) {
        drop(self.replicas.remove(&replica).unwrap());
        self.network.attach_only(&self.running());
        self.wait_until_settled();
    }

    /// Stops these replicas together. Each must become unhealthy, and exit with success before Docker would kill it.
    pub fn stop(&mut self, replicas: &[usize]) {
        let deadline = Instant::now() + files::grace_period();
        let mut stopping =
            Vec::from_iter(replicas.iter().map(|it| self.replicas.remove(it).unwrap()));
        for Container(process) in &stopping {
            process.signal("-TERM");
        }

        for container in &mut stopping {
            let failure = || container.check_health().err().unwrap_or_default();
            until(failure, |output| output.contains("the node is shutting down"));
        }
        for Container(process) in &mut stopping {
            assert!(until(|| process.0.try_wait().unwrap(), Option::is_some).unwrap().success());
        }
        assert!(Instant::now() < deadline, "Docker would have killed a replica");

        self.network.attach_only(&self.running());
        self.wait_until_settled();
    }

    /// The address of a replica's page.
    pub fn page(&self, replica: usize) -> String {
        self.address(replica, "HTTP")
    }

    pub fn metric(&self, replica: usize, name: &str, label: &str) -> u64 {
        metrics::sum(&self.address(replica, "STARLINGS_OBSERVER"), name, label)
    }

    fn wait_until_settled(&mut self) {
        for container in self.replicas.values_mut() {
            until(|| container.check_health(), Result::is_ok).unwrap();
        }
        for replica in self.running() {
            until(
                || self.metric(replica, "peers", ""),
                |peers| peers + 1 == self.replicas.len() as u64,
            );
        }
    }

    fn running(&self) -> Vec<usize> {
        self.replicas.keys().copied().collect()
    }

    fn address(&self, replica: usize, variable: &str) -> String {
        let listen: SocketAddr = files::variable(variable).parse().unwrap();
        SocketAddr::new(self.network.family.address(replica), listen.port()).to_string()
    }
}

impl Drop for Service {
    fn drop(&mut self) {
        if std::thread::panicking() {
            for replica in 1..=files::replicas() {
                let log = fs::read_to_string(self.folder.path().join(format!("log-{replica}")));
                println!("the replica {replica} has logged:\n{}", log.unwrap_or_default());
            }
        }
    }
}
