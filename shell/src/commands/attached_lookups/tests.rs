use std::time::Duration;

use serde_json::json;
use starlings::commands::Commands;
use starlings::pipe::MemoryNetwork;
use starlings::prelude::*;
use starlings_cache::internal::shell::CacheForShell;

use super::*;
use crate::types::Counter;

/// Two connected nodes, and a shell that is attached to the first.
struct Lobby {
    a: Node,
    b: Node,
    shell: Session,
}

impl Lobby {
    async fn start() -> Self {
        let network = MemoryNetwork::default();
        let builder = |host: &str| {
            let builder = Node::builder(&format!("lobby@{host}")).cookie("lookups");
            let builder = builder.without_own_threads();
            builder.listen(format!("memory:{host}")).pipe(network.pipe(host)).port_mapper(None)
        };
        let a = builder("a").start().await.unwrap();
        let b = builder("b").start().await.unwrap();
        let hidden = builder("shell").hidden().start().await.unwrap();
        for node in [&b, &hidden] {
            node.connect_to(a.name()).at("memory:a").await.unwrap();
        }

        let mut shell = Session::start(hidden, true).await.unwrap();
        shell.attached_to = Some(a.name().clone());
        Self { a, b, shell }
    }

    async fn value(&mut self, line: &str) -> Value {
        self.shell.run(line).await.unwrap().value
    }

    async fn text(&mut self, line: &str) -> String {
        self.shell.run(line).await.unwrap().text.unwrap()
    }

    async fn column(&mut self, line: &str, column: &str) -> Vec<Value> {
        let page = self.value(line).await;
        page["rows"].as_array().unwrap().iter().map(|row| row[column].clone()).collect()
    }

    async fn refusal(&mut self, line: &str) -> String {
        let Failure { kind, message, .. } = self.shell.run(line).await.unwrap_err();
        format!("{kind}: {message}")
    }
}

async fn join(node: &Node, group: &str, count: usize) {
    for _ in 0..count {
        node.groups().join(group, &node.spawn::<Counter>(0).await.unwrap()).unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn members_are_listed_with_their_nodes_one_page_at_a_time() {
    let mut lobby = Lobby::start().await;
    join(&lobby.a, "hall", 120).await;
    join(&lobby.b, "hall", 30).await;
    join(&lobby.a, "1\tdefault\thall", 1).await;
    let is_known = async || lobby.a.groups().snapshot("hall").len() == 150;
    starlings::until(Duration::from_secs(60), is_known).await.unwrap();

    let first = lobby.text("group members hall").await;
    assert!(first.ends_with("100 of 150 rows\nfor the next page, use `skip 100`\n"), "{first}");
    let mut pids = lobby.column("group members hall", "pid").await;
    pids.extend(lobby.column("group members hall skip 100", "pid").await);
    let members = lobby.a.groups().members("hall");
    assert_eq!(Value::from(pids), lobby.shell.pids.show_all(&*members));

    let nodes = lobby.column("group members hall skip 119 limit 2", "node").await;
    assert_eq!(nodes, ["lobby@a", "lobby@b"]);
    assert_eq!(lobby.value("report group_members filter hall").await["total"], 150);
    assert_eq!(lobby.value(r#"group members "1\tdefault\thall""#).await["total"], 1);

    let beyond = lobby.value(&format!("group members hall skip {}", usize::MAX)).await;
    assert_eq!(beyond, json!({"rows": [], "total": 150}));
    for line in ["group members cellar", "group members hall scope other"] {
        assert_eq!(lobby.value(line).await, json!({"rows": [], "total": 0}));
    }
    assert!(lobby.refusal("group members hall skip -1").await.contains("invalid N"));
}

#[tokio::test(start_paused = true)]
async fn keys_are_listed_in_order_one_page_at_a_time() {
    let mut lobby = Lobby::start().await;
    let cache = lobby.a.open_cache("sessions").await.unwrap();
    cache.put_all((0..1200).map(|number| (format!("user/{number}"), number))).unwrap();
    cache.put_bytes(b"\xff", b"", None).unwrap();

    let mut keys = lobby.column("cache keys sessions limit 99999", "key").await;
    assert_eq!(keys.len(), 1000);
    let next = format!("cache keys sessions after {} limit 1000", keys[999]);
    keys.extend(lobby.column(&next, "key").await);
    assert_eq!(keys, cache.keys());

    let text = lobby.text("cache keys sessions prefix user/11 limit 2").await;
    assert!(
        text.ends_with("2 of 111 rows\nfor the next page, use `after \"user/110\"`\n"),
        "{text}"
    );
    let counted = lobby.value("cache keys sessions limit 0").await;
    assert_eq!(counted, json!({"rows": [], "total": 1200, "not_utf8": 1}));
}

#[tokio::test(start_paused = true)]
async fn a_cache_refuses_a_second_scan_while_one_runs() {
    let mut lobby = Lobby::start().await;
    let cache = lobby.a.open_cache("sessions").await.unwrap();
    cache.put_all((0..5000).map(|number| (number.to_string(), number))).unwrap();

    let query = KeyQuery { prefix: String::new(), after: None, limit: 1 };
    let scan = || inspection::keys(&lobby.shell.node, lobby.a.name(), "sessions", &query);
    // The first scan may finish before the second question arrives.
    let is_refused = async || {
        let (first, second) = tokio::join!(scan(), scan());
        first.and(second) == Err(CallError::Overloaded.into())
    };
    starlings::until(Duration::from_secs(60), is_refused).await.unwrap();
    assert_eq!(lobby.value("cache keys sessions").await["total"], 5000);
}

#[tokio::test(start_paused = true)]
async fn a_listed_key_can_be_pasted_into_cache_get() {
    let mut lobby = Lobby::start().await;
    let cache = lobby.a.open_cache("sessions").await.unwrap();
    let keys = ["", " a b ", "\"a\"", "a\\u0000", "plain", "é\u{7f}\u{202e}\n"];
    cache.put_all(keys.into_iter().zip(0..)).unwrap();
    assert_eq!(lobby.column("cache keys sessions", "key").await, keys);

    let text = lobby.text("cache keys sessions").await;
    assert_eq!(text.lines().count(), 1 + keys.len(), "{text}");
    for (number, line) in text.lines().skip(1).enumerate() {
        let (key, _) = line.split_once("  ").unwrap();
        assert_eq!(lobby.value(&format!("cache get sessions {key}")).await, number, "{key}");
    }
}

#[tokio::test(start_paused = true)]
async fn concurrent_reads_of_an_absent_key_wait_for_each_others_scans() {
    let lobby = Lobby::start().await;
    let cache = lobby.a.open_cache("farm").await.unwrap();
    for number in 0..20_000_u32 {
        cache.put(&number.to_string(), &number).unwrap();
    }

    let get = || read(&lobby.shell.node, lobby.a.name(), "farm", "absent");
    let (first, second, third) = tokio::join!(get(), get(), get());
    assert_eq!([first, second, third], [const { Ok(Value::Null) }; 3]);
}

#[tokio::test(start_paused = true)]
async fn sets_and_maps_are_listed_once_and_read_by_their_names() {
    let mut lobby = Lobby::start().await;
    let cache = lobby.a.open_cache("farm").await.unwrap();
    for worker in ["n1@localhost", "n2@localhost"] {
        cache.set("busy").insert(&worker.to_owned()).unwrap();
    }
    for number in 0..1200_u32 {
        cache.set("large").insert(&number).unwrap();
    }
    cache.map("a\0b").put("tea", &7_u32).unwrap();
    cache.map("a\0b").put("rice", &9_u32).unwrap();
    cache.put_bytes(b"raw\0key", b"1", None).unwrap();

    let keys = ["a\0b", "busy", "large", "raw\0key"];
    assert_eq!(lobby.column("cache keys farm", "key").await, keys);
    let page = lobby.value("cache keys farm after busy limit 1").await;
    assert_eq!((&page["rows"][0]["key"], &page["total"]), (&json!("large"), &json!(2)));

    let mut local = Session::start(lobby.a.clone(), false).await.unwrap();
    assert_eq!(local.run("cache keys farm").await.unwrap().value, json!(keys));
    for shell in [&mut lobby.shell, &mut local] {
        let mut get = async |key| shell.run(&format!("cache get farm {key}")).await.unwrap().value;
        assert_eq!(get("busy").await, json!(["n1@localhost", "n2@localhost"]));
        assert_eq!(get(r#""a\u0000b""#).await, json!({"rice": 9, "tea": 7}));
        assert_eq!(get("raw").await, Value::Null);

        let large = get("large").await;
        assert_eq!(large["first"].as_array().unwrap().len(), 1000);
        assert_eq!(large["total"], 1200);
    }
}

#[tokio::test(start_paused = true)]
async fn control_characters_in_keys_do_not_reach_the_terminal() {
    let mut lobby = Lobby::start().await;
    let cache = lobby.a.open_cache("sessions").await.unwrap();
    cache.put_all([("a\u{1b}[2J\u{9b}\n\u{202e}", 1), ("b", 2)]).unwrap();

    let text = lobby.text("cache keys sessions limit 1").await;
    assert!(text.is_ascii() && !text.contains('\u{1b}'), "{text:?}");
    assert_eq!(text.lines().count(), 4, "{text:?}");
    let cursor = text.split('`').nth(1).unwrap();
    assert_eq!(lobby.column(&format!("cache keys sessions {cursor}"), "key").await, ["b"]);
}

#[tokio::test(start_paused = true)]
async fn an_entry_is_read_from_any_replica_without_counting_as_a_hit() {
    let mut lobby = Lobby::start().await;
    let cache = lobby.b.open_cache("sessions").max_entries(100).await.unwrap();
    cache.put_with_ttl("ann", "hall", Duration::from_secs(60)).unwrap();
    cache.put_named("bob", &json!({"level": 3}), None).unwrap();
    cache.increment("logins", 7).unwrap();
    let before = cache.stats();

    for (key, value) in [
        ("ann", json!("hall")),
        ("bob", json!({"level": 3})),
        ("logins", json!(7)),
        ("nobody", Value::Null),
    ] {
        assert_eq!(lobby.value(&format!("cache get sessions {key} lobby@b")).await, value);
    }
    assert_eq!(cache.stats(), before);
    let refusal = lobby.refusal("cache get sessions ann").await;
    assert!(refusal.starts_with("NotOpen: the cache \"sessions\" is not open on lobby@a"));

    tokio::time::advance(Duration::from_secs(61)).await;
    assert_eq!(lobby.value("cache get sessions ann lobby@b").await, Value::Null);
}

#[tokio::test(start_paused = true)]
async fn help_shows_the_attached_forms_and_a_command_of_the_program_keeps_its_name() {
    let mut lobby = Lobby::start().await;
    for line in ["help", "help cache keys"] {
        assert!(lobby.text(line).await.contains("cache keys CACHE [NODE] [prefix TEXT]"));
    }

    let own = async |_node, _words: Vec<String>| Ok::<_, &str>("mine");
    Commands::new().add("cache get", "", "", own).serve(&lobby.a).await.unwrap();
    assert_eq!(lobby.value("cache get sessions ann").await, "mine");
}

#[tokio::test(start_paused = true)]
async fn a_short_list_of_actors_has_those_of_the_program() {
    let mut lobby = Lobby::start().await;
    lobby.a.spawn::<Player>(()).await.unwrap();
    assert_eq!(lobby.column("report actors sort dropped limit 1", "type").await, ["lobby.player"]);
}

struct Player;

#[actor(name = "lobby.player")]
impl Player {
    fn init() -> Self {
        Self
    }
}
