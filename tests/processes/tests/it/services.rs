//! Kills the node's own services one by one. Their data survives, and new nodes can still connect.

use serde_json::{Value, json};
use starlings::nodes::ConnectError;
use starlings::prelude::*;
use starlings::spawning::SpawnError;
use starlings::until;
use starlings_fixtures::{DEADLINE, tcp};

use crate::gossip::{self, Echo, EchoMethods as _, asks};
use crate::shell::Shell;

/// Finds the first entry of a tree with this id. An id that ends with a dash matches as a prefix.
fn find(tree: &Value, id: &str) -> Option<Value> {
    tree.as_array()?.iter().find_map(|line| {
        let found = line["id"].as_str().unwrap();
        if found == id || id.ends_with('-') && found.starts_with(id) {
            Some(line.clone())
        } else {
            find(&line["children"], id)
        }
    })
}

fn pid(shell: &mut Shell, id: &str) -> Option<String> {
    let found = find(&shell.ok("tree"), id)?;
    found["pid"].as_str().map(ToOwned::to_owned)
}

/// Kills a service on a node that has a group member, a name and a cache entry. Checks that existing and new peers still
/// see all three, and that the node receives a new peer's data.
fn survives_the_death_of(id: &str) {
    let (mut a, mut b) = Shell::pair();
    a.ok("cache open c");
    b.ok("cache open c");
    let (me, boss) = (b.text("self"), b.me());
    b.ok("group join g");
    b.ok(&format!("global register boss {me}"));
    b.ok("cache put c k 1");
    a.until("global whereis boss", &json!(boss));
    a.until("group members g", &json!([boss]));
    a.until("cache get c k", &json!(1));
    let before = pid(&mut b, id).unwrap_or_else(|| panic!("{id} is not in the tree"));
    b.ok(&format!("kill {before}"));
    b.until(&format!("info {before}"), &json!(null));

    assert_eq!(b.ok("group local g"), json!([me]));
    assert_eq!(b.ok("global whereis boss"), json!(me));
    assert_eq!(b.ok("cache get c k"), json!(1));
    let mut c = Shell::start("c@localhost");
    c.ok("cache open c");
    c.connect(&b);
    c.until("group members g", &json!([boss]));
    c.until("global whereis boss", &json!(boss));
    c.until("cache get c k", &json!(1));
    c.ok("group join g");
    let (own, deputy) = (c.text("self"), c.me());
    c.ok(&format!("global register deputy {own}"));
    c.ok("cache put c k2 2");
    b.until("group members g", &json!([me, deputy]));
    b.until("global whereis deputy", &json!(deputy));
    b.until("cache get c k2", &json!(2));
    b.ok("cache open another");
    a.ok(&format!("connect b@localhost {}", b.address));
    // `a` and `c` find each other through `b`, their only common peer.
    a.until("nodes", &json!(["b@localhost", "c@localhost"]));
    a.until("group members g", &json!([boss, deputy]));
    let counter = a.text("spawn counter 1 on b@localhost");
    assert_eq!(a.ok(&format!("call {counter} get")), 1);
}

#[test]
fn the_listener_comes_back() {
    survives_the_death_of("listener");
}

#[test]
fn the_sessions_supervisor_comes_back() {
    survives_the_death_of("sessions");
}

#[test]
fn a_session_is_made_again() {
    survives_the_death_of("session-");
}

// promise: node.services: If one of the node's internal services (the actors that replicate groups, names and caches)
// is killed, no group member, name or cache entry is lost.
#[test]
fn the_groups_server_comes_back() {
    survives_the_death_of("groups/default");
}

// promise: node.services
#[test]
fn the_names_server_comes_back() {
    survives_the_death_of("names/default");
}

#[test]
fn the_caches_supervisor_comes_back() {
    survives_the_death_of("caches");
}

// promise: node.services
#[test]
fn a_cache_server_comes_back() {
    survives_the_death_of("server/c");
}

#[test]
fn the_mesh_comes_back() {
    survives_the_death_of("mesh");
}

#[test]
fn the_transport_guard_comes_back() {
    survives_the_death_of("transport");
}

/// The child with this id of a supervisor with this name, if both run.
async fn child(node: &Node, supervisor: &str, id: &str) -> Option<AnyPid> {
    let supervisor = node.pid::<Supervisor>(&node.whereis(supervisor)?);
    let children = supervisor.which_children().await.ok()?;
    children.into_iter().find(|child| child.id == id)?.pid
}

/// Kills a service and waits for its restart. Returns `None` if its supervisor has exited.
async fn kill(node: &Node, supervisor: &str, id: &str) -> Option<AnyPid> {
    let before = child(node, supervisor, id).await?;
    node.kill(&before);
    let after = async || child(node, supervisor, id).await.filter(|after| *after != before);
    let is_settled = async || after().await.is_some() || node.whereis(supervisor).is_none();
    until(DEADLINE, is_settled).await.expect("the service should restart, or its supervisor exit");
    after().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_membership_comes_back() {
    let seed = gossip::start("seed@localhost", &[]).await;
    let seeds = [seed.address().unwrap()];
    let a = gossip::start("a@localhost", &seeds).await;
    for node in [&seed, &a] {
        assert!(kill(node, "starlings.sessions", "membership").await.is_some());
    }
    // Without the membership service, these nodes would not learn of new nodes, or tell them the others' addresses.
    let b = gossip::start("b@localhost", &seeds).await;
    for (from, to) in [(&a, &b), (&b, &a)] {
        let echo = to.spawn::<Echo>("hello".to_owned()).await.unwrap();
        let text = format!("{:?}", echo.any());
        asks(&from.pid(&text.parse().unwrap()), Result::is_ok).await;
    }
}

async fn listening(name: &str) -> Node {
    tcp::start(name).await
}

// promise: node.failed: A node shuts down if its internal services fail permanently.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_whose_services_stop_permanently_shuts_down() {
    for is_killed in [true, false] {
        let (a, b) = (listening("a@localhost").await, listening("b@localhost").await);
        let addresses = [a.address(), b.address()];
        let [to_a, to_b] = addresses.each_ref().map(Option::as_deref);
        a.connect(b.name(), to_b).await.unwrap();
        let echo = b.spawn::<Echo>("hello".to_owned()).await.unwrap();
        let there = a.pid::<Echo>(echo.any());
        let (heard, ended) = (a.monitor(&there), b.monitor(&echo));
        assert!(there.echo().await.is_ok(), "the reply shows that the earlier monitor has arrived");
        if is_killed {
            b.kill(b.system().unwrap());
        } else {
            while kill(&b, "starlings.node", "reports").await.is_some() {}
        }
        assert_eq!(ended.await.reason, ExitReason::Shutdown);
        let reason = heard.await.reason;
        assert!([ExitReason::Shutdown, ExitReason::NoConnection].contains(&reason), "{reason}");
        until(DEADLINE, async || b.actors_count() == 0)
            .await
            .expect("the node's actors should exit");
        until(DEADLINE, async || a.nodes().is_empty())
            .await
            .expect("the peer should see the node go down");
        assert_eq!(b.spawn::<Echo>(String::new()).await, Err(SpawnError::ShuttingDown));
        let again = a.connect(b.name(), to_b).await;
        assert!(again.is_err(), "the node must refuse connections: {again:?}");
        let out = b.connect(a.name(), to_a).await;
        assert!(matches!(out, Err(ConnectError::NoTransport)), "{out:?}");
    }
}
