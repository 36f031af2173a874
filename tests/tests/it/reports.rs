//! Reports of nodes, of this build and of others, and answers of the kit that come later.

use std::process::{Command, Stdio};
use std::sync::Arc;

use serde_json::json;
use starlings::inspection::{Cell, Inspector, InspectorMethods as _, Query, ReportError};
use starlings::pipe::MemoryNetwork;
use starlings::prelude::*;
use starlings::{Remote, until};
use starlings_replication::{Reports, Server, ServerApart};
use tokio::sync::Semaphore;

use crate::network::{cluster, node};
use crate::shell::{COOKIE, DEADLINE, Shell};

struct Stuck;

#[actor(name = "it.stuck")]
impl Stuck {
    fn init() -> Self {
        Self
    }

    #[cast]
    async fn hang(&mut self) {
        std::future::pending::<()>().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_fullest_mailboxes_of_another_node_are_found() {
    let [a, b] = cluster(&MemoryNetwork::default(), ["a", "b"]).await;
    let mut stuck = Vec::new();
    for waiting in 0..300 {
        let actor = b.spawn::<Stuck>(()).await.unwrap();
        actor.hang().unwrap();
        until(DEADLINE, async || b.actor_info(actor.any()).unwrap().mailbox_len == 0)
            .await
            .unwrap();
        (0..waiting).for_each(|_| actor.hang().unwrap());
        stuck.push(actor);
    }
    let query = Query::new("actors").filter("it.stuck").sort_by("mailbox").limit(2);
    let report = a.report(b.name(), query.clone()).await.unwrap();
    assert_eq!(report.total, 300);
    assert_eq!(
        report.column("mailbox").collect::<Vec<_>>(),
        [&Cell::Count(299), &Cell::Count(298)]
    );
    assert_eq!(b.report(b.name(), query).await.unwrap().cell(0, "pid"), report.cell(0, "pid"));

    let Some(Cell::Pid(fullest)) = report.cell(0, "pid") else { panic!("{report:?}") };
    assert_eq!(fullest, stuck[299].any());
    assert!(!fullest.is_local(), "it is bound to the node that asked");
    assert_eq!(a.report(b.name(), "actors").await.unwrap().rows.len(), 100);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_wrong_query_is_told_what_there_is() {
    let [a, b] = cluster(&MemoryNetwork::default(), ["a", "b"]).await;
    let error = a.report(b.name(), "actor").await.unwrap_err();
    assert!(
        error
            .to_string()
            .starts_with("the node has no such report; its reports are: actors, caches, ")
    );
    let error = a.report(b.name(), Query::new("services").sort_by("size")).await;
    assert!(matches!(error, Err(ReportError::NoColumn { known }) if known[0] == "service"));
    let nobody: NodeId = "nobody@h".parse().unwrap();
    assert_eq!(a.report(&nobody, "node").await, Err(CallError::NoConnection(nobody).into()));
}

/// Goal: an answer that comes later holds up no other, and a node makes few reports at once.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn slow_reports_hold_up_no_other_up_to_a_bound() {
    let [a, b] = cluster(&MemoryNetwork::default(), ["a", "b"]).await;
    let (begun, gate) = (Arc::new(Semaphore::new(0)), Arc::new(Semaphore::new(0)));
    let gates = (Arc::clone(&begun), Arc::clone(&gate));
    Reports::of(&b).add("slow", &["done"], move |_, mut rows| {
        let (begun, gate) = gates.clone();
        async move {
            begun.add_permits(1);
            gate.acquire().await.unwrap().forget();
            rows.push([true.into()]);
            rows
        }
    });
    let mut slow = Vec::new();
    for _ in 0..16 {
        assert!(a.report(b.name(), "node").await.is_ok());
        let (a, b) = (a.clone(), b.name().clone());
        slow.push(tokio::spawn(async move { a.report(&b, "slow").await }));
        begun.acquire().await.unwrap().forget();
    }
    assert_eq!(a.report(b.name(), "node").await, Err(CallError::Overloaded.into()));
    gate.add_permits(16);
    for slow in slow {
        assert_eq!(slow.await.unwrap().unwrap().rows, [[Cell::Flag(true)]]);
    }
    assert!(a.report(b.name(), "node").await.is_ok());
}

#[tokio::test(start_paused = true)]
async fn a_report_that_hangs_or_panics_gives_its_place_back_and_replaces_none() {
    let node = Node::builder("a@h").start().await.unwrap();
    assert!(Reports::of(&node).add("hangs", &[], |_, _| std::future::pending()));
    assert!(Reports::of(&node).add("panics", &[], async |_, _| panic!("on purpose")));
    assert!(!Reports::of(&node).add("node", &[], |_, _| std::future::pending()));
    for _ in 0..20 {
        assert_eq!(node.report(node.name(), "hangs").await, Err(CallError::Timeout.into()));
    }
    let failed = node.report(node.name(), "panics").await;
    assert!(matches!(failed, Err(ReportError::Call(CallError::Down(_)))), "{failed:?}");
    assert_eq!(node.report(node.name(), "node").await.unwrap().total, 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_inspector_sees_what_its_caller_has_sent() {
    let [a, b] = cluster(&MemoryNetwork::default(), ["a", "b"]).await;
    let inspector = a.inspector(b.name()).await.unwrap();
    let stuck = a.pid::<Stuck>(b.spawn::<Stuck>(()).await.unwrap().any());
    for round in 1..=200 {
        (0..10).for_each(|_| stuck.hang().unwrap());
        let info = inspector.info(stuck.any().clone()).await.unwrap().unwrap();
        assert!(info.mailbox_len >= 10 * round - 1);
    }
}

#[tokio::test]
async fn an_added_service_runs_whatever_its_id_and_also_after_it_was_stopped() {
    let node = Node::builder("a@h").start().await.unwrap();
    let start = || starlings_replication::start(&node, spec::<Stuck>(()).id("caches").name("mine"));
    start().await.unwrap();
    let first = node.whereis("mine").unwrap();
    start().await.unwrap();
    assert_eq!(node.whereis("mine"), Some(first));
    let system = node.pid::<Supervisor>(node.system().unwrap());
    system.terminate_child("added/caches".into()).await.unwrap().unwrap();
    start().await.unwrap();
    assert!(node.whereis("mine").is_some());
}

/// Goal: the pid that a node remembers of another node's server does not outlast that server.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_server_that_was_restarted_is_asked_again() {
    let [a, b] = cluster(&MemoryNetwork::default(), ["a", "b"]).await;
    a.report(b.name(), "actors").await.unwrap();
    let before = b.whereis("starlings.reports").unwrap();
    b.kill(&before);
    let is_back = async || b.whereis("starlings.reports").is_some_and(|now| now != before);
    until(DEADLINE, is_back).await.unwrap();
    a.report(b.name(), "actors").await.unwrap();
}

/// Goal: the start and the end of a node wait for no other thread with a timeout, which would be over at once.
#[test]
fn a_node_starts_and_ends_under_a_paused_clock() {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    runtime.enable_all().start_paused(true).build().unwrap().block_on(async {
        let listens = node(&MemoryNetwork::default(), "a").start().await.unwrap();
        for _ in 0..100 {
            listens.inspector(listens.name()).await.unwrap().stats().await.unwrap();
        }
        listens.shutdown().await;
        let alone = Node::builder("a@h").start().await.unwrap();
        assert!(alone.report(alone.name(), "tree").await.unwrap().total > 1);
        assert!(alone.inspector(alone.name()).await.unwrap().tree().await.unwrap().len() > 1);
    });
}

/// The keys must not be changed: nodes that know them are in the field.
#[test]
fn methods_of_inspector_and_servers_have_their_keys() {
    fn keys<A: Remote>() -> Vec<u64> {
        A::methods().iter().map(|method| u64::from_be_bytes(method.key.0)).collect()
    }
    let inspector = [16089624543154733410, 6676284909963357235, 2070934144718185716];
    assert_eq!(keys::<Inspector>(), inspector);
    assert_eq!(keys::<Server>(), [4061710467816963709, 18179345579548102748]);
    assert_eq!(keys::<ServerApart>(), keys::<Server>());
}

/// Method: `b` is the shell that `STARLINGS_SHELL_PEER` names, of an earlier release. Without it, it is that of today
/// without its server of reports.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_of_two_builds_read_the_reports_of_each_other() {
    let earlier = std::env::var_os("STARLINGS_SHELL_PEER");
    let program =
        Command::new(earlier.clone().unwrap_or_else(|| crate::binary::starlings().into()));
    let options = ["--listen", "127.0.0.1:0"];
    let mut b =
        Shell::start_by(program, "b@localhost", &options, COOKIE, ("off", Stdio::null()), "off");
    let a = Node::builder("a@localhost").cookie(COOKIE).port_mapper(None).start().await.unwrap();
    let name: NodeId = "b@localhost".parse().unwrap();
    a.connect(&name, Some(&b.address)).await.unwrap();
    if earlier.is_none() {
        let system = a.on(&name).named::<Supervisor>("starlings.node").await.unwrap();
        system.terminate_child("reports".into()).await.unwrap().unwrap();
    }
    let has = |cells: Vec<&Cell>, text: &str| cells.contains(&&text.into());
    let counts = a.report(&name, "node").await.unwrap();
    assert_eq!(counts.cell(0, "peers"), Some(&Cell::Count(1)));
    assert_eq!(counts.cell(0, "overflows"), Some(&Cell::Empty), "that build does not tell");
    assert!(has(a.report(&name, "tree").await.unwrap().column("id").collect(), "inspector"));
    let services = a.report(&name, "services").await.unwrap();
    assert!(has(services.column("service").collect(), "starlings.names/default"));
    assert!(matches!(a.report(&name, "actors").await, Err(ReportError::NoReport { .. })));

    assert_eq!(b.ok("stats a@localhost")["nodes"], json!(["b@localhost"]));
    let tree = b.ok("tree a@localhost");
    assert!(tree[0]["children"].as_array().unwrap().iter().any(|it| it["id"] == "reports"));
    let root = tree[0]["pid"].as_str().unwrap();
    assert_eq!(b.ok(&format!("info {root}"))["names"], json!(["starlings.node"]));
    let held = b.ok("holdings a@localhost");
    assert!(held.as_array().unwrap().iter().any(|it| it["service"] == "starlings.reports"));
}
