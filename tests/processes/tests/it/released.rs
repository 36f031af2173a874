//! The options, commands and output that scripts written for the first release rely on. Add lines for new features, but
//! never change an existing line.

use std::io::Write as _;

use serde_json::{Value, json};
use tempfile::NamedTempFile;

use crate::shell::{COOKIE, Shell};

/// The names of all commands.
const COMMANDS: &str = "\
    help, node, nodes, connect, disconnect, monitor-nodes, types, self, spawn, send, cast, \
    call, run, link, unlink, monitor, demonitor, exit, kill, flush, register, whereis, \
    unregister, names, global register, global whereis, global unregister, global names, lock, \
    unlock, group join, group leave, group members, group local, group list, group monitor, \
    group send, cache open, cache put, cache get, cache del, cache keys, cache size, \
    cache watch, tree, info, stats, sleep, await, quit, ready, group pick";

/// Whether `answer` matches `wanted`. Objects may have additional keys.
fn has(answer: &Value, wanted: &Value) -> bool {
    match (answer, wanted) {
        (Value::Object(answer), Value::Object(wanted)) => {
            wanted.iter().all(|(key, value)| answer.get(key).is_some_and(|got| has(got, value)))
        }
        (Value::Array(answer), Value::Array(wanted)) => {
            answer.len() == wanted.len()
                && answer.iter().zip(wanted).all(|(got, value)| has(got, value))
        }
        _ => answer == wanted,
    }
}

fn play(shell: &mut Shell, script: impl IntoIterator<Item = (String, Value)>) {
    for (command, wanted) in script {
        let answer = shell.ok(&command);
        assert!(has(&answer, &wanted), "{command}: got {answer}, expected {wanted}");
    }
}

/// Waits until each of these events has arrived.
fn hear(shell: &mut Shell, wanted: &[Value]) {
    shell.events(|events| {
        let is_there = |wanted| events.iter().any(|event| has(event, wanted));
        wanted.iter().all(is_there)
    });
}

#[test]
fn options_of_the_first_release_count() {
    let mut a = Shell::start("a@localhost");
    let mut cookie = NamedTempFile::new().unwrap();
    cookie.write_all(COOKIE.as_bytes()).unwrap();
    let (peer, file) = (format!("a@localhost={}", a.address), cookie.path().to_str().unwrap());
    let eval = "nodes all; run a@localhost 1";
    let listen = "--listen=127.0.0.1:0";
    let options: [&str; 8] =
        ["--connect", &peer, "--cookie-file", file, listen, "--hidden", "--eval", eval];
    // The cookie file takes precedence over the environment variable.
    let mut b = Shell::start_with("b@localhost", &options, "another cookie");
    assert_eq!(b.answer(), Ok(json!(["a@localhost"])), "connected before the first command");
    assert_eq!(b.answer(), Ok(json!("a@localhost")));
    assert_eq!(a.ok("nodes hidden"), json!(["b@localhost"]));
    assert_eq!(b.ok("quit"), true);
    b.quit();
}

#[test]
fn commands_of_the_first_release_answer_as_they_did() {
    let mut a = Shell::start("a@localhost");
    for command in COMMANDS.split(", ") {
        assert!(a.text(&format!("help {command}")).contains(command), "{command}");
    }
    let me = a.text("self");
    let changed = |key: &str, value: Value| {
        let cache = "prices";
        json!({"type": "CacheChanged", "cache": cache, "key": key, "value": value})
    };
    let script = [
        ("sleep 1", json!(true)),
        ("await 60000 nodes == []", json!(true)),
        ("whereis nobody", json!(null)),
        ("ready", json!(true)),
        ("ready 60000", json!(true)),
        ("cache open prices", json!(true)),
        ("cache watch prices", json!({})),
        ("cache put prices tea {\"cents\": 7}", json!(true)),
        ("cache put prices jam 3 ttl 60000", json!(true)),
        ("cache get prices tea", json!({"cents": 7})),
        ("cache get prices ham", json!(null)),
        ("cache keys prices", json!(["jam", "tea"])),
        ("cache size prices", json!(2)),
        ("cache del prices tea", json!(true)),
        ("cache del prices tea", json!(false)),
        ("group monitor crew", json!([])),
        ("group join crew", json!(true)),
        ("group members crew", json!([me])),
        ("group local crew", json!([me])),
        ("group list", json!(["crew"])),
        ("group pick crew", json!(me)),
        ("group pick crew tea", json!(me)),
        ("group pick nobody", json!(null)),
        ("group send crew all hands", json!(true)),
        ("group leave crew", json!(true)),
    ];
    play(&mut a, script.map(|(command, answer)| (command.to_owned(), answer)));
    let member = |kind| json!({"type": kind, "group": "crew", "pids": [me]});
    hear(
        &mut a,
        &[
            changed("tea", json!({"cents": 7})),
            changed("jam", json!(3)),
            changed("tea", json!(null)),
            member("Joined"),
            json!({"type": "Message", "text": "all hands"}),
            member("Left"),
        ],
    );
    let script = [
        (format!("global register boss {me}"), json!(true)),
        ("global whereis boss".to_owned(), json!(me)),
        ("global names".to_owned(), json!({"boss": me})),
        ("global unregister boss".to_owned(), json!(true)),
        (format!("send {me} hello"), json!(true)),
        ("flush".to_owned(), json!([{"type": "Message", "text": "hello"}])),
    ];
    play(&mut a, script);
}

#[test]
fn errors_and_tables_of_the_first_release_look_as_they_did() {
    let mut a = Shell::start("a@localhost");
    for (command, kind) in [
        ("dance", "BadCommand"),
        ("call <0.99999> get", "NoProc"),
        ("spawn nothing", "NotSpawnable"),
        ("spawn counter many", "BadArguments"),
        ("connect nowhere", "NodeIdError"),
        ("disconnect b@localhost", "NoConnection"),
        ("cache get none key", "NotOpen"),
    ] {
        assert_eq!(a.refused(command), kind, "{command}");
    }
    let (node, tree, stats) = (a.ok("node"), a.ok("tree"), a.ok("stats"));
    assert!(node["incarnation"].is_u64() && node["address"] == a.address, "{node}");
    for key in ["id", "pid", "type", "restarts", "mailbox", "children"] {
        assert!(tree[0].get(key).is_some(), "{key} is not in {tree}");
    }
    for key in ["actors", "spawned", "exited", "refused", "undeliverable", "nodes", "address"] {
        assert!(stats.get(key).is_some(), "{key} is not in {stats}");
    }
}

#[test]
fn actors_of_the_first_release_are_driven_as_they_were() {
    let (mut a, b) = Shell::pair();
    let near = a.text("spawn counter 40 name tally");
    let far = a.ok("spawn crasher on b@localhost link monitor name far timeout 60000");
    let (far, spawned) = (far["pid"].as_str().unwrap(), far["monitor"].as_str().unwrap());
    let info = json!({
        "pid": near, "node": "a@localhost", "type": "counter", "mailbox": 0,
        "links": [], "monitors": 0, "watchers": 0, "names": ["tally"],
    });
    let script = [
        (format!("cast {near} add 1"), json!(true)),
        (format!("call {near} add 1 timeout 60000"), json!(42)),
        (format!("call {near} get"), json!(42)),
        (format!("info {near}"), info),
        ("whereis tally".to_owned(), json!(near)),
        ("names".to_owned(), json!({"tally": near})),
        ("unregister tally".to_owned(), json!(true)),
        ("unregister tally".to_owned(), json!(false)),
        (format!("register tally {near}"), json!(true)),
        (format!("link {near}"), json!(true)),
        (format!("unlink {near}"), json!(true)),
        ("monitor-nodes".to_owned(), json!(true)),
        ("run b@localhost 1 timeout 60000".to_owned(), json!("b@localhost")),
        (format!("global register away {far}"), json!(true)),
        (format!("await 60000 global whereis away == \"{far}\""), json!(true)),
        (format!("cast {far} fail no luck"), json!(true)),
    ];
    play(&mut a, script);
    let reason = json!({"kind": "Error", "message": "no luck"});
    hear(
        &mut a,
        &[
            json!({"type": "NodeUp", "node": "b@localhost", "hidden": false}),
            json!({"type": "Exit", "pid": far, "reason": reason}),
            json!({"type": "Down", "ref": spawned, "pid": far, "reason": reason}),
        ],
    );
    let monitor = a.text(&format!("monitor {near}"));
    assert_eq!(a.ok(&format!("demonitor {monitor}")), true);
    let monitor = a.text(&format!("monitor {near}"));
    let script = [
        (format!("exit {near} enough"), json!(true)),
        ("disconnect b@localhost".to_owned(), json!(true)),
        ("await 60000 nodes == []".to_owned(), json!(true)),
        (format!("connect b@localhost {}", b.address), json!(true)),
    ];
    play(&mut a, script);
    let reason = json!({"kind": "Error", "message": "enough"});
    hear(
        &mut a,
        &[
            json!({"type": "Down", "ref": monitor, "pid": near, "reason": reason}),
            json!({"type": "NodeDown", "node": "b@localhost", "reason": {"kind": "Disconnected"}}),
            json!({"type": "NodeUp", "node": "b@localhost"}),
        ],
    );
    let killed = a.text("spawn sleeper link");
    assert_eq!(a.ok(&format!("kill {killed}")), true);
    hear(&mut a, &[json!({"type": "Exit", "pid": killed, "reason": {"kind": "Killed"}})]);
}
