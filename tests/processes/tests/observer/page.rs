//! Tests of the page beyond those in `questions`: untrusted text, silent nodes, many nodes, the saved file, and
//! screenshots.

use std::fs;
use std::time::Duration;

use serde_json::json;
use starlings::pipe::MemoryNetwork;
use starlings::prelude::*;
use starlings_fixtures::DEADLINE;
use starlings_observer::Observer;

use crate::browser::Browser;
use crate::programs::Process;
use crate::prometheus::value;
use crate::shop::{Shop, shell};
use crate::until;

const MARKUP: &str = "</script><img src=x onerror=window.hit=1>$&";
const TABS: [(&str, &str); 10] = [
    ("Actors", "#actors"),
    ("Supervision", "#tree"),
    ("Names", "#names"),
    ("Memory", "#memory"),
    ("Groups", "#groups"),
    ("Problems", "#losses"),
    ("Sessions", "#sessions"),
    ("Events", "#events"),
    ("Reports", "#report"),
    ("Cluster", "#nodes"),
];

/// The views of the parts that a shop does not use. Their tabs are hidden, but their addresses work.
const UNUSED_VIEWS: [(&str, &str); 5] = [
    ("keyed", "#keys"),
    ("durable", "#messages"),
    ("caches", "#caches"),
    ("tables", "#members"),
    ("jobs", "#queues"),
];

// promise: observer.text: Names and exit reasons are shown as text, never interpreted as HTML, both on the page and in
// its saved file.
#[test]
fn a_name_that_is_a_script_stays_text_also_in_the_saved_file() {
    let shop = Shop::start("shop@a", None);
    shop.ok(&format!("make name {}", json!(MARKUP)));
    (0..3).for_each(|_| shop.fail_prices(MARKUP));
    let Some(page) = Browser::open(&shop.url) else { return };
    let look_at_all = || {
        page.shows("#findings", &[MARKUP]);
        for (view, part) in UNUSED_VIEWS {
            page.run(&format!("location.hash = 'view={view}'"));
            page.shows(part, &[]);
        }
        for (tab, part) in TABS {
            page.click(tab);
            page.shows(
                part,
                if ["Supervision", "Names", "Events"].contains(&tab) { &[MARKUP] } else { &[] },
            );
            assert_eq!(page.run("return [window.hit, document.images.length]"), json!([null, 0]));
        }
        page.click("Reports");
        page.click("orders");
        page.shows("#report", &["A-1", "1,250"]);
        assert_eq!(page.errors(), json!([]));
    };
    look_at_all();
    assert!(!page.run("return location.href").as_str().unwrap().contains(shop.token()));

    page.click("Save as file");
    let files = || fs::read_dir(page.folder.path()).unwrap().map(|entry| entry.unwrap().path());
    let file =
        until(|| files().find(|it| it.extension().is_some_and(|it| it == "html")), Option::is_some)
            .unwrap();
    assert!(!fs::read_to_string(&file).unwrap().contains(shop.token()));
    page.go(&format!("file://{}", file.display()));
    drop(shop);
    page.shows("footer", &["Saved from shop@a"]);
    look_at_all();
}

#[test]
fn the_shell_and_the_page_show_the_labels_of_each_node() {
    let a = Shop::start("shop@a", None);
    let b = Shop::with_labels("shop@b", Some(&a), " zone = eu-1a, role=gpu,");
    let labels = json!({"role": "gpu", "zone": "eu-1a"});
    until(|| a.ok("report node"), |node| node["rows"][0]["peers"] == 1);
    assert_eq!(b.ok("labels"), labels);
    assert_eq!(a.ok("labels shop@b"), labels);
    assert_eq!(a.ok("labels"), json!({}));

    let Some(page) = Browser::open(&a.url) else { return };
    page.shows("#nodes", &["shop@a", "shop@b", "role=gpu,zone=eu-1a"]);
    let cells = "return [...document.querySelectorAll('#nodes td[data-key=labels]')].map(it => it.textContent)";
    assert_eq!(page.run(cells), json!(["–", "role=gpu,zone=eu-1a"]));
    assert_eq!(page.errors(), json!([]));
}

#[test]
#[ignore = "very slow"]
fn a_node_that_is_paused_is_silent_and_holds_up_no_other() {
    let [a, b, _c] = Shop::three();
    let Some(page) = Browser::open(&a.url) else { return };
    page.shows("#summary", &["Connected and healthy"]);
    b.process.signal("-STOP");
    page.shows("#findings", &["shop@b does not answer"]);
    page.click("Actors");
    page.shows("#actors", &["<shop@c.", "No answer from shop@b"]);
    b.process.signal("-CONT");
    page.click("Cluster");
    page.shows("#summary", &["Connected"]);
    drop(a);
    page.shows("#notice", &["The observer does not answer"]);
}

#[test]
fn a_wrong_token_is_told_and_a_hidden_tab_asks_nothing() {
    let shop = Shop::start("shop@a", None);
    let Some(page) = Browser::open(&format!("http://{}/#token=wrong", shop.observer())) else {
        return;
    };
    page.shows("#notice", &["The token is missing or wrong"]);
    page.go(&shop.url);
    page.shows("#summary", &["Connected and healthy"]);
    // Hide the tab for three polling intervals, measured by the page's own clock.
    let script = "const done = arguments[0], asked = () => performance.getEntriesByType('resource').filter(it => it.startTime > since).length;
        const hide = value => { Object.defineProperty(document, 'hidden', { value, configurable: true }); document.dispatchEvent(new Event('visibilitychange')); };
        hide(true);
        const since = performance.now();
        setTimeout(() => { done(asked()); hide(false); }, 3 * POLL_MS);";
    assert_eq!(page.post("/execute/async", &json!({"script": script, "args": []})), 0);
    shop.ok("make drops");
    page.shows("#findings", &["found a full mailbox"]);
}

#[test]
fn observe_finds_all_nodes_by_one_and_sees_both_sides_of_a_partition() {
    let [a, b, c] = Shop::three();
    let (_observe, url) = observe(&[&a]);
    let Some(page) = Browser::open(&url) else { return };
    page.shows("#summary", &["Connected and healthy", "3\nnodes"]);
    assert_eq!(
        b.ok("report node")["rows"][0]["peers"],
        2,
        "the observing node must not count as a peer"
    );
    c.ok("make cut shop@a; make cut shop@b");
    page.shows(
        "#findings",
        &[
            "shop@a and shop@c have had no session",
            "shop@b and shop@c have had no session",
            "shop@c says Disconnected",
        ],
    );
}

#[test]
fn observe_finds_the_other_nodes_while_a_page_keeps_their_sessions_cached() {
    let a = Shop::start("shop@a", None);
    let (_observe, url) = observe(&[&a]);
    let Some(page) = Browser::open(&url) else { return };
    page.shows("#summary", &["Connected and healthy", "1\nnodes"]);
    let _b = Shop::start("shop@b", Some(&a));
    page.shows("#summary", &["Connected and healthy", "2\nnodes"]);
}

#[test]
fn parts_that_have_started_apart_are_not_whole() {
    let (a, x) = (Shop::start("shop@a", None), Shop::start("shop@x", None));
    let _b = Shop::start("shop@b", Some(&a));
    let (_observe, url) = observe(&[&a, &x]);
    let Some(page) = Browser::open(&url) else { return };
    page.shows("#findings", &["split into 2 parts", "shop@a, shop@b | shop@x"]);
    // `x` has no peer that could report its loss.
    drop(x);
    page.shows("#findings", &["shop@x cannot be reached from this observer"]);
    page.shows("#summary", &["Degraded: 1 of 3"]);
}

#[test]
fn observe_finds_the_others_again_without_the_node_that_it_was_given() {
    let [a, b, c] = Shop::three();
    let (_observe, url) = observe(&[&a]);
    let Some(page) = Browser::open(&url) else { return };
    page.shows("#summary", &["Connected and healthy", "3\nnodes"]);
    drop(a);
    for shop in [&b, &c] {
        assert_eq!(shop.ok("make cut observe@localhost"), true);
    }
    for shop in [&b, &c] {
        until(|| shop.ok("nodes filter observe@")["total"].take(), |total| *total == 1);
    }
    page.shows("#findings", &["shop@a has been gone"]);
}

#[test]
fn observe_drops_a_node_that_is_forgotten() {
    let [a, _b, c] = Shop::three();
    let (_observe, url) = observe(&[&a]);
    let Some(page) = Browser::open(&url) else { return };
    page.shows("#summary", &["Connected and healthy", "3\nnodes"]);
    drop(c);
    page.shows("#findings", &["shop@c has been gone"]);
    until(|| a.ask_as(&[], "forget shop@c"), |answer| answer["value"] == true);
    page.shows("#summary", &["Connected and healthy", "2\nnodes"]);

    let (address, token) = url.trim_start_matches("http://").split_once("/#token=").unwrap();
    let head = format!(
        "GET /api/report?name=node HTTP/1.1\r\nHost: {address}\r\nAuthorization: Bearer {token}"
    );
    until(
        || starlings_fixtures::http::send(address, &head, "").unwrap().2,
        |it| it.contains(r#""unreached":{}"#),
    );
}

/// Starts `starlings observe` with these nodes, and returns the process and its URL.
fn observe(shops: &[&Shop]) -> (Process, String) {
    let mut command = shell();
    command.args(["observe", "--name", "observe@localhost", "--observer", "127.0.0.1:0"]);
    command.args(shops.iter().map(|shop| format!("--connect={}={}", shop.name, shop.address)));
    let (process, mut words) = Process::start(&mut command);
    (process, words.remove(0))
}

/// Takes the README's screenshot: `STARLINGS_PICTURES=$PWD/docs/pictures cargo test --workspace --test observer at_work -- --ignored`.
#[test]
fn a_shop_at_work_has_its_picture_taken() {
    let [a, b, c] = Shop::three();
    let Some(page) = Browser::open(&a.url) else { return };
    page.shows("#summary", &["Connected and healthy"]);
    a.ok("make load shop@b 400; make load shop@c 20; make crowd 1200");
    b.ok("make load shop@c 100; make cache 1500");
    (0..5).for_each(|_| b.fail_prices("no rate for CHF"));
    c.ok("make backlog 8000; make drops");
    page.shows("#findings", &["is falling behind", "has failed 5 times", "Messages not handled"]);
    until(
        || page.run("return document.querySelector('.spark polyline').points.length"),
        |it| it.as_u64() > Some(4),
    );
    page.picture("cluster");
    assert_eq!(page.errors(), json!([]));
}

/// Set `STARLINGS_NODES=100` to test the largest cluster that the page is designed for.
#[test]
#[ignore = "very slow"]
fn many_nodes_are_a_matrix_in_which_a_partition_shows() {
    let len = std::env::var("STARLINGS_NODES").map_or(16, |len| len.parse().unwrap());
    let (runtime, network) = (tokio::runtime::Runtime::new().unwrap(), MemoryNetwork::default());
    let (nodes, url) = runtime.block_on(async {
        let mut nodes: Vec<Node> = Vec::new();
        for at in 0..len {
            let name = format!("n{at}");
            let node = Node::builder(&format!("shop@{name}"))
                .cookie(starlings_fixtures::COOKIE)
                .listen(format!("memory:{name}"));
            let node = node
                .pipe(network.pipe(&name))
                .full_mesh(false)
                .heartbeat(Duration::from_secs(20), 10);
            let node = node.start().await.unwrap();
            for other in &nodes {
                node.connect(other.name(), other.address().as_deref()).await.unwrap();
            }
            nodes.push(node);
        }
        let url = Observer::new("127.0.0.1:0").start(&nodes[0]).await.unwrap().url();
        (nodes, url)
    });
    let Some(page) = Browser::open(&url) else { return };
    page.shows("#summary", &["Connected", &format!("{len}\nnodes")]);
    // The node that serves the page stays connected to both sides.
    let (few, many): (Vec<_>, Vec<_>) =
        nodes.iter().enumerate().skip(1).partition(|(at, _)| at % 4 == 0);
    for ((_, one), (_, other)) in
        few.iter().flat_map(|one| many.iter().map(move |other| (one, other)))
    {
        assert!(one.disconnect(other.name()));
    }
    let pairs = (few.len() * many.len()).to_string();
    page.shows(
        "#findings",
        &[
            &format!("{} pairs of nodes", &pairs[pairs.len().saturating_sub(3)..]),
            "most affected: shop@n4, shop@n8",
        ],
    );
    page.picture("many");
    assert_eq!(page.errors(), json!([]));
}

struct Cart;

#[actor(name = "page.cart")]
impl Cart {
    fn init(_key: String) -> Self {
        Self
    }

    #[call]
    fn add(&self, is_fit: bool) {
        assert!(is_fit, "no such article");
    }
}

#[test]
fn keyed_actors_that_panic_and_a_voter_that_has_left_are_findings_and_idle_ones_are_not() {
    let (runtime, network) = (tokio::runtime::Runtime::new().unwrap(), MemoryNetwork::default());
    let (node, observing) = runtime.block_on(async {
        let mut nodes = Vec::new();
        for name in ["a", "b", "c"] {
            let node = Node::builder(&format!("{name}@h"))
                .cookie(starlings_fixtures::COOKIE)
                .listen(format!("memory:{name}"));
            let node = node
                .pipe(network.pipe(name))
                .tables(TablesConfig::voters(["a@h", "b@h", "c@h"]).in_memory())
                .start()
                .await
                .unwrap();
            node.connect_to("a@h").at("memory:a").await.ok();
            nodes.push(node);
        }
        let (node, voter) = (nodes.remove(0), nodes.remove(1));
        let is_whole =
            async || voter.tables().voters().leader.is_some() && voter.nodes().len() == 2;
        starlings::until(DEADLINE, is_whole).await.unwrap();
        voter.shutdown().await;
        let carts = Keyed::<Cart>::by(|key| key).idle(Duration::from_secs(1)).into_child("carts");
        Supervisor::one_for_one().child(carts).start(&node).await.unwrap();
        for key in 0..8 {
            let added = node
                .keyed::<Cart>("carts")
                .via(key.to_string())
                .call(|cart| cart.add(key >= 3))
                .await;
            assert_eq!(added.is_ok(), key >= 3);
        }
        (node.clone(), Observer::new("127.0.0.1:0").start(&node).await.unwrap())
    });
    let are_passivated =
        |metrics: &String| value(metrics, "starlings_keyed_actors", "carts") == 0.0;
    let metrics = until(|| runtime.block_on(observing.metrics()), are_passivated);
    assert!(metrics.contains("kind=\"Panic\"} 3") && !metrics.contains("Custom"), "{metrics}");
    assert!(metrics.contains("starlings_tables_voters_down{node=\"a@h\"} 1"), "{metrics}");
    let Some(page) = Browser::open(&observing.url()) else { return };
    page.shows(
        "#findings",
        &["3 actors of type page.cart have failed", "no such article", "are down: c@h"],
    );
    page.shows("#summary", &["Degraded"]);
    drop(node);
}
