//! Singletons and keyed actors in real processes: the `carts` example, and the shell's commands.

use std::process::{Command, Stdio};

use serde_json::{Value, json};
use starlings_fixtures::{DEADLINE, assert_no_mistake_is_logged};

use crate::binary::example;
use crate::shell::Shell;

/// Runs the self-checking example for one round, or for 20 with `STARLINGS_TEST_MANY`.
fn carts(args: &[&str]) {
    let rounds = if std::env::var_os("STARLINGS_TEST_MANY").is_some() { "20" } else { "1" };
    let mut command = Command::new(example("carts"));
    command.arg(rounds).args(args).env("RUST_LOG", "warn").stdout(Stdio::inherit());
    let output = command.output().unwrap();
    let log = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{log}");
    assert_no_mistake_is_logged(&log);
}

// promise: keyed.move
// promise: keyed.even: Once the cluster is stable, all nodes that run a keyed actor type (a *kind*) have the same
// number of its shards, give or take one.
#[test]
fn no_call_fails_and_no_item_is_lost_while_the_nodes_of_the_carts_are_rolled() {
    carts(&[]);
}

// promise: keyed.lost
#[test]
fn the_carts_of_a_node_that_is_killed_answer_on_the_others() {
    carts(&["kill"]);
}

/// Repeats the command `placed` until its result satisfies `fits`.
fn placed(shell: &mut Shell, name: &str, fits: impl Fn(&Value) -> bool) -> Value {
    let deadline = tokio::time::Instant::now() + DEADLINE;
    loop {
        let placed = shell.ok(&format!("placed {name}"));
        if fits(&placed) {
            return placed;
        }
        assert!(tokio::time::Instant::now() < deadline, "{placed}");
        shell.ok("sleep 5");
    }
}

#[test]
fn the_shell_shows_a_leader_with_its_standbys_and_the_next_one_has_its_count() {
    let (mut a, mut b) = Shell::pair();
    a.ok("spawn leader boss");
    placed(&mut b, "boss", |placed| placed["names"]["boss"]["owner"].is_string());
    b.ok("spawn leader boss");
    let shown = placed(&mut b, "boss", |it| it["names"]["boss"]["next"] == json!(["b@localhost"]));
    let first = shown["names"]["boss"]["owner"].as_str().unwrap();
    assert_eq!(b.ok(&format!("call {first} add 7")), 7);
    a.quit();
    let is_here = |owner: &Value| owner.as_str().is_some_and(|pid| pid.starts_with("<0."));
    placed(&mut b, "boss", |placed| is_here(&placed["names"]["boss"]["owner"]));
    let second = b.text("global whereis boss");
    assert_eq!(b.ok(&format!("call {second} get")), 7);
    assert_eq!(b.ok("placed nobody"), Value::Null);
}

#[test]
fn the_shell_counts_by_key_and_shows_a_rebalancing() {
    let (mut a, mut b) = Shell::pair();
    a.ok("keyed open visits");
    a.ok("keyed open visits");
    for key in 0..20 {
        b.ok(&format!("keyed cast visits page{key} add {key}"));
    }
    b.ok("keyed keep visits home");
    b.ok("keyed open visits");
    let kind = |placed: &Value| placed["kinds"]["visits"].clone();
    placed(&mut b, "visits", |it| kind(it)["evening"].to_string().contains("slots move in"));
    assert_eq!(b.ok("spread"), json!(["visits"]));
    let even = kind(&placed(&mut b, "visits", |it| kind(it)["evening"] == "even"));
    assert_eq!(even["nodes"]["b@localhost"]["slots"], 512);
    a.quit();
    assert_eq!(b.ok("keyed call visits page19 add 1"), 20);
    let is_back = |it: &Value| {
        let own = &kind(it)["nodes"]["b@localhost"];
        own["actors"].as_u64().unwrap() + own["values"].as_u64().unwrap() == 21
    };
    placed(&mut b, "visits", is_back);
    b.ok("keyed release visits home");
    let refused = ["keyed call visits \"\" get", "keyed call visits k dance", "spread other"];
    assert_eq!(
        refused.map(|command| b.refused(command)),
        ["BadKey", "UnknownMethod", "Unavailable"]
    );
}
