//! Gossip membership, tested with nodes in one process and datagrams over loopback.

use std::time::Duration;

use starlings::actors::CallError;
use starlings::nodes::MembershipConfig;
use starlings::prelude::*;
use starlings_fixtures::tcp;
use starlings_fixtures::world::start_at_once;
use tokio::time::{Instant, sleep};

pub(crate) struct Echo(String);

#[actor(name = "it.echo")]
impl Echo {
    fn init(what: String) -> Self {
        Self(what)
    }

    #[call]
    fn echo(&self) -> String {
        self.0.clone()
    }
}

/// A node that finds the others through `seeds`, ten times as fast as by default. It does not connect to them at its start.
pub(crate) async fn start(name: &str, seeds: &[String]) -> Node {
    let mut gossip = MembershipConfig::new(seeds);
    gossip.timings.probe_interval = Duration::from_millis(100);
    gossip.timings.probe_timeout = Duration::from_millis(50);
    gossip.timings.gossip_interval = Duration::from_millis(20);
    gossip.timings.rejoin_interval = Duration::from_millis(500);
    start_at_once(tcp::builder(name).gossip(gossip)).await.unwrap()
}

/// Calls `echo` until the result satisfies `is_met`.
pub(crate) async fn asks(
    echo: &Pid<Echo>,
    is_met: impl Fn(&std::result::Result<String, CallError>) -> bool,
) {
    let deadline = Instant::now() + Duration::from_secs(20);
    loop {
        let answer = echo.echo().timeout(Duration::from_secs(2)).await;
        if is_met(&answer) {
            return;
        }
        assert!(Instant::now() < deadline, "the last answer is {answer:?}");
        sleep(Duration::from_millis(5)).await;
    }
}

// promise: node.gossip: With gossip, nodes that share a seed node can reach each other's pids, and after their start they
// connect when the first message is sent.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_that_share_a_seed_reach_each_others_pids_on_demand() {
    let seed = start("seed@localhost", &[]).await;
    let seeds = [seed.address().unwrap()];
    let (a, b) = (start("a@localhost", &seeds).await, start("b@localhost", &seeds).await);
    let echo = b.spawn::<Echo>("hello".to_owned()).await.unwrap();
    let text = format!("{:?}", echo.any());
    let from_a: Pid<Echo> = a.pid(&text.parse().unwrap());
    assert!(a.nodes().is_empty() && b.nodes().is_empty(), "no node should be connected yet");
    asks(&from_a, Result::is_ok).await;
    assert_eq!(a.nodes(), [b.name().clone()], "only the node in use should be connected");
    assert!(seed.nodes().is_empty());
    // A node that has left is forgotten, so there is no address to dial.
    b.shutdown().await;
    let gone = |answer: &std::result::Result<String, CallError>| {
        matches!(answer, Err(CallError::NoConnection(_)))
    };
    asks(&from_a, gone).await;
}

/// The number of nodes, and the index offsets of the nodes that each one calls.
const NODES: usize = if cfg!(starlings_long) { 80 } else { 40 };
const CALLED: [usize; 2] = [1, 7];

/// Goal: in a large cluster, a node holds only the sessions that it uses, and none when it is idle. Pids work regardless.
/// Method: each node calls two others, and so is called by two.
// promise: node.gossip
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn many_nodes_hold_the_sessions_that_they_use() {
    let start = async |place: usize, seeds: &[String]| {
        let mut gossip = MembershipConfig::new(seeds);
        gossip.timings.gossip_interval = Duration::from_millis(100);
        let builder = Node::builder(&format!("n{place}@localhost")).listen("127.0.0.1:0");
        let builder = builder
            .cookie(starlings_fixtures::COOKIE)
            .gossip(gossip)
            .close_idle(Duration::from_secs(1));
        start_at_once(builder).await.unwrap()
    };
    let mut nodes = vec![start(0, &[]).await];
    let seeds = [nodes[0].address().unwrap()];
    for place in 1..NODES {
        nodes.push(start(place, &seeds).await);
    }
    let mut called = Vec::new();
    for (place, node) in nodes.iter().enumerate() {
        let echo = node.spawn::<Echo>(place.to_string()).await.unwrap();
        for before in CALLED {
            let caller = &nodes[(place + NODES - before) % NODES];
            called.push(caller.pid::<Echo>(&format!("{:?}", echo.any()).parse().unwrap()));
        }
    }
    let holds_no_others = || {
        for (place, node) in nodes.iter().enumerate() {
            let used = CALLED.iter().flat_map(|by| [place + by, place + NODES - by]);
            let used: Vec<_> = used.map(|place| nodes[place % NODES].name().clone()).collect();
            assert!(node.nodes().iter().all(|peer| used.contains(peer)), "{:?}", node.nodes());
        }
    };
    for _ in 0..2 {
        for echo in &called {
            asks(echo, Result::is_ok).await;
            holds_no_others();
        }
        let deadline = Instant::now() + Duration::from_secs(30);
        while nodes.iter().any(|node| !node.nodes().is_empty()) {
            assert!(Instant::now() < deadline, "unused sessions are still open");
            sleep(Duration::from_millis(50)).await;
        }
    }
}

/// Goal: names and groups work in a cluster without permanent sessions, and a node that publishes nothing adds no
/// session.
// promise: node.gossip-facts: With gossip, a node that has names, group members, caches, subscriptions or presence
// entries connects to all other nodes of the cluster, so that every node receives this data.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn names_and_groups_reach_all_nodes_that_know_each_other_by_gossip() {
    let seed = start("seed@localhost", &[]).await;
    let seeds = [seed.address().unwrap()];
    let mut nodes = vec![seed];
    for index in 0..5 {
        nodes.push(start(&format!("n{index}@localhost"), &seeds).await);
    }
    let (first, last) = (&nodes[1], &nodes[5]);
    let echo = first.spawn::<Echo>("hello".to_owned()).await.unwrap();
    first.names().claim("echo", &echo).without_waiting().unwrap();
    last.groups().join("echoes", &last.spawn::<Echo>("hi".to_owned()).await.unwrap()).unwrap();
    let deadline = Duration::from_secs(20);
    for node in &nodes {
        let knows_both = async || {
            node.names().whereis("echo").is_some() && node.groups().members("echoes").len() == 1
        };
        starlings::until(deadline, knows_both).await.unwrap();
    }
    assert!(!nodes[2].nodes().contains(nodes[3].name()), "neither of them shares anything");
    let found = nodes[2].names().find::<Echo>("echo").unwrap();
    assert_eq!(found.echo().await.unwrap(), "hello");
}

/// Goal: a node that joins through one seed knows the names on the seed's peers when it is ready, with gossip and with the
/// mesh. Otherwise it would start a second instance of a singleton.
// promise: node.ready
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_ready_node_knows_the_names_on_nodes_that_it_only_heard_of() {
    for has_gossip in [true, false] {
        let join = async |name: &str, seed: Option<&Node>| {
            let mut builder = tcp::builder(name);
            let address = seed.map(|seed| seed.address().unwrap());
            if has_gossip {
                builder = builder.gossip(MembershipConfig::new(address));
            } else if let Some(address) = address {
                builder = builder.keep_connected("seed@localhost", address);
            }
            let node = builder.start().await.unwrap();
            node.ready().await;
            node
        };
        let seed = join("seed@localhost", None).await;
        let host = join("host@localhost", Some(&seed)).await;
        let one = host.spawn::<Echo>(String::new()).cluster_name("one").await.unwrap();
        for round in 0..5 {
            let node = join(&format!("n{round}@localhost"), Some(&seed)).await;
            assert_eq!(node.names().whereis("one").as_ref(), Some(one.any()), "{has_gossip}");
            node.shutdown().await;
        }
    }
}
