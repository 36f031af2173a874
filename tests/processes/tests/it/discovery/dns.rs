//! DNS discovery against a third-party server, dnsmasq.

use std::fs;
use std::io::{Read as _, Write as _};
use std::net::TcpListener;
use std::path::Path;
use std::process::{Command, Stdio};

use serde_json::json;
use starlings::discovery::StrategyStatus;
use starlings::prelude::*;
use starlings_fixtures::{DEADLINE, skip};

use super::dnsmasq::Dnsmasq;
use super::{Containers, free, ip, start};
use crate::binary::starlings;
use crate::shell::{COOKIE, Shell};

/// Goal: three processes find each other with only a DNS name. One is killed, and is found again at another address.
// promise: node.discovery
#[test]
fn nodes_behind_a_name_find_each_other() {
    let hosts =
        |last| format!("127.0.0.2 shop.test\n127.0.0.3 shop.test\n127.0.0.{last} shop.test\n");
    let Some(dns) = Dnsmasq::start(&hosts(4), &[]) else { return };
    let port = free().split_once(':').unwrap().1.to_owned();
    let url = format!("dns://shop.test:{port}?server={}", dns.address);
    let node = |name: &str, last: u8| {
        let listen = format!("127.0.0.{last}:{port}");
        start(name, &["--listen", &listen, "--discover", &url], "off")
    };
    let (mut a, mut b, c) = (node("a@shop", 2), node("b@shop", 3), node("c@shop", 4));
    a.until("nodes", &json!(["b@shop", "c@shop"]));
    b.until("nodes", &json!(["a@shop", "c@shop"]));
    drop(c);
    a.until("nodes", &json!(["b@shop"]));
    dns.set(&hosts(5));
    let mut c = node("c@shop", 5);
    c.until("nodes", &json!(["a@shop", "b@shop"]));
    a.until("nodes", &json!(["b@shop", "c@shop"]));
}

/// Waits until the node's discovery status satisfies `holds`, and returns that status.
async fn known_once(node: &Node, holds: impl Fn(&[StrategyStatus]) -> bool) -> Vec<StrategyStatus> {
    let waited = starlings::until(DEADLINE, async || holds(&node.discovery())).await;
    let known = node.discovery();
    assert!(waited.is_ok(), "{known:?}");
    known
}

/// Goal: all kinds of DNS responses are parsed, and known addresses are kept when the server fails.
#[tokio::test(flavor = "multi_thread")]
async fn answers_of_all_kinds_are_read() {
    let many = (0..200).map(|at| format!("127.1.0.{at} many.test\n")).collect::<String>();
    let hosts = format!("127.0.0.1 a.test\n::1 a.test\n{many}");
    let records = ["--srv-host=_shop._tcp.test,a.test,1", "--srv-host=_shop._tcp.test,a.test,2"];
    let Some(dns) = Dnsmasq::start(&hosts, &records) else { return };
    let broken = TcpListener::bind("127.0.0.1:0").unwrap();
    let broken_at = broken.local_addr().unwrap();
    std::thread::spawn(move || {
        for stream in broken.incoming() {
            let (mut stream, mut query) = (stream.unwrap(), [0; 512]);
            while let Ok(len @ 5..) = stream.read(&mut query) {
                // Set the flags that follow the length and the id to "response, SERVFAIL".
                (query[4], query[5]) = (0x81, 0x82);
                let _ = stream.write_all(&query[..len]);
            }
        }
    });
    let mut builder = Node::builder("n@localhost").listen("127.0.0.1:0").cookie("secret");
    for name in ["a.test:1", "_shop._tcp.test", "many.test:1", "nobody.test:1"] {
        builder = builder.discover(format!("dns:{name}?server={}", dns.address));
    }
    let node = builder.discover(format!("dns:a.test:1?server={broken_at}")).start().await.unwrap();
    // On a busy machine, a query can time out. The node then repeats it.
    let known = known_once(&node, |known| {
        known[..3].iter().all(|it| it.error.is_none() && !it.places.is_empty())
            && known[0].places.len() == 2
            && known[1].places.len() == 4
            && known[3..].iter().all(|it| it.error.is_some())
    });
    let known = known.await;
    let places = |at: usize| known[at].places.iter().map(|(at, _)| at.as_str()).collect::<Vec<_>>();
    assert_eq!(places(0), ["127.0.0.1:1", "[::1]:1"]);
    assert_eq!(places(1), ["127.0.0.1:1", "127.0.0.1:2", "[::1]:1", "[::1]:2"]);
    assert_eq!(places(2).len(), 200);

    // This name has only IPv4 addresses. For the others, the server can stop between the queries for the two families.
    drop(dns);
    let known = known_once(&node, |known| known[2].error.is_some()).await;
    assert_eq!(known[2].places.len(), 200);
}

/// Goal: SRV records are read from the system's DNS servers, even if there are so many that the response is truncated.
/// The search domains are not applied to their targets.
#[test]
fn the_servers_of_the_system_are_asked() {
    if !Dnsmasq::is_here() {
        return;
    }
    let name = format!("starlings-{}-dns", std::process::id());
    let _namespace = Containers(vec![name.clone()]);
    let make = || {
        ip(&format!("netns add {name}"))?;
        ip(&format!("-n {name} link set lo up"))?;
        // Programs in the namespace see this folder's `resolv.conf` in place of `/etc/resolv.conf`.
        let folder = fs::create_dir_all("/etc/netns").and_then(|()| {
            tempfile::Builder::new().prefix(&name).rand_bytes(0).tempdir_in("/etc/netns")
        });
        let written = folder.and_then(|folder| {
            let as_in_a_pod = "nameserver 127.0.0.1\nsearch other.test\noptions ndots:5\n";
            fs::write(folder.path().join("resolv.conf"), as_in_a_pod)?;
            Ok(folder)
        });
        written.map_err(|error| error.to_string())
    };
    let _folder = match make() {
        Ok(folder) => folder,
        Err::<_, String>(why) => {
            return skip(format!("no network namespaces here: {why}"));
        }
    };
    let within = |program: &Path| {
        let mut command = Command::new("ip");
        command.args(["netns", "exec", &name]).arg(program);
        command
    };
    let all = 1..=60;
    let hosts = all.clone().map(|at| format!("127.0.0.{at} h{at}.shop.test\n"));
    let hosts = hosts.chain(["127.0.0.99 h60.shop.test.other.test\n".to_owned()]);
    let records = all.map(|at| format!("--srv-host=_shop._tcp.test,h{at}.shop.test,4040"));
    let (hosts, records): (String, Vec<_>) = (hosts.collect(), records.collect());
    let records: Vec<_> = records.iter().map(String::as_str).chain(["--local=/test/"]).collect();
    let dnsmasq = within(Path::new("dnsmasq"));
    let _dns = Dnsmasq::start_by(dnsmasq, "127.0.0.1:53".to_owned(), &hosts, &records);
    let node = |name: &str, options: &[&str]| {
        Shell::start_by(within(starlings()), name, options, COOKIE, ("off", Stdio::null()), "off")
    };
    let mut a = node("a@shop", &["--listen", "127.0.0.60:4040"]);
    let mut b = node("b@shop", &["--discover", "dns:_shop._tcp.test"]);
    a.until("nodes", &json!(["b@shop"]));
    let known = b.ok("discovery");
    assert_eq!(known[0]["nodes"]["a@shop"], "h60.shop.test.:4040", "{known}");
}
