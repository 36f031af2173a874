//! The one command that starts all nodes.

use std::io::{BufRead as _, BufReader};
use std::net::TcpListener;
use std::process::{Command, Stdio};

use crate::client::Client;
use crate::cluster::Cluster;
use crate::programs::Process;
use crate::servers::{self, PostgresServer};
use crate::{http, until};

#[test]
fn one_command_starts_three_nodes_restarts_a_killed_one_and_stops_all() {
    let cluster = Cluster::new(None);
    let mut launcher = Process(cluster.command().stdout(Stdio::piped()).spawn().unwrap());
    cluster.wait_until_ready();
    let ada = Client::sign_up(&cluster.address(0), "ada");
    assert_eq!(ada.open(&cluster.address(1), "vase", "a vase", 600), 200);

    let mut lines = BufReader::new(launcher.0.stdout.take().unwrap()).lines().map(Result::unwrap);
    let line = lines.find(|line| line.starts_with("node c, process ")).unwrap();
    let pid = line.split([' ', ':']).nth(3).unwrap();
    assert!(Command::new("kill").args(["-KILL", pid]).status().unwrap().success());
    until(|| http::get(&cluster.address(2), "/").0, |status| *status == 0);
    // The first restart fails, which must not stop the other nodes.
    let taken = until(|| TcpListener::bind(cluster.address(2)), Result::is_ok);
    until(|| cluster.log(), |log| log.contains("cannot listen on"));
    drop(taken);
    until(|| ada.bid(&cluster.address(2), "vase", 10), |status| *status == 200);

    launcher.signal("-TERM");
    assert!(until(|| launcher.0.try_wait().unwrap(), Option::is_some).unwrap().success());
    (0..3).for_each(|node| assert_eq!(http::get(&cluster.address(node), "/").0, 0));
}

#[test]
fn a_port_in_use_stops_all_nodes_with_an_error() {
    let cluster = Cluster::new(None);
    let _taken = TcpListener::bind(cluster.address(1)).unwrap();
    let mut launcher = Process(cluster.command().spawn().unwrap());
    assert!(!until(|| launcher.0.try_wait().unwrap(), Option::is_some).unwrap().success());
    assert!(cluster.log().contains(&format!("cannot listen on {}", cluster.address(1))));
    assert_eq!(http::get(&cluster.observer(0), "/health/live").0, 0);
}

#[tokio::test]
async fn postgres_is_not_revealed_and_is_refused_with_another_folder() {
    let Some(server) = PostgresServer::start_empty().await else { return };
    let url = Some(servers::url(server.address));
    let mut cluster = Cluster::new(url.clone());
    let mut launcher = Process(cluster.command().stdout(Stdio::piped()).spawn().unwrap());
    cluster.wait_until_ready();

    let mut lines = BufReader::new(launcher.0.stdout.take().unwrap()).lines().map(Result::unwrap);
    let line = lines.next().unwrap();
    let pid = line.split([' ', ':']).nth(3).unwrap();
    if let Ok(arguments) = std::fs::read_to_string(format!("/proc/{pid}/cmdline")) {
        assert!(!arguments.contains("postgres://"));
    }

    server.kill().await;
    let (status, text) = http::get(&cluster.address(0), "/auctions");
    assert_eq!(status, 503);
    assert_eq!(text, "the service is unavailable, and the request may have taken effect");
    assert!(cluster.log().contains("a request has failed: the store is unavailable"));

    launcher.signal("-TERM");
    until(|| launcher.0.try_wait().unwrap(), Option::is_some);
    cluster.postgres = None;
    assert_is_refused(&cluster);

    // Beside the running cluster, this one would only have waited.
    server.boot().await;
    assert_is_refused(&Cluster::new(url));
}

fn assert_is_refused(cluster: &Cluster) {
    let mut launcher = Process(cluster.command().spawn().unwrap());
    assert!(!until(|| launcher.0.try_wait().unwrap(), Option::is_some).unwrap().success());
    assert!(cluster.log().contains("do not belong together"));
}
