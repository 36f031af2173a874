//! Kubernetes discovery against a third-party mock of the API server, kmock.

use std::fs;
use std::io::{BufRead as _, BufReader, Write as _};
use std::process::{Command, Stdio};

use rcgen::{CertificateParams, KeyPair};
use serde_json::json;
use starlings_fixtures::skip;

use super::{free, start};

/// Goal: nodes in pods find each other by label, including a pod that starts later.
#[test]
fn pods_find_each_other() {
    let python = std::env::var("STARLINGS_PYTHON").unwrap_or_else(|_| "python3".to_owned());
    let has = Command::new(&python).args(["-c", "import kmock"]).stderr(Stdio::null()).status();
    if !has.is_ok_and(|status| status.success()) {
        return skip(format!("{python} has no kmock"));
    }
    let account = tempfile::tempdir().unwrap();
    let file = |name: &str| account.path().join(name);
    let key = KeyPair::generate().unwrap();
    let own = CertificateParams::new(vec!["127.0.0.1".to_owned()]).unwrap();
    fs::write(file("ca.crt"), own.self_signed(&key).unwrap().pem()).unwrap();
    fs::write(file("key"), key.serialize_pem()).unwrap();
    fs::write(file("namespace"), "shop").unwrap();
    fs::write(file("token"), "token").unwrap();

    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/it/discovery/api_server.py");
    let mut command = Command::new(&python);
    command.arg(script).arg(file("ca.crt")).arg(file("key"));
    let mut server = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    let (mut pods, mut at) = (server.stdin.take().unwrap(), String::new());
    BufReader::new(server.stdout.take().unwrap()).read_line(&mut at).unwrap();
    let at = at.trim();

    let port = free().split_once(':').unwrap().1.to_owned();
    let folder = account.path().display();
    let url = format!("kubernetes:app=shop:{port}?account={folder}&server=127.0.0.1:{at}");
    let mut node = |name: &str, last: u8| {
        writeln!(pods, "{name} 127.0.0.{last}").unwrap();
        let listen = format!("127.0.0.{last}:{port}");
        start(&format!("{name}@shop"), &["--listen", &listen, "--discover", &url], "off")
    };
    let mut a = node("a", 2);
    let mut b = node("b", 3);
    b.until("nodes", &json!(["a@shop"]));
    let mut c = node("c", 4);
    c.until("nodes", &json!(["a@shop", "b@shop"]));
    a.until("nodes", &json!(["b@shop", "c@shop"]));
    let known = a.ok("discovery");
    assert_eq!(known[0]["error"], json!(null), "{known}");
    // The server exits when its stdin is closed.
    drop(pods);
    server.wait().unwrap();
}
