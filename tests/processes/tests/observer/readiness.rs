//! Readiness of a node with tables or peers.

use std::fs;
use std::io::{Read as _, Write as _};
use std::net::TcpListener;

use starlings::nodes::{MembershipConfig, NodeBuilder, NotWorkingKind};
use starlings::pipe::{Credentials, TlsPipe, WebSocketPipe};
use starlings::prelude::*;
use starlings_observer::Observer;

use crate::until;
use starlings_fixtures::{free_address, http::get, world::start_at_once};

const OLD: &str = "the cookie of the old secret";
const NEW: &str = "the cookie of the new secret";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_is_not_ready_while_it_cannot_save_its_tables() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("a.tables");
    let moved = folder.path().join("moved");
    let node =
        Node::builder("a@h").tables(TablesConfig::alone().stored_in(&file)).start().await.unwrap();
    let observing = Observer::new("127.0.0.1:0").start(&node).await.unwrap();
    let ready = || get(&observing.address().to_string(), "/health/ready");
    let table = node.open_table::<u8, u8>("t").await.unwrap();
    table.put(&1, &1).await.unwrap();
    assert_eq!(ready().0, 200);

    fs::rename(&file, &moved).unwrap();
    tokio::spawn(async move { table.put(&1, &2).await });
    until(ready, |(status, body)| *status == 503 && body.contains("a.tables"));
    fs::rename(&moved, &file).unwrap();
    until(ready, |(status, _)| *status == 200);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_voter_without_a_quorum_is_ready() {
    let builder = Node::builder("a@h").cookie("the cookie of this test").port_mapper(None);
    let node = builder
        .tables(TablesConfig::voters(["a@h", "b@h", "c@h"]).in_memory())
        .start()
        .await
        .unwrap();
    let observing = Observer::new("127.0.0.1:0").start(&node).await.unwrap();
    until(|| get(&observing.address().to_string(), "/health/ready").0, |status| *status == 200);
}

fn pod(name: &str, cookie: &str) -> NodeBuilder {
    Node::builder(name).cookie(cookie).listen("127.0.0.1:0").port_mapper(None)
}

fn hosts(nodes: &[&Node]) -> String {
    let addresses: Vec<_> = nodes.iter().filter_map(|node| node.address()).collect();
    format!("hosts:{}", addresses.join(","))
}

/// A pipe with a certificate of a new authority.
fn tls() -> TlsPipe {
    let folder = tempfile::tempdir().unwrap();
    let made = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    let (certificate, key) = (folder.path().join("pem"), folder.path().join("key"));
    fs::write(&certificate, made.cert.pem()).unwrap();
    fs::write(&key, made.signing_key.serialize_pem()).unwrap();
    TlsPipe::new(Credentials::load(&certificate, &key, &certificate).unwrap())
}

fn until_held_back(node: &Node, kind: NotWorkingKind) {
    until(|| node.check_working().err().map(|it| it.kind()), |it| *it == Some(kind));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_with_another_cookie_or_tls_setting_than_its_peer_is_refused() {
    let (plain, secure) = (|name| pod(name, OLD), |name| pod(name, OLD).pipe(tls()));
    for is_discovered in [true, false] {
        for (old, new) in [
            (plain("a@h"), pod("b@h", NEW)),
            (secure("a@h"), plain("b@h")),
            (secure("a@h"), secure("b@h")),
        ] {
            let old = old.start().await.unwrap();
            let new = match is_discovered {
                true => new.discover(hosts(&[&old])),
                false => new.keep_connected("a@h", old.address().unwrap()),
            };
            let new = start_at_once(new).await.unwrap();
            until_held_back(&new, NotWorkingKind::Refused);
            let observing = Observer::new("127.0.0.1:0").start(&new).await.unwrap();
            let (status, body) = get(&observing.address().to_string(), "/health/ready");
            assert!(status == 503 && body.contains("has refused this node"), "{body}");
            tokio::join!(old.shutdown(), new.shutdown());
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_that_share_a_wrong_cookie_do_not_work_but_one_of_them_holds_no_other_back() {
    let a = pod("a@h", OLD).start().await.unwrap();
    let x = pod("x@h", NEW).start().await.unwrap();
    let b = pod("b@h", OLD).discover(hosts(&[&a, &x])).start().await.unwrap();
    until(|| b.check_working().err(), Option::is_none);
    let y = start_at_once(pod("y@h", NEW).discover(hosts(&[&a, &b, &x]))).await.unwrap();
    y.ready().await;
    assert_eq!(y.nodes(), [x.name().clone()]);
    until_held_back(&y, NotWorkingKind::Refused);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_waits_for_a_silent_peer_and_stays_ready_when_it_has_gone() {
    let old = pod("a@h", OLD).start().await.unwrap();
    let (url, address) = (hosts(&[&old]), old.address().unwrap());
    old.shutdown().await;
    let node = pod("b@h", OLD).discover(&url).start().await.unwrap();
    let observing = Observer::new("127.0.0.1:0").start(&node).await.unwrap();
    let ready = || get(&observing.address().to_string(), "/health/ready");
    node.ready().await;
    assert!(ready().1.contains(&address));

    let peer = pod("c@h", OLD).discover(hosts(&[&node])).start().await.unwrap();
    until(|| (ready().0, node.check_working().err()), |it| *it == (200, None));
    peer.shutdown().await;
    until(|| node.nodes(), Vec::is_empty);
    assert_eq!((ready().0, node.check_working()), (200, Ok(())));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn over_tls_the_earlier_of_two_processes_with_one_name_is_not_ready() {
    let (pipe, addresses) = (tls(), [free_address(), free_address()]);
    let found = format!("hosts:{},{}", addresses[0], addresses[1]);
    let replica = |index: usize| {
        pod("a@h", OLD).pipe(pipe.clone()).listen(addresses[index].to_string()).discover(&found)
    };
    let earlier = replica(0).start().await.unwrap();
    let later = replica(1).start().await.unwrap();
    until(|| later.check_working().err(), Option::is_none);
    until_held_back(&earlier, NotWorkingKind::Refused);

    let observing = Observer::new("127.0.0.1:0").start(&earlier).await.unwrap();
    let (status, body) = get(&observing.address().to_string(), "/health/ready");
    assert!(status == 503 && body.contains("the same node name, a@h"), "{body}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_does_not_probe_its_own_listener_where_it_is_listed_by_name() {
    for host in ["127.0.0.1", "localhost"] {
        // The node trusts only another certificate, so it would refuse its own probe.
        let folder = tempfile::tempdir().unwrap();
        let [own, other] =
            [(); 2].map(|()| rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap());
        let [certificate, key, trusted] = ["pem", "key", "ca"].map(|name| folder.path().join(name));
        fs::write(&certificate, own.cert.pem()).unwrap();
        fs::write(&key, own.signing_key.serialize_pem()).unwrap();
        fs::write(&trusted, other.cert.pem()).unwrap();
        let pipe = TlsPipe::new(Credentials::load(&certificate, &key, &trusted).unwrap());

        let port = free_address().port();
        let builder = pod("a@h", OLD).pipe(pipe).listen(format!("0.0.0.0:{port}"));
        let node = builder.discover(format!("hosts:a@h={host}:{port}")).start().await.unwrap();
        until(|| node.check_working().err(), Option::is_none);
        assert_eq!(node.counters().read().refused_connections, 0);
        node.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_wrong_port_or_dns_name_in_the_discovery_settings_is_named() {
    let address = free_address();
    // The resolver rejects a name with an empty label without a query.
    for (found, cause) in [
        (format!("hosts:{address}"), format!("{address} is on this machine")),
        ("dns:shop..invalid:4040".to_owned(), "cannot resolve shop..invalid".to_owned()),
    ] {
        let node = pod("a@h", OLD).discover(found).start().await.unwrap();
        let why = || node.check_working().unwrap_err().to_string();
        until(why, |why| why.contains(&cause) && !why.contains("kubectl"));
        node.shutdown().await;
    }
}

/// Starts a node that listens on `host`, and finds `found`. `PORT` stands for its own port.
async fn on_all_addresses(host: &str, found: &str) -> Node {
    let port = free_address().port().to_string();
    let found = format!("hosts:{}", found.replace("PORT", &port));
    pod("a@h", OLD).listen(format!("{host}:{port}")).discover(found).start().await.unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lone_node_does_not_wait_for_its_own_ipv6_address() {
    for (host, found) in
        [("", "127.0.0.1:PORT,[::1]:PORT"), ("", "[::1]:PORT"), ("[::]", "[::1]:PORT")]
    {
        let node = on_all_addresses(host, found).await;
        until(|| node.check_working().err(), Option::is_none);
        node.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_on_ipv4_that_finds_only_ipv6_addresses_names_the_remedy() {
    let peer = format!("[::1]:{}", free_address().port());
    for (own, is_named) in [("[::1]:PORT", true), ("127.0.0.1:PORT", false)] {
        let node = on_all_addresses("", &format!("{own},{peer}")).await;
        let cause = || node.check_working().unwrap_err().to_string();
        until(cause, |why| why.contains(&peer));
        let why = cause();
        let remedy = node.address().unwrap().replace("0.0.0.0", "[::]");
        assert_eq!(why.contains(&remedy), is_named, "{why}");
        node.shutdown().await;
    }
}

/// The proxy answers with 503, or closes the connection, because the node behind it has not been created yet.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_proxy_without_a_node_behind_it_counts_as_silence() {
    for is_websocket in [true, false] {
        let proxy = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = proxy.local_addr().unwrap();
        std::thread::spawn(move || {
            for mut stream in proxy.incoming().flatten() {
                if stream.read(&mut [0; 4096]).is_ok() && is_websocket {
                    let _ = stream.write_all(b"HTTP/1.1 503 Service Unavailable\r\n\r\n");
                }
            }
        });
        let builder = Node::builder("a@h").cookie(OLD).port_mapper(None);
        let builder = if is_websocket {
            builder.pipe(WebSocketPipe::new()).keep_connected("b@h", format!("ws://{address}"))
        } else {
            builder.pipe(tls()).discover(format!("hosts:{address}"))
        };
        let node = builder.start().await.unwrap();
        node.ready().await;
        until_held_back(&node, NotWorkingKind::Alone);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn with_gossip_a_node_works_only_after_it_has_compared_its_store_with_that_of_a_seed() {
    let seed = pod("a@h", OLD)
        .gossip(MembershipConfig::new([""; 0]))
        .tables(TablesConfig::voters(["a@h"]).in_memory());
    let seed = seed.start().await.unwrap();
    until(|| seed.check_working().err(), Option::is_none);
    let gossip = || MembershipConfig::new(seed.address());
    let other_tables = pod("b@h", OLD)
        .gossip(gossip())
        .tables(TablesConfig::voters(["b@h"]).in_memory())
        .start()
        .await
        .unwrap();
    until_held_back(&other_tables, NotWorkingKind::Store);
    let other_cookie = pod("c@h", NEW).gossip(gossip()).start().await.unwrap();
    until_held_back(&other_cookie, NotWorkingKind::Alone);
    let right = pod("d@h", OLD)
        .gossip(gossip())
        .tables(TablesConfig::voters(["a@h"]).in_memory())
        .start()
        .await
        .unwrap();
    until(|| right.check_working().err(), Option::is_none);
    assert!(other_tables.check_working().is_err());
}
