//! The one command that starts all nodes.

use std::io::{BufRead as _, BufReader};
use std::net::TcpListener;
use std::process::{Command, Stdio};

use crate::client::log_in;
use crate::cluster::{Cluster, NODES};
use crate::programs::Process;
use crate::{http, until};

/// Stops the launcher with SIGTERM, because a kill would leave its nodes running.
struct Launcher(Process);

impl Launcher {
    fn start(cluster: &Cluster) -> Self {
        let mut command = cluster.command();
        command.arg(cluster.port.to_string()).stdout(Stdio::piped());
        Self(Process(command.spawn().unwrap()))
    }
}

impl Drop for Launcher {
    fn drop(&mut self) {
        if matches!(self.0.0.try_wait(), Ok(None)) {
            self.0.signal("-TERM");
            let _ = self.0.0.wait();
        }
    }
}

#[test]
fn one_command_starts_three_nodes_restarts_a_killed_one_and_stops_all() {
    let cluster = Cluster::new();
    let mut launcher = Launcher::start(&cluster);
    cluster.wait_until_ready();
    let session = format!("/sessions/{}", log_in(&cluster.address(2), "ada"));

    let mut lines = BufReader::new(launcher.0.0.stdout.take().unwrap()).lines().map(Result::unwrap);
    let page = format!("serves http://{}", cluster.address(2));
    let line = lines.find(|line| line.ends_with(&page)).unwrap();
    let pid = line.split([' ', ',']).nth(3).unwrap();
    assert!(Command::new("kill").args(["-KILL", pid]).status().unwrap().success());

    // The restarted node has its peers' sessions before it answers any request.
    assert!(lines.any(|line| line.ends_with(&page)));
    assert_eq!(http::get(&cluster.address(2), &session), (200, "ada".to_owned()));

    drop(launcher);
    assert_all_stop(&cluster);
}

/// On Windows, a killed process has an exit code, like one that has failed.
#[test]
fn a_node_that_has_served_is_restarted_even_if_it_exits_with_an_error() {
    let cluster = Cluster::new();
    let mut launcher = Launcher::start(&cluster);
    let mut lines = BufReader::new(launcher.0.0.stdout.take().unwrap()).lines().map(Result::unwrap);
    let page = format!("serves http://{}", cluster.address(2));
    let line = lines.find(|line| line.ends_with(&page)).unwrap();
    let pid = line.split([' ', ',']).nth(3).unwrap();
    assert!(Command::new("kill").args(["-KILL", pid]).status().unwrap().success());

    let taken = until(|| TcpListener::bind(cluster.address(2)), Result::is_ok);
    until(|| cluster.log(), |log| log.contains("cannot listen on"));
    drop(taken);
    assert!(lines.any(|line| line.ends_with(&page)));
    cluster.wait_until_ready();
}

#[test]
fn a_port_in_use_stops_all_nodes_with_an_error() {
    let cluster = Cluster::new();
    let _taken = TcpListener::bind(cluster.address(1)).unwrap();
    let mut launcher = Launcher::start(&cluster);

    assert!(!until(|| launcher.0.0.try_wait().unwrap(), Option::is_some).unwrap().success());
    assert!(cluster.log().contains(&format!("cannot listen on {}", cluster.address(1))));
    assert_all_stop(&cluster);
}

fn assert_all_stop(cluster: &Cluster) {
    for node in NODES {
        until(|| http::get(&cluster.address(3 + node), "/health/live").0, |code| *code == 0);
    }
}
