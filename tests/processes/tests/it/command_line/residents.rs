//! An operator reads and stops a resident, and empties a node, with the real shell.

use std::process::{Command, Stdio};

use serde::{Deserialize, Serialize};
use serde_json::json;
use starlings::keyed::CheckpointError;
use starlings::prelude::*;
use starlings_fixtures::DEADLINE;

use super::program::{COOKIE, Home, Log, json_of, run};
use crate::shell::{self, Shell};

#[derive(Default, Serialize, Deserialize)]
struct Score {
    points: u32,
}

struct Match;

#[starlings::actor(name = "lobby.match")]
impl Match {
    fn init() -> Self {
        Self
    }

    #[call]
    async fn set(&self, points: u32, cx: &mut Cx<Self>) -> Result<(), CheckpointError> {
        cx.checkpoint(&Score { points })?.confirmed().await
    }
}

async fn host(name: &str) -> Node {
    let builder = Node::builder(name).listen("127.0.0.1:0").cookie(COOKIE);
    builder.port_mapper(None).start().await.unwrap()
}

/// Runs one command as the shell `me@h`, and returns the exit status, the standard output and the standard error.
async fn attach(address: &str, cookie: &str, words: &[&str]) -> (i32, String, String) {
    let home = Home::new();
    let mut command = home.starlings(&[&["attach", address, "--name", "me@h"], words].concat());
    command.env("STARLINGS_COOKIE", cookie);
    tokio::task::spawn_blocking(move || run(command)).await.unwrap()
}

#[tokio::test]
async fn a_resident_is_read_moved_and_stopped_and_the_node_logs_who_did_it() {
    let log = Log::default();
    let _guard = log.capture();
    let (a, b) = (host("a@h").await, host("b@h").await);
    let address = a.address().unwrap();
    b.connect_to(a.name()).at(&address).await.unwrap();
    let tree = || {
        let matches = Keyed::<Match>::residents().checkpoints::<Score>().shards(1);
        Supervisor::one_for_one().child(matches.into_child("matches"))
    };
    tree().start(&a).await.unwrap();
    let matches = a.keyed::<Match>("matches");
    matches.start("cup/the final", ()).await.unwrap();
    tree().start(&b).await.unwrap();
    starlings::until(DEADLINE, async || matches.hosts().len() == 2).await.unwrap();
    matches.get("cup/the final").set(21).await.unwrap().unwrap();

    let key = "matches/cup/the final";
    let shell = async |words: &[&str]| attach(&address, COOKIE, words).await;
    let printed = |out: &str| (0, format!("{out}\n"), String::new());
    assert_eq!(shell(&["checkpoint", key]).await, printed(r#"{"points":21}"#));

    let (status, out, err) = shell(&["exit", key, "Normal"]).await;
    assert!(status == 0 && out == "true\n" && err.starts_with("note: the signal had no effect"));
    let line = json_of(&shell(&["--json", "exit", key, "Normal"]).await.1);
    assert!(line["value"] == true && line["note"].is_string(), "{line}");

    assert_eq!(shell(&["evacuate"]).await, printed("true"));
    let moved = matches.via("cup/the final").pid().await.unwrap();
    assert_eq!(shell(&["whereis", key]).await, printed(&format!("<b@h.{}>", moved.any().serial())));
    assert_eq!(shell(&["resume"]).await, printed("true"));

    assert_eq!(attach(&address, "another cookie", &["stop", key]).await.0, 1);
    assert_eq!(shell(&["stop", key]).await, printed("true"));
    assert_eq!(shell(&["stop", key]).await, printed("false"));
    let (status, out, _) = shell(&["--json", "checkpoint", key]).await;
    assert_eq!((status, &json_of(&out)["error"]["kind"]), (1, &json!("NoResident")));

    for command in ["evacuate", "resume", "stop key=\"matches/cup/the final\""] {
        assert!(log.text().contains(&format!("peer=me@h command={command}")), "{}", log.text());
    }
}

/// Method: the host is the shell of the previous release, named by `STARLINGS_SHELL_PEER`. Without that variable, it is
/// the current shell.
#[tokio::test]
async fn a_running_keyed_actor_is_reached_on_a_node_of_any_release() {
    let earlier = std::env::var_os("STARLINGS_SHELL_PEER");
    let program = Command::new(earlier.unwrap_or_else(|| crate::binary::starlings().into()));
    let (options, log) = (["--listen", "127.0.0.1:0"], ("off", Stdio::null()));
    let mut host = Shell::start_by(program, "b@localhost", &options, shell::COOKIE, log, "off");
    for line in
        ["keyed open counters", "keyed call counters k1 add 1", "keyed call counters k10 add 10"]
    {
        host.ok(line);
    }

    let answer =
        async |line| json_of(&attach(&host.address, shell::COOKIE, &["--json", line]).await.1);
    assert_eq!(answer("info counters/k1").await["value"]["key"], "counters/k1");
    assert_eq!(answer("call counters/k1 get").await["value"], 1);
    assert_eq!(answer("info counters/k").await["error"]["kind"], "NoProc");

    // The counters have nowhere to go.
    let error = answer("evacuate").await["error"].take();
    assert_eq!(error["kind"], "Unavailable", "{error}");
}
