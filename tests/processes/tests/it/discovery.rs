//! Discovery, mostly tested with nodes in separate processes.

use std::process::{Command, Stdio};

use serde_json::json;
use starlings::discovery::{
    DiscoveryStrategy, Dns, DnsQuery, Hosts, Kubernetes, Machine, Multicast, Rancher,
};
use starlings::prelude::*;
use starlings::until;
use starlings_fixtures::{DEADLINE, free_address, send_signal, skip};
use tokio::time::Instant;

use self::containers::{Containers, ip};
use crate::binary::starlings;
use crate::shell::{COOKIE, Shell};

mod containers;
mod dns;
mod dnsmasq;
mod kubernetes;

/// A port that nobody listens on.
fn free() -> String {
    free_address().to_string()
}

fn start(name: &str, options: &[&str], names: &str) -> Shell {
    Shell::start_named(name, options, COOKIE, ("off", Stdio::null()), names)
}

/// Goal: nodes on one machine connect by name alone, even after the node that ran the port mapper has exited.
// promise: node.machine: Nodes on one machine can connect by name alone, if they listen on loopback or use the
// `machine:` strategy.
#[test]
fn a_name_is_enough_on_one_machine() {
    let names = free();
    let mut first = start("a@localhost", &[], &names);
    let mut b = start("b@localhost", &[], &names);
    let mut c = start("c@localhost", &[], &names);
    assert_eq!(b.ok("connect a@localhost"), true);
    assert_eq!(b.refused("connect nobody@localhost"), "NoAddress");
    first.ok("quit");
    drop(first);
    // On a busy machine, `b` may take some time to register with the next port mapper.
    c.until("connect b@localhost", &json!(true));
    let mut again = start("a@localhost", &[], &names);
    again.until("connect c@localhost", &json!(true));
    b.until("nodes", &json!(["a@localhost", "c@localhost"]));
}

/// Goal: nodes that start at the same moment, configured only with a discovery strategy, all find each other.
// promise: node.discovery: Nodes with a discovery strategy find each other. A strategy never closes a session, even if
// it stops listing the peer.
#[test]
fn nodes_that_start_together_find_each_other() {
    let names = free();
    let start = |name: &'static str| {
        let names = names.clone();
        std::thread::spawn(move || start(name, &["--discover", "machine:"], &names))
    };
    let starting = ["a@localhost", "b@localhost", "c@localhost"].map(start);
    let [mut a, mut b, mut c] = starting.map(|started| started.join().unwrap());
    a.until("nodes", &json!(["b@localhost", "c@localhost"]));
    b.until("nodes", &json!(["a@localhost", "c@localhost"]));
    c.until("nodes", &json!(["a@localhost", "b@localhost"]));
}

/// Goal: while the process that runs the port mapper is paused, existing and new nodes still find each other.
#[test]
fn a_stopped_process_hides_no_other() {
    let names = free();
    let first = start("a@localhost", &[], &names);
    let mut b = start("b@localhost", &[], &names);
    assert_eq!(b.ok("connect a@localhost"), true);
    send_signal(first.process(), "-STOP");
    let mut c = start("c@localhost", &[], &names);
    c.until("connect b@localhost", &json!(true));
    let mut d = start("d@localhost", &[], &names);
    d.until("connect c@localhost", &json!(true));
    send_signal(first.process(), "-CONT");
}

/// Goal: a node on the same machine with a different cookie is logged once, and `connect` reports the mismatch.
#[test]
fn another_cookie_on_the_machine_is_named() {
    let (names, folder) = (free(), tempfile::tempdir().unwrap());
    let other =
        |name| Shell::start_named(name, &[], "another cookie", ("off", Stdio::null()), &names);
    let path = folder.path().join("log");
    let log = Stdio::from(std::fs::File::create(&path).unwrap());
    let _b = other("b@localhost");
    let mut a = Shell::start_named(
        "a@localhost",
        &["--discover", "machine:"],
        COOKIE,
        ("warn", log),
        &names,
    );
    let error = a.ask("connect b@localhost").unwrap_err();
    assert!(error["message"].as_str().unwrap().contains("the cookies differ"), "{error}");
    // A later poll discovers `c`. That poll must not log `b` again.
    let mut lines = Vec::new();
    let mut until_named = |peer: &str| {
        let deadline = Instant::now() + DEADLINE;
        while !lines.iter().any(|line: &String| line.contains(peer)) {
            assert!(Instant::now() < deadline, "{lines:?}");
            a.ok("sleep 5");
            lines = std::fs::read_to_string(&path).unwrap().lines().map(str::to_owned).collect();
        }
        lines.iter().filter(|line| line.contains("peer=b@localhost")).count()
    };
    assert_eq!(until_named("peer=b@localhost"), 1);
    let _c = other("c@localhost");
    assert_eq!(until_named("peer=c@localhost"), 1);
}

/// Goal: each strategy can also be constructed as a value, which reports the equivalent URL.
#[test]
fn strategies_are_values_too() {
    let named: [(&dyn DiscoveryStrategy, &str); 8] = [
        (&Hosts::list("a:1,b:2"), "hosts:a:1,b:2"),
        (&Dns::new("shop", 4040), "dns:shop:4040"),
        (&DnsQuery::srv("_shop._tcp.internal"), "dns:_shop._tcp.internal"),
        (&Kubernetes::service("shop"), "kubernetes:shop"),
        (&Kubernetes::pods("app=shop", 4040), "kubernetes:app=shop:4040"),
        (&Rancher::new(4040), "rancher:4040"),
        (&Multicast::default(), "multicast:"),
        (&Machine, "machine:"),
    ];
    for (strategy, url) in named {
        assert_eq!(strategy.url(), url);
    }
}

/// Goal: nodes that listen on all interfaces find the nodes on their own machine with the `machine:` strategy.
// promise: node.machine
#[tokio::test(flavor = "multi_thread")]
async fn nodes_on_all_interfaces_find_those_of_their_machine() {
    let start = |name| {
        let builder = Node::builder(name).listen("0.0.0.0:0").cookie("a cookie for all interfaces");
        builder.discover("machine:").start()
    };
    let (a, b) = (start("a@localhost").await.unwrap(), start("b@localhost").await.unwrap());
    until(DEADLINE, async || a.nodes() == [b.name().clone()]).await.unwrap();
    until(DEADLINE, async || b.nodes() == [a.name().clone()]).await.unwrap();
}

/// Goal: a node that listens on all interfaces registers an address that every system can dial.
#[tokio::test(flavor = "multi_thread")]
async fn a_node_on_all_interfaces_registers_the_loopback_address() {
    let mapper: std::net::SocketAddr = free().parse().unwrap();
    let builder = Node::builder("a@localhost").cookie("a cookie for all interfaces");
    let _node = builder.listen("0.0.0.0:0").port_mapper(Some(mapper)).start().await.unwrap();

    let is_registered = async || {
        let nodes = starlings::discovery::names_at(mapper).await.unwrap_or_default();
        nodes.iter().any(|node| node.address.starts_with("127.0.0.1:"))
    };
    until(DEADLINE, is_registered).await.unwrap();
}

/// Goal: discovery follows changes to a hosts file. A killed node is found again at its new address, and an invalid
/// address is reported without disconnecting any node.
#[test]
fn a_file_of_hosts_is_followed() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("hosts");
    std::fs::write(&path, "").unwrap();
    let mut a = start("a@localhost", &["--discover", &format!("hosts:{}", path.display())], "off");
    let b = start("b@localhost", &[], "off");
    std::fs::write(&path, format!("# b\r\n{}\r\n", b.address)).unwrap();
    a.until("nodes", &json!(["b@localhost"]));
    drop(b);
    a.until("nodes", &json!([]));
    let b = start("b@localhost", &[], "off");
    std::fs::write(&path, &b.address).unwrap();
    a.until("nodes", &json!(["b@localhost"]));
    for wrong in ["nowhere", "no-at=h:1"] {
        std::fs::write(&path, wrong).unwrap();
        let deadline = Instant::now() + DEADLINE;
        while !a.ok("discovery")[0]["error"].as_str().is_some_and(|error| error.contains(wrong)) {
            assert!(Instant::now() < deadline);
            a.ok("sleep 50");
        }
    }
    assert_eq!(a.ok("nodes"), json!(["b@localhost"]));
}

/// Goal: discovery finds the nodes that a DNS name resolves to.
#[test]
fn a_name_of_the_dns_is_looked_up() {
    let b = start("b@localhost", &[], "off");
    let url = format!("dns://localhost:{}", b.address.rsplit_once(':').unwrap().1);
    let mut a = start("a@localhost", &["--discover", &url], "off");
    assert_eq!(a.ok("ready 30000"), true);
    a.until("nodes", &json!(["b@localhost"]));
    let known = a.ok("discovery");
    assert_eq!(known[0]["nodes"]["b@localhost"], b.address);
    assert_eq!(known[0]["error"], json!(null));
}

impl Containers {
    /// A node that listens on all interfaces of its container.
    fn node(&self, at: usize, options: &[&str]) -> Shell {
        let mut command = Command::new("ip");
        command.args(["netns", "exec", &self.0[at]]).arg(starlings());
        let options = [&["--listen", "0.0.0.0:4040"], options].concat();
        let name = format!("n{at}@shop");
        Shell::start_by(command, &name, &options, COOKIE, ("off", Stdio::null()), "off")
    }
}

/// Goal: nodes that listen on all interfaces all find each other, by the address of one of them or by multicast.
// promise: node.anywhere: Two nodes that listen on all interfaces (`0.0.0.0`) find each other through a third node that
// they both know.
#[test]
fn nodes_in_containers_become_one_mesh() {
    let containers = match Containers::start(|at| format!("10.214.0.{at}/24")) {
        Ok(containers) => containers,
        Err(why) => return skip(format!("no network namespaces here: {why}")),
    };
    for url in ["hosts:10.214.0.1:4040", "multicast:"] {
        let [mut first, mut second, mut third] =
            [1, 2, 3].map(|at| containers.node(at, &["--discover", url]));
        first.until("nodes", &json!(["n2@shop", "n3@shop"]));
        second.until("nodes", &json!(["n1@shop", "n3@shop"]));
        third.until("nodes", &json!(["n1@shop", "n2@shop"]));
    }
}

/// Sequence: two hosts have 45 container networks each, and the network between the hosts is created last.
#[test]
fn multicast_is_heard_on_more_than_twenty_interfaces() {
    let name = |at| format!("starlings-{}-many-{at}", std::process::id());
    let hosts = Containers(vec![name(0), name(1)]);
    if let Err(why) = hosts.0.iter().try_for_each(|host| ip(&format!("netns add {host}"))) {
        return skip(format!("no network namespaces here: {why}"));
    }
    let run = |at: usize, words: &str| ip(&format!("-n {} {words}", name(at))).unwrap();
    for (at, net) in (0..2).flat_map(|at| (0..45).map(move |net| (at, net))) {
        run(at, &format!("link add a{net} up type veth peer name b{net}"));
        run(at, &format!("address add 10.{at}.{net}.1/24 dev a{net}"));
    }
    run(0, &format!("link add last type veth peer name last netns {}", name(1)));
    let [mut first, _second] = [0, 1].map(|at| {
        run(at, &format!("address add 10.214.0.{}/24 dev last", at + 1));
        run(at, "link set last up");
        hosts.node(at, &["--discover", "multicast:"])
    });
    first.until("nodes", &json!(["n1@shop"]));
}
