//! Reports of local and remote nodes, and deferred replies in the replication kit.

mod names;
mod progress;

use std::sync::Arc;

use starlings::actors::Remote;
use starlings::commands::{Commands, ServeCommandsError};
use starlings::inspection::{Cell, Query, Report, ReportError};
use starlings::prelude::*;
use starlings::until;
use starlings_fixtures::{DEADLINE, alone, assert_fails, paused};
use starlings_replication::{Reports, Server, ServerApart};
use tokio::sync::Semaphore;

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

struct Cart;

#[actor(name = "it.reports.cart", spawnable = false)]
impl Cart {
    fn init(key: String) -> Result<Self> {
        if key == "broken" { Err(ExitReason::error("no such customer")) } else { Ok(Self) }
    }

    #[call]
    fn ping(&self) {}

    #[call]
    fn crash(&self) {
        panic!("on purpose");
    }
}

/// Returns the counts in these columns of the first row.
fn counts<const N: usize>(report: &Report, columns: [&str; N]) -> [Option<u64>; N] {
    columns.map(|column| {
        let Cell::Count(count) = report.cell(0, column)? else { return None };
        Some(*count)
    })
}

/// Starts a node without a service thread, so that its reports read the paused clock.
async fn on_one_clock() -> Node {
    Node::builder("a@h").without_own_threads().start().await.unwrap()
}

async fn with_tables_on_one_clock() -> Node {
    let builder = Node::builder("a@h").without_own_threads();
    builder.tables(TablesConfig::alone().in_memory()).start().await.unwrap()
}

async fn host_carts(node: &Node) {
    let carts = Keyed::<Cart>::by(|key| key).shards(8).into_child("carts");
    Supervisor::one_for_one().child(carts).start(node).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn the_report_keyed_counts_what_happens_to_the_kinds_that_a_node_hosts() {
    let [a, b] = paused::pair().await;
    host_carts(&b).await;
    let carts = a.keyed::<Cart>("carts");
    for key in ["running", "idle", "crashing"] {
        carts.via(key).call(|cart| cart.ping()).await.unwrap();
    }
    assert!(carts.passivate("idle").await.unwrap());
    carts.via("crashing").call(|cart| cart.crash()).await.unwrap_err();
    let keyed = async || a.report(b.name(), "keyed").await.unwrap();
    let columns = ["shards", "moving", "actors", "starts", "passivations", "crashes", "moves"];
    let expected = [8, 0, 1, 3, 1, 1, 0].map(Some);
    until(DEADLINE, async || counts(&keyed().await, columns) == expected).await.unwrap();
    assert_eq!(keyed().await.column("kind").collect::<Vec<_>>(), [&"carts".into()]);
    assert_eq!(
        a.report(a.name(), "keyed").await.unwrap().total,
        0,
        "this node hosts no keyed actors"
    );

    carts.via("broken").call(|cart| cart.ping()).await.unwrap_err();
    let has_failed = async || counts(&keyed().await, ["failed_starts"]) >= [Some(1)];
    until(DEADLINE, has_failed).await.unwrap();

    host_carts(&a).await;
    until(DEADLINE, async || b.kinds()[0].nodes.len() == 2).await.unwrap();
    b.spread("carts").await;
    let is_even = async || counts(&keyed().await, ["shards", "moves"]) == [Some(4); 2];
    until(DEADLINE, is_even).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn the_report_actor_describes_one_actor_with_all_its_names_and_links() {
    let [a, b] = paused::pair().await;
    let children = ["one", "two", "three"].map(|id| spec::<Stuck>(()).id(id));
    let tree = children.into_iter().fold(Supervisor::one_for_one(), |tree, it| tree.child(it));
    let pid = tree.name("my tree").start(&b).await.unwrap().any().clone();
    let _monitor = b.monitor(&pid);
    let info = b.actor_info(&pid).unwrap();
    assert_eq!(info.links.len(), 3);
    let ask =
        async |text: &str| a.report(b.name(), Query::new("actor").filter(text)).await.unwrap();
    for text in [format!("{pid:?}"), pid.to_string(), a.bind(&pid).to_string()] {
        let actor = ask(&text).await;
        assert_eq!(actor.cell(0, "pid"), Some(&pid.clone().into()), "{text}");
        assert_eq!(actor.cell(0, "type"), Some(&info.type_name.as_str().into()));
        assert_eq!(counts(&actor, ["monitors", "watchers"]), [info.monitors, 1].map(Some));
        let names: Vec<_> = actor.column("name").cloned().collect();
        assert_eq!(names, ["my tree".into(), Cell::Empty, Cell::Empty]);
        let links: Vec<_> = info.links.iter().cloned().map(Cell::from).collect();
        assert_eq!(actor.column("link").cloned().collect::<Vec<_>>(), links);
    }
    let of_another_incarnation = format!("<{}#1.{}>", b.name(), pid.serial());
    let of_another_node = format!("<{}.{}>", a.name(), pid.serial());
    for text in [&of_another_incarnation, &of_another_node, "<0.99999>", "my tree"] {
        assert_eq!(ask(text).await.total, 0, "{text}");
    }
    assert_eq!(a.report(b.name(), "actor").await.unwrap().total, 0);
}

#[tokio::test(start_paused = true)]
async fn the_fullest_mailboxes_of_another_node_are_found() {
    let [a, b] = paused::pair().await;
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
    assert!(!fullest.is_local(), "the pid must be bound to the requesting node");
    assert_eq!(a.report(b.name(), "actors").await.unwrap().rows.len(), 100);
}

#[tokio::test(start_paused = true)]
async fn a_wrong_query_is_told_what_there_is() {
    let [a, b] = paused::pair().await;
    let error = a.report(b.name(), "actress").await.unwrap_err();
    assert!(
        error
            .to_string()
            .starts_with("the node has no such report; its reports are: actor, actors, caches, ")
    );
    let error = a.report(b.name(), Query::new("services").sort_by("size")).await;
    assert!(matches!(error, Err(ReportError::NoColumn { known }) if known[0] == "service"));
    let nobody: NodeId = "nobody@h".parse().unwrap();
    assert_eq!(a.report(&nobody, "node").await, Err(CallError::NoConnection(nobody).into()));
}

/// Goal: a slow report does not delay others, and a node limits how many reports run concurrently.
#[tokio::test(start_paused = true)]
async fn slow_reports_hold_up_no_other_up_to_a_bound() {
    let [a, b] = paused::pair().await;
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
    let node = alone().await;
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

#[tokio::test(start_paused = true)]
async fn an_added_service_runs_whatever_its_id_and_also_after_it_was_stopped() {
    let node = alone().await;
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

/// Goal: a node discards its cached pid of another node's report server when that server exits.
#[tokio::test(start_paused = true)]
async fn a_server_that_was_restarted_is_asked_again() {
    let [a, b] = paused::pair().await;
    a.report(b.name(), "actors").await.unwrap();
    let before = b.whereis("starlings.reports").unwrap();
    b.kill(&before);
    let is_back = async || b.whereis("starlings.reports").is_some_and(|now| now != before);
    until(DEADLINE, is_back).await.unwrap();
    a.report(b.name(), "actors").await.unwrap();
}

/// These keys must not change, because deployed nodes use them.
#[test]
fn methods_of_servers_have_their_keys() {
    fn keys<A: Remote>() -> Vec<u64> {
        A::methods().iter().map(|method| u64::from_be_bytes(method.key.0)).collect()
    }
    assert_eq!(keys::<Server>(), [4061710467816963709, 18179345579548102748]);
    assert_eq!(keys::<ServerApart>(), keys::<Server>());
}

#[tokio::test(start_paused = true)]
async fn a_supervisor_whose_children_are_too_deep_to_list_is_marked() {
    let node = Node::builder("a@test").start().await.unwrap();
    let nest = |inner: starlings::supervision::SupervisorSpec, _| {
        Supervisor::one_for_one().child(inner.into_child("next"))
    };
    (1..20).fold(Supervisor::one_for_one(), nest).start(&node).await.unwrap();
    let tree = node.report(node.name(), Query::new("full_tree").limit(1000)).await.unwrap();
    let rows = tree.column("depth").zip(tree.column("is_silent"));
    let marked = rows.filter(|(_, is_silent)| **is_silent == Cell::Flag(true));
    assert_eq!(marked.map(|(depth, _)| depth).collect::<Vec<_>>(), [&Cell::from(16_u32)]);
}

/// Scripts select columns by name, and no other test reads these.
#[tokio::test(start_paused = true)]
async fn reports_have_their_documented_columns() {
    let [a, b] = paused::pair().await;
    for (name, columns) in [
        ("problems", "is_active is_recent ago since description"),
        ("timings", "failures sum le_0.0001 le_10"),
        ("waits", "waits_for waits_for_key called waited"),
        ("events", "key method is_supervised"),
        ("sessions", "queued detour_age"),
        ("group_members", "pid node"),
    ] {
        let report = a.report(b.name(), name).await.unwrap();
        for column in columns.split(' ') {
            assert!(report.columns.iter().any(|found| found == column), "{name} lacks {column}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_serves_only_one_set_of_commands() {
    let node = alone().await;
    Commands::new().serve(&node).await.unwrap();
    assert_fails!(Commands::new().serve(&node).await, ServeCommandsError::Served);
}
