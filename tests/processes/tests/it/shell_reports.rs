//! Reports between a node and the shell, of this build or of another.

use std::process::{Command, Stdio};

use serde_json::json;
use starlings::inspection::Cell;
use starlings::prelude::*;
use starlings_fixtures::Idle;
use starlings_fixtures::polling::until;

use crate::shell::{COOKIE, Shell};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_shell_shows_a_node_through_its_reports() {
    let mut shell = Shell::start("b@localhost");
    let a = Node::builder("a@localhost").cookie(COOKIE).port_mapper(None).start().await.unwrap();
    a.connect_to("b@localhost").at(shell.address.clone()).await.unwrap();
    let tree = Supervisor::one_for_one().child(spec::<Idle>(()).id("child")).name("my tree");
    let pid = tree.start(&a).await.unwrap().any().clone();
    let child = a.actor_info(&pid).unwrap().links.remove(0);
    let shown = |pid: &AnyPid| format!("<a@localhost.{}>", pid.serial());
    let info = json!({
        "pid": shown(&pid), "node": "a@localhost", "type": "starlings.supervisor", "mailbox": 0,
        "links": [shown(&child)], "monitors": 0, "watchers": 0, "names": ["my tree"],
    });
    let tree = json!({
        "id": "my tree", "pid": shown(&pid), "type": "starlings.supervisor", "restarts": 0, "mailbox": 0,
        "children": [
            {"id": "child", "pid": shown(&child), "type": "test.idle", "restarts": 0, "mailbox": 0, "children": []},
        ],
    });
    let names = json!({"service": "starlings.names/default", "own": 0, "copied": 0, "behind": {}});
    // `start` can return just before the supervisor's `init` does, which `info` would show.
    until(|| shell.ok(&format!("info {}", shown(&pid))), |shown| *shown == info);
    assert_eq!(shell.ok("info <a@localhost.99999>"), json!(null));
    assert!(shell.ok("tree a@localhost").as_array().unwrap().contains(&tree));
    assert!(shell.ok("holdings a@localhost").as_array().unwrap().contains(&names));
    let mut stats = shell.ok("stats a@localhost");
    for count in ["actors", "spawned", "exited"] {
        assert!(stats.as_object_mut().unwrap().remove(count).unwrap().is_u64());
    }
    let rest = json!({
        "node": "a@localhost", "nodes": ["b@localhost"], "address": null, "refused": 0, "undeliverable": 0,
    });
    assert_eq!(stats, rest);
    assert_eq!(shell.ask("report nothing a@localhost").unwrap_err()["kind"], "NoReport");
}

/// Goal: the query of `info` does not overtake the commands before it.
#[test]
fn the_shell_shows_the_effect_of_its_earlier_commands() {
    let (mut a, _b) = Shell::pair();
    let pid = a.text("spawn counter 0 on b@localhost");
    for count in 1..=100 {
        a.send(&format!("monitor {pid}"));
        a.send(&format!("info {pid}"));
        a.answer().unwrap();
        assert_eq!(a.answer().unwrap()["watchers"], count);
    }
}

/// Method: `b` is the shell of the previous release, named by `STARLINGS_SHELL_PEER`. Without that variable, `b` is the
/// current shell.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_of_two_builds_read_the_reports_of_each_other() {
    let earlier = std::env::var_os("STARLINGS_SHELL_PEER");
    let program = Command::new(earlier.unwrap_or_else(|| crate::binary::starlings().into()));
    let options = ["--listen", "127.0.0.1:0"];
    let mut b =
        Shell::start_by(program, "b@localhost", &options, COOKIE, ("off", Stdio::null()), "off");
    let a = Node::builder("a@localhost").cookie(COOKIE).port_mapper(None).start().await.unwrap();
    let name: NodeId = "b@localhost".parse().unwrap();
    a.connect(&name, Some(&b.address)).await.unwrap();
    let has = |cells: Vec<&Cell>, text: &str| cells.contains(&&text.into());
    let counts = a.report(&name, "node").await.unwrap();
    assert_eq!(counts.cell(0, "peers"), Some(&Cell::Count(1)));
    assert!(has(a.report(&name, "tree").await.unwrap().column("id").collect(), "reports"));
    let services = a.report(&name, "services").await.unwrap();
    assert!(has(services.column("service").collect(), "starlings.names/default"));
    assert!(a.report(&name, "actors").await.unwrap().total > 0);

    assert_eq!(b.ok("stats a@localhost")["nodes"], json!(["b@localhost"]));
    let tree = b.ok("tree a@localhost");
    assert!(tree[0]["children"].as_array().unwrap().iter().any(|it| it["id"] == "reports"));
    let root = tree[0]["pid"].as_str().unwrap();
    assert_eq!(b.ok(&format!("info {root}"))["names"], json!(["starlings.node"]));
    let held = b.ok("holdings a@localhost");
    assert!(held.as_array().unwrap().iter().any(|it| it["service"] == "starlings.reports"));
}
