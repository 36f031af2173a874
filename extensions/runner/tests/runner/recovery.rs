//! `STARLINGS_RECOVERY` decides whether the sessions of a service, and those of the shell, outlive their connections.

use std::process::Stdio;

use starlings::inspection::{Cell, Query};
use starlings::prelude::*;
use starlings::until;
use starlings_fixtures::{DEADLINE, free_address, tcp};
use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};
use tokio::process::Command;
use tokio::sync::watch;

use crate::common::{COOKIE, Service};

/// Values of the variable, each with whether sessions are resumed.
const CASES: [(&str, bool); 3] = [("", true), ("\"Off\"", false), ("detour", true)];

/// Forwards connections to `target`, and closes them whenever `resets` changes.
async fn forward(listener: TcpListener, target: String, resets: watch::Sender<()>) {
    while let Ok((mut from, _)) = listener.accept().await {
        let Ok(mut to) = TcpStream::connect(&target).await else { continue };
        let mut reset = resets.subscribe();
        tokio::spawn(async move {
            tokio::select! {
                _ = reset.changed() => {}
                _ = copy_bidirectional(&mut from, &mut to) => {}
            }
        });
    }
}

/// Connects to `a@localhost` through a proxy, resets the connections, and returns whether the session continues.
async fn is_resumed(address: &str) -> bool {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let proxy = listener.local_addr().unwrap().to_string();
    let resets = watch::Sender::new(());
    tokio::spawn(forward(listener, address.to_owned(), resets.clone()));

    let node = tcp::builder("b@localhost").cookie(COOKIE).hidden().full_mesh(false);
    let node = node.start().await.unwrap();
    let peer = "a@localhost".parse().unwrap();
    until(DEADLINE, async || node.connect(&peer, Some(&proxy)).await.is_ok()).await.unwrap();
    node.report(&peer, Query::new("node")).await.unwrap();

    resets.send_replace(());
    let resumptions = async || {
        let sessions = node.report(node.name(), Query::new("sessions")).await.unwrap();
        sessions.cell(0, "resumptions").cloned()
    };
    until(DEADLINE, async || resumptions().await != Some(Cell::Count(0))).await.unwrap();
    let is_resumed = resumptions().await.is_some();
    node.shutdown().await;
    is_resumed
}

#[tokio::test]
async fn a_service_resumes_unless_the_variable_is_off() {
    for (value, resumes) in CASES {
        let (mut service, listen) = (Service::new("serves"), free_address().to_string());
        service.start(&[
            ("STORE", "memory"),
            ("NODE", "a@localhost"),
            ("LISTEN", &listen),
            ("COOKIE", COOKIE),
            ("RECOVERY", value),
        ]);
        service.ready().await;
        assert_eq!(is_resumed(&listen).await, resumes, "{value}");
    }
}

fn shell(listen: &str, recovery: &str) -> Command {
    let mut shell = Command::new(starlings_processes::binary::starlings());
    shell.env_clear().env("STARLINGS_COOKIE", COOKIE).env("STARLINGS_NAMES", "off");
    shell.env("STARLINGS_RECOVERY", recovery).kill_on_drop(true);
    shell.args(["shell", "--name", "a@localhost", "--listen", listen]);
    shell
}

#[tokio::test]
async fn the_shell_reads_the_variable_too() {
    for (value, resumes) in CASES {
        let listen = free_address().to_string();
        let mut shell = shell(&listen, value);
        let _running = shell.stdin(Stdio::piped()).stdout(Stdio::null()).spawn().unwrap();
        assert_eq!(is_resumed(&listen).await, resumes, "{value}");
    }

    let refusal = shell("127.0.0.1:0", "on").output().await.unwrap();
    let message = String::from_utf8_lossy(&refusal.stderr);
    assert!(!refusal.status.success() && message.contains("STARLINGS_RECOVERY must"), "{message}");
}
