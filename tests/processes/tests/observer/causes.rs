//! The page leads from a symptom to its cause, and does not call a cluster healthy that has a fault.

use std::time::Duration;

use serde_json::json;
use starlings::pipe::MemoryNetwork;
use starlings::prelude::*;
use starlings_fixtures::{DEADLINE, memory};
use starlings_observer::Observer;
use tokio::runtime::Runtime;

use crate::browser::Browser;
use crate::diagnosed::{KIND, Till, TillMethods as _, host_tills, key_on};
use crate::shop::Shop;

fn open(runtime: &Runtime, node: &Node) -> Option<Browser> {
    Browser::open(&runtime.block_on(Observer::new("127.0.0.1:0").start(node)).unwrap().url())
}

/// Runs a test on two nodes that host tills, once the page shows a healthy cluster.
fn with_tills(test: impl FnOnce(&Browser, &Runtime, [Node; 2])) {
    let runtime = Runtime::new().unwrap();
    let nodes = runtime.block_on(memory::cluster(&MemoryNetwork::default(), ["a", "b"]));
    runtime.block_on(host_tills(&nodes));
    let Some(page) = open(&runtime, &nodes[0]) else { return };
    page.shows("#findings", &["No message was lost"]);
    test(&page, &runtime, nodes);
    assert_eq!(page.errors(), json!([]));
}

#[test]
#[ignore = "very slow"]
fn a_call_cycle_over_two_nodes_is_named_with_its_keys_and_methods() {
    with_tills(|page, runtime, [a, b]| {
        let [on_a, on_b] = [&a, &b].map(|node| runtime.block_on(key_on(node)));
        let first = a.keyed::<Till>(KIND).get(&on_a);
        runtime
            .spawn(first.settle(vec![on_b.clone(), on_a.clone()]).timeout(DEADLINE).into_future());
        let [step_a, step_b] = [on_a, on_b].map(|key| format!("tills/{key} <"));
        page.shows(
            "#findings",
            &["A call cycle (deadlock) of 2 actors on a@h, b@h", &step_a, &step_b],
        );
        page.shows("#summary", &["Degraded: call cycle"]);
        page.picture("cycle");
        page.click("A call cycle");
        page.shows("#actors tbody tr", &["tills/k", "settle of "]);
        page.picture("waits");
    });
}

#[test]
fn a_hot_key_is_named_and_stays_text() {
    with_tills(|page, runtime, [a, _b]| {
        let hot = "<img src=x onerror=window.hit=1>\n";
        runtime.spawn(async move {
            let mut turns = tokio::time::interval(Duration::from_millis(20));
            for cold in (0..10).cycle() {
                let tills = a.keyed::<Till>(KIND);
                tills.get(cold.to_string()).ring().unwrap();
                (0..20).for_each(|_| tills.get(hot).ring().unwrap());
                turns.tick().await;
            }
        });
        page.click("The key tills/<img src=x");
        page.shows("#keys tbody tr", &["tills/<img src=x onerror=window.hit=1>\\u{a}"]);
        assert_eq!(page.run("return [window.hit, document.images.length]"), json!([null, 0]));
        page.picture("keyed");
    });
}

#[test]
fn a_flooding_client_is_found_by_its_name_and_is_not_called_stuck() {
    let shop = Shop::start("shop@a", None);
    let name = "charger/<img src=x onerror=window.hit=1>";
    shop.ok(&format!("make client {}; cast prices work 600000", json!(name)));
    let Some(page) = Browser::open(&shop.url) else { return };

    // The client has been in its handlers for longer than the actor that hangs.
    let findings = page.shows("#findings", &["shop.prices on shop@a has been stuck"]);
    assert!(!findings.contains("shop.connection"), "{findings}");

    page.shows("#nodes", &["Handlers/s"]);
    page.click("Actors");
    page.shows("#actors", &["shop.connection"]);
    page.click("Handlers/s");
    page.shows("#actors tbody tr:first-child", &["shop.connection", name]);
    page.search("charger/");
    page.shows("#actors tbody tr:only-child", &["shop.connection", name]);
    assert_eq!(page.run("return [window.hit, document.images.length]"), json!([null, 0]));
    assert_eq!(page.errors(), json!([]));
}

#[test]
fn a_supervisor_that_has_given_up_is_shown_with_its_last_child() {
    with_tills(|page, runtime, [a, _b]| {
        runtime.block_on(async {
            let till = spec::<Till>(()).id("front desk").name("front");
            let tree = Supervisor::one_for_one().intensity(0, DEADLINE).child(till);
            tree.start(&a).await.unwrap();
            a.named::<Till>("front").unwrap().jam("no paper".to_owned()).unwrap();
        });
        let cause = "the child \"front desk\" exited with Error: no paper";
        page.shows("#findings", &["has given up", cause]);
    });
}

#[test]
#[ignore = "very slow"]
fn lost_messages_and_timeouts_are_warnings() {
    with_tills(|page, runtime, [a, b]| {
        runtime.block_on(async {
            let till = b.spawn::<Till>(()).await.unwrap();
            till.hang().unwrap();
            (0..4999).for_each(|_| till.ring().unwrap());
            till.total().timeout(Duration::from_millis(100)).await.unwrap_err();
            b.kill(&till);
            drop(a);
        });
        page.shows("#summary", &["Connected, with 2 warnings"]);
        page.shows("#findings", &["not handled on b@h: shop.till (5,000 × Discarded)", "Killed"]);
        page.click("1 call from b@h to shop.till::total failed with Timeout");
        page.shows("#calls tbody tr", &["shop.till::total", "no answer within the timeout"]);
    });
}

#[test]
fn a_supervised_failure_does_not_hide_keyed_actors_that_fail_alike() {
    with_tills(|page, runtime, [a, _b]| {
        runtime.block_on(async {
            let billing = spec::<Till>(()).name("billing");
            Supervisor::one_for_one().child(billing).start(&a).await.unwrap();
            a.named::<Till>("billing").unwrap().jam("out of paper".into()).unwrap();
            let till = a.keyed::<Till>(KIND).get(key_on(&a).await);
            till.jam("out of paper".into()).unwrap();
        });
        page.shows(
            "#findings",
            &[
                "1 actor of type shop.till has failed",
                "key tills/k",
                "method jam: Error: out of paper",
            ],
        );
    });
}

#[test]
fn a_resident_shows_when_and_why_it_last_started() {
    with_tills(|page, runtime, [a, _b]| {
        let booths = a.keyed::<Till>("booths");
        runtime.block_on(async {
            let host = Keyed::<Till>::residents().shards(4).into_child("booths");
            Supervisor::one_for_one().child(host).start(&a).await.unwrap();
            booths.start("north", ()).await.unwrap();
        });
        page.shows("#tabs", &["Keyed"]);
        page.click("Keyed");
        page.shows("#residents tbody tr", &["north", "running", "first start"]);

        runtime.block_on(async { booths.get("north").jam("out of paper".into()).unwrap() });
        page.shows("#residents tbody tr", &["north", "crashed", "out of paper"]);
        page.shows("#residents td[data-key=age]", &["s"]);
    });
}

#[test]
fn tables_that_cannot_be_saved_are_a_finding_with_the_cause() {
    let runtime = Runtime::new().unwrap();
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("rows");
    let builder = Node::builder("a@h").tables(TablesConfig::alone().stored_in(&file));
    let node = runtime.block_on(builder.start()).unwrap();
    let table = runtime.block_on(async { node.open_table::<u32, u32>("stock").await }).unwrap();
    runtime.block_on(table.put(&1, &1)).unwrap();
    let Some(page) = open(&runtime, &node) else { return };
    page.click("Tables");
    page.shows("#members", &["a@h\tleader"]);
    page.shows("#tables", &["stock\t1"]);
    page.picture("tables");

    std::fs::remove_file(file).unwrap();
    runtime.spawn(async move { table.put(&1, &2).await });
    page.click("Cluster");
    page.shows("#findings", &["TablesNotSaved on a@h", "moved or removed"]);
    page.shows("#summary", &["Degraded"]);
    assert_eq!(page.errors(), json!([]));
}

#[test]
fn a_lost_node_can_be_dismissed_and_restored() {
    let [a, _b, c] = Shop::three();
    let Some(page) = Browser::open(&a.url) else { return };
    page.shows("#summary", &["Connected and healthy", "3\nnodes"]);
    drop(c);
    page.shows("#findings", &["shop@c has been gone"]);
    page.click("Dismiss");
    page.shows("#summary", &["Connected and healthy", "2\nnodes"]);
    page.post("/refresh", &json!({}));
    page.shows("#findings", &["Dismissed: shop@c"]);
    page.click("Restore");
    page.shows("#summary", &["Degraded: 1 of 3"]);
}

#[test]
fn a_report_that_fails_is_not_shown_as_a_passed_check() {
    let runtime = Runtime::new().unwrap();
    let node = runtime.block_on(Node::builder("a@h").start()).unwrap();
    starlings::inspection::Reports::of(&node).add_blocking("queues", &["queue"], |_, _| {
        panic!("a panic requested by the test");
    });
    let Some(page) = open(&runtime, &node) else { return };
    page.shows("#summary", &["Unknown: 1 node cannot be checked"]);
    let findings = page.shows("#findings", &["The report queues has failed"]);
    assert!(!findings.contains("No message was lost"), "{findings}");
}

#[test]
fn two_raft_groups_are_one_finding_and_a_listed_voter_that_is_absent_is_another() {
    let runtime = Runtime::new().unwrap();
    let network = MemoryNetwork::default();
    let start = |name: &str, voters: &[&str]| {
        let builder = memory::builder(&network, name);
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("rows");
        // Each node creates a Raft group of its own, and then restarts with the longer list.
        runtime.block_on(async {
            let own = TablesConfig::alone().stored_in(&file);
            let alone = Node::builder(&format!("{name}@h")).tables(own).start().await.unwrap();
            alone.open_table::<u32, u32>("stock").await.unwrap().put(&1, &1).await.unwrap();
            alone.shutdown().await;
            let tables = TablesConfig::voters(voters.iter().copied()).stored_in(&file);
            (builder.tables(tables).start().await.unwrap(), folder)
        })
    };
    let (a, _folder) = start("a", &["a@h", "b@h"]);
    let Some(page) = open(&runtime, &a) else { return };
    page.shows(
        "#findings",
        &["listed voters of the tables do not vote: b@h", "lose 0 more voters"],
    );

    let (b, _folder) = start("b", &["a@h", "b@h"]);
    runtime.block_on(b.connect_to("a@h").at("memory:a").into_future()).unwrap();
    page.shows("#summary", &["Degraded: tables split on a@h, b@h"]);
    let findings = page.shows("#findings", &["a@h: led by a@h", "b@h: led by b@h"]);
    assert!(!findings.contains("do not vote"), "{findings}");
}
