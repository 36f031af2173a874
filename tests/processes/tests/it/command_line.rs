//! The program as people and scripts run it.

mod program;
mod residents;

use std::process::Stdio;

use serde_json::json;
use starlings::commands::Commands;
use starlings::prelude::*;
use starlings_fixtures::{DEADLINE, Idle, free_address, supervise};

use program::{COOKIE, Home, Log, Running, json_of, run};

#[test]
fn one_command_runs_on_a_node_that_is_given_by_its_address() {
    let home = Home::new();
    let shop = Running::start(home.shell("shop@h1", "spawn counter 41 name answer"));
    // Standard input stays open, as in a loop of a script.
    let mut attach = home.starlings(&["attach", &shop.address, "call", "answer", "add", "-1"]);
    let mut child = attach.stdin(Stdio::piped()).spawn().unwrap();
    let _open = child.stdin.take();
    let ended = child.wait_with_output().unwrap();
    assert_eq!((&ended.stdout[..], &ended.stderr[..]), (&b"40\n"[..], &b""[..]));
    assert!(ended.status.success());

    let whereis = || run(home.starlings(&["attach", &shop.address, "whereis", "answer", "--json"]));
    assert!(json_of(&whereis().1)["value"].as_str().unwrap().starts_with("<shop@h1."));
    assert_eq!(run(home.starlings(&["attach", &shop.address, "kill", "answer"])).0, 0);
    let gone = "await 20000 whereis answer == null";
    assert_eq!(run(home.starlings(&["attach", &shop.address, gone])).0, 0);
}

#[test]
fn a_script_runs_with_any_line_ends() {
    let (home, script) = (Home::new(), tempfile::NamedTempFile::new().unwrap());
    for end in ["\n", "\r\n", "\r"] {
        std::fs::write(&script, ["# A comment", "sleep 0", "sleep 0", ""].join(end)).unwrap();
        let mut shell = home.starlings(&["shell", "--name", "me@h"]);
        let output = shell.stdin(script.reopen().unwrap()).output().unwrap();
        let text = String::from_utf8_lossy(&output.stdout);
        assert_eq!(text.lines().filter(|it| *it == "true").count(), 2, "{end:?}: {text}");
    }
}

#[test]
fn errors_and_the_greeting_go_to_standard_error_except_in_json() {
    let home = Home::new();
    let shop = Running::start(home.shell("shop@h1", ""));
    let at = format!("shop@h1={}", shop.address);
    for start in [&["attach", &at][..], &["shell", "--name", "me@h"]] {
        let args = [start, &["--eval", "tpo; sleep 0"]].concat();
        let (status, out, err) = run(home.starlings(&args));
        assert_eq!((status, &*out), (1, "true\n"));
        assert!(
            err.starts_with("starlings node ") && err.contains("\nerror BadCommand: "),
            "{err}"
        );

        let (status, out, err) = run(home.starlings(&[&args[..], &["--json"]].concat()));
        let answers: Vec<_> = out.lines().map(|line| json_of(line)["ok"].take()).collect();
        assert_eq!((status, json!(answers), &*err), (1, json!([true, false, true]), ""));
    }
    let (status, out, err) = run(home.starlings(&["attach", &at, "tpo"]));
    assert!(status == 1 && out.is_empty() && err.starts_with("error BadCommand: "), "{err}");
    assert!(
        run(home.starlings(&["shell", "--name", "me@h"])).1.contains("listening on 127.0.0.1:")
    );
    let (status, out, err) = run(home.starlings(&["shell", "--\u{1b}[2J"]));
    assert!(status == 2 && out.is_empty() && !err.contains('\u{1b}'), "{err}");
}

#[test]
fn connect_takes_an_address_alone_and_keeps_trying() {
    let home = Home::new();
    let address = free_address().to_string();
    let (status, _, err) = run(home.starlings(&["attach", &address, "top"]));
    assert!(status == 1 && err.contains(&format!("no node answers at {address}")), "{err}");

    let mut early = home.shell("early@h", "");
    early.args(["--connect", &address]);
    let mut early = Running::start(early);
    let mut shop = home.shell("shop@h1", "");
    shop.args(["--listen", &address]);
    let _shop = Running::start(shop);
    early.ok(r#"await 20000 nodes == ["shop@h1"]"#);
    Running::start(home.shell("late@h", "")).ok(&format!("connect {address}"));
}

#[test]
fn a_node_that_names_lists_is_attached_to_by_its_name() {
    let home = Home::new();
    let mapper = free_address().to_string();
    let mut shop = home.shell("shop@h1", "");
    shop.env("STARLINGS_NAMES", &mapper);
    let _shop = Running::start(shop);
    program::until(|| run(home.starlings(&["names", &mapper])).1.contains("shop@h1"));
    let mut attach = home.starlings(&["attach", "shop@h1", "stats"]);
    attach.env("STARLINGS_NAMES", &mapper);
    let (status, _, err) = run(attach);
    assert_eq!(status, 0, "{err}");
}

#[test]
fn attach_makes_no_cookie_and_a_shell_says_that_it_makes_one() {
    let home = Home::new();
    let without_cookie = |args: &[&str]| {
        let mut command = home.starlings(args);
        command.env_remove("STARLINGS_COOKIE");
        run(command)
    };
    let (status, _, err) = without_cookie(&["attach", "shop@localhost"]);
    assert!(status == 1 && err.contains(".starlings.cookie does not exist"), "{err}");
    assert!(!home.path(".starlings.cookie").exists());
    assert!(without_cookie(&["shell", "--name", "a@h"]).2.contains("created a new cookie"));
    assert_eq!(without_cookie(&["shell", "--name", "a@h"]).2, "");
}

#[test]
fn a_hosts_file_is_found_by_its_bare_name_and_a_missing_one_is_reported() {
    let home = Home::new();
    let shop = Running::start(home.shell("shop@h1", ""));
    let seeker = || {
        let mut seeker = home.shell("seeker@h", "");
        seeker.args(["--discover", "hosts:hosts.txt"]);
        seeker
    };
    let mut alone = seeker();
    alone.stderr(std::fs::File::create(home.path("log")).unwrap());
    let alone = Running::start(alone);
    program::until(|| std::fs::read_to_string(home.path("log")).unwrap().contains("hosts.txt"));
    drop(alone);

    let hosts = format!("# the shop\rshop@h1 = {},\r", shop.address);
    std::fs::write(home.path("hosts.txt"), hosts).unwrap();
    Running::start(seeker()).ok(r#"await 20000 nodes == ["shop@h1"]"#);
}

#[test]
fn the_advice_for_a_damaged_file_depends_on_the_list_of_voters() {
    let home = Home::new();
    std::fs::write(home.path("t"), "x".repeat(5000)).unwrap();
    let alone = ["shell", "--name", "a@h", "--tables-file", "t"];
    let (status, _, err) = run(home.starlings(&alone));
    assert!(
        status == 1 && err.contains("restore a backup") && !err.contains("copy the rows"),
        "{err}"
    );
    let lists = ["--tables", "a@h", "--tables", "a@h, b@h, c@h,"];
    let (_, _, err) = run(home.starlings(&[&alone[..], &lists].concat()));
    assert!(err.contains("copy the rows") && err.contains("only the last list"), "{err}");
    let empty = run(home.starlings(&["shell", "--name", "a@h", "--tables", ","]));
    assert_eq!(empty.0, 1, "{empty:?}");
}

#[test]
fn an_attached_shell_shows_where_keyed_actors_run() {
    let home = Home::new();
    let mut a = Running::start(home.shell("a@h", "keyed open carts"));
    let mut b = Running::start(home.shell("b@h", "keyed open carts"));
    a.ok(&format!("connect {}", b.address));
    b.ok("keyed call carts k add 1");
    let placed = |name| {
        json_of(&run(home.starlings(&["attach", &a.address, "--json", "placed", name])).1)["value"]
            .take()
    };
    program::until(|| {
        let nodes = &placed("carts")["kinds"]["carts"]["nodes"];
        let actors = ["a@h", "b@h"].map(|node| nodes[node]["actors"].as_u64());
        actors.into_iter().sum::<Option<u64>>() == Some(1) && nodes["b@h"]["slots"].is_u64()
    });
    assert_eq!(placed("nothing"), json!(null));
}

async fn shop() -> Node {
    let builder = Node::builder("shop@h1").listen("127.0.0.1:0").cookie(COOKIE);
    builder.port_mapper(None).start().await.unwrap()
}

/// Runs one command as the shell `me@h`, and returns its value.
async fn attach(shop: &Node, line: &'static str) -> serde_json::Value {
    let address = shop.address().unwrap();
    let ran = move || {
        let home = Home::new();
        run(home.starlings(&["attach", &address, "--name", "me@h", "--json", line]))
    };
    let (status, out, err) = tokio::task::spawn_blocking(ran).await.unwrap();
    assert_eq!(status, 0, "{out}{err}");
    json_of(&out)["value"].take()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_attached_shell_shows_singletons_unless_the_program_has_its_own_placed() {
    let shop = shop().await;
    let singleton = Supervisor::one_for_one().child(spec::<Idle>(()).cluster_name("boss"));
    singleton.start(&shop).await.unwrap();
    let is_owned = || shop.names().whereis("boss").is_some();
    tokio::task::block_in_place(|| program::until(is_owned));
    let boss = &attach(&shop, "placed").await["names"]["boss"];
    assert!(boss["owner"].as_str().unwrap().starts_with("<shop@h1."), "{boss}");
    assert_eq!(boss["candidates"], 1);

    let own = async |_node, _words: Vec<String>| Ok::<_, &str>("own");
    Commands::new().add("placed", "", "its own", own).serve(&shop).await.unwrap();
    assert_eq!(attach(&shop, "placed").await, "own");
}

struct Import;

#[starlings::actor(name = "shop.import")]
impl Import {
    fn init(is_readable: bool) -> Result<Self, &'static str> {
        if is_readable { Ok(Self) } else { Err("no such file") }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_attached_shell_lists_the_residents_of_other_nodes_with_the_failing_ones_first() {
    let shop = shop().await;
    assert_eq!(attach(&shop, "residents").await, json!({"rows": [], "total": 0, "not_asked": {}}));

    let builder = Node::builder("host@h2").listen("127.0.0.1:0").cookie(COOKIE);
    let host = builder.port_mapper(None).start().await.unwrap();
    shop.connect_to(host.name()).at(host.address().unwrap()).await.unwrap();
    let imports = Keyed::<Import>::residents().shards(4).into_child("imports");
    Supervisor::one_for_one().child(imports).start(&host).await.unwrap();
    for (id, is_readable) in [("a", true), ("z", false)] {
        let imports = shop.keyed::<Import>("imports");
        imports.start(id, is_readable).await.unwrap();
        assert_eq!(imports.via(id).pid().await.is_ok(), is_readable);
    }

    let listed = attach(&shop, "residents limit 1").await;
    let first = &listed["rows"][0];
    assert_eq!(
        [&listed["total"], &first["node"], &first["id"]],
        [&json!(2), &json!("host@h2"), &json!("z")]
    );
    assert!(first["last_error"].as_str().unwrap().contains("no such file"), "{first}");
    let running = &attach(&shop, "residents filter running").await["rows"][0];
    assert_eq!(running["id"], "a");
    assert_eq!(running["start_reason"], "first");
    assert!(running["age"].is_number(), "{running}");
}

#[tokio::test]
async fn the_node_logs_kill_and_exit_with_the_name_of_the_shell() {
    let log = Log::default();
    let _guard = log.capture();
    let shop = shop().await;
    for (name, line, command) in [("a", "kill a", "kill"), ("b", "exit b Shutdown", "exit")] {
        shop.spawn::<Idle>(()).name(name).await.unwrap();
        attach(&shop, line).await;
        let logged = format!("peer=me@h signal={command} pid=");
        let is_logged = async || log.text().contains(&logged);
        let waited = starlings::until(DEADLINE, is_logged).await;
        assert!(waited.is_ok(), "{}", log.text());
    }

    supervise(&shop, spec::<Idle>(()).cluster_name("till")).await;
    shop.names().get::<Idle>("till").pid().await.unwrap();
    attach(&shop, "kill till").await;
    let has_key = |line: &str| line.contains("signal=kill") && line.contains(r#"key="till""#);
    let waited = starlings::until(DEADLINE, async || log.text().lines().any(has_key)).await;
    assert!(waited.is_ok(), "{}", log.text());
}
