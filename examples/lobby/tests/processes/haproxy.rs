//! The lobby under load, with HAProxy between its nodes. These tests take five minutes, so only `.ci/long haproxy` runs them.
//!
//! The lobby has TLS only in a build of the whole workspace.

use std::path::Path;
use std::process::Command;

use starlings_fixtures::{assert_no_mistake_is_logged, secs};
use tempfile::TempDir;
use tokio::time::Instant;

use crate::cluster::{Cluster, NODES};
use crate::crowd::Crowd;
use crate::proxy::Proxy;
use crate::results::{assert_scores_are_kept, await_results};
use crate::until;

const RELOADS: u64 = 30;
const SECONDS_BETWEEN_RELOADS: u64 = 10;

/// Counters that a reload must not change.
const COUNTERS: [&str; 4] =
    ["session_events_total", "calls_failed_total", "messages_lost_total", "errors_total"];

#[test]
#[ignore = "real time"]
fn reloads_end_no_session_and_fail_no_call_over_tcp() {
    reload_under_load(&[]);
}

#[test]
#[ignore = "real time"]
fn reloads_end_no_session_and_fail_no_call_over_tls() {
    let folder = TempDir::new().unwrap();
    make_certificates(folder.path());
    let path = |file| folder.path().join(file).display().to_string();
    reload_under_load(&[
        ("STARLINGS_TLS_CERT_FILE", path("node.pem")),
        ("STARLINGS_TLS_KEY_FILE", path("node.key")),
        ("STARLINGS_TLS_CA_FILE", path("ca.pem")),
    ]);
}

fn reload_under_load(variables: &[(&'static str, String)]) {
    let mut cluster = Cluster::new();
    let mut proxy = Proxy::start(&cluster);
    let hosts = format!("hosts:{}", NODES.map(|node| proxy.address(node)).join(","));
    cluster.variables = NODES.map(|node| {
        let own =
            [("STARLINGS_ADVERTISE", proxy.address(node)), ("STARLINGS_DISCOVER", hosts.clone())];
        [variables, &own].concat()
    });
    cluster.start();

    let crowd = Crowd::start(&cluster);
    crowd.wait_until_all_are_served();
    crowd.lock().refusals.clear();
    let counters = || NODES.map(|node| COUNTERS.map(|name| cluster.metric(node, name, "")));
    let before = counters();

    for reload in 1..=RELOADS {
        let reloaded_at = Instant::now();
        proxy.reload();
        until(|| reloaded_at.elapsed(), |time| *time >= secs(SECONDS_BETWEEN_RELOADS));
        assert_eq!(counters(), before, "{COUNTERS:?} of each node, after reload {reload}");
    }

    // Each reload has broken both sessions of each node.
    let resumptions = NODES.map(|node| cluster.metric(node, "session_resumptions_total", ""));
    assert!(resumptions.iter().all(|count| *count >= 2 * RELOADS), "{resumptions:?}");

    crowd.wait_until_all_are_served();
    crowd.lock().is_resting = true;
    let results = await_results(&cluster, &crowd);
    assert_scores_are_kept(&crowd, &results);
    println!("{} matches; resumptions by node: {resumptions:?}", results.len());

    let seen = crowd.lock();
    assert!(seen.disconnections.is_empty(), "{:?}", seen.disconnections);
    assert!(seen.refusals.is_empty(), "{:?}", seen.refusals);
    assert_no_mistake_is_logged(&cluster.log());
}

/// Makes a certificate authority, and one certificate for the host of all nodes.
fn make_certificates(folder: &Path) {
    for arguments in [
        "req -x509 -newkey ed25519 -nodes -keyout ca.key -subj /CN=authority -days 1 -out ca.pem",
        "req -newkey ed25519 -nodes -keyout node.key -subj /CN=lobby -addext subjectAltName=DNS:localhost -out csr",
        "x509 -req -in csr -CA ca.pem -CAkey ca.key -days 1 -copy_extensions copyall -out node.pem",
    ] {
        let mut openssl = Command::new("openssl");
        let output = openssl.current_dir(folder).args(arguments.split(' ')).output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    }
}
