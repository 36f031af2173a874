//! `KIND/ID` in an attached shell, and the commands for residents, on three nodes in virtual time.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use starlings::commands::Commands;
use starlings::inspection::{Query, ReportError, Reports};
use starlings::keyed::CheckpointError;
use starlings::pipe::MemoryNetwork;
use starlings::prelude::*;

use crate::failure::Failure;
use crate::session::Session;
use crate::types::Counter;

const WAIT_MAX: Duration = Duration::from_secs(120);

#[derive(Default, Serialize, Deserialize)]
struct Score {
    points: u32,
    comment: String,
}

struct Match(Score);

#[actor(name = "lobby.match")]
impl Match {
    fn init(cx: &mut Cx<Self>) -> Result<Self> {
        Ok(Self(cx.handed_on_or_default()?))
    }

    #[call]
    async fn add(&mut self, points: u32, cx: &mut Cx<Self>) -> Result<u32, CheckpointError> {
        self.0.points += points;
        cx.checkpoint(&self.0)?.confirmed().await?;
        Ok(self.0.points)
    }

    #[call]
    async fn comment(&mut self, text: String, cx: &mut Cx<Self>) -> Result<(), CheckpointError> {
        self.0.comment = text;
        cx.checkpoint(&self.0)?.confirmed().await
    }
}

struct Cart(u32);

#[actor(name = "shop.cart")]
impl Cart {
    fn init() -> Self {
        Self(0)
    }

    #[call]
    fn add(&mut self, items: u32) -> u32 {
        self.0 += items;
        self.0
    }

    #[cast]
    fn clear(&mut self) {
        self.0 = 0;
    }

    #[cast]
    async fn hang(&mut self) {
        std::future::pending::<()>().await;
    }

    #[call]
    fn pay(&self) {}
}

/// Two hosts of matches and carts, and a shell that is attached to a third node, which hosts nothing.
struct Cluster {
    network: MemoryNetwork,
    front: Node,
    hosts: [Node; 2],
    shell: Session,
}

impl Cluster {
    async fn start() -> Self {
        let network = MemoryNetwork::default();
        let start = async |name| builder(&network, name).start().await.unwrap();
        let (front, hosts) = (start("front").await, [start("a").await, start("b").await]);
        for host in &hosts {
            host.connect_to(front.name()).at("memory:front").await.unwrap();
        }
        hosts[0].connect_to(hosts[1].name()).at("memory:b").await.unwrap();

        for host in &hosts {
            let matches = Keyed::<Match>::residents().checkpoints::<Score>().shards(8);
            let tree = Supervisor::one_for_one().child(matches.into_child("matches"));
            let tree = tree.child(Keyed::<Cart>::default().shards(8).into_child("carts"));
            tree.start(host).await.unwrap();

            let commands = Commands::new().actor::<Match>().actor::<Cart>();
            commands.allow(|_, what| what != "shop.cart pay").serve(host).await.unwrap();
        }

        let shell = attach(&network, "shell", &front).await;
        let cluster = Self { network, front, hosts, shell };
        cluster.await_shards([4, 4]).await;
        cluster
    }

    /// Waits until the hosts have these numbers of shards of each kind.
    async fn await_shards(&self, wanted: [usize; 2]) {
        let is_placed = async || {
            let kinds = self.front.kinds();
            let shards = |kind: &starlings::KindInfo| {
                self.hosts.each_ref().map(|host| kind.nodes.get(host.name()).copied().unwrap_or(0))
            };
            kinds.len() == 2 && kinds.iter().all(|it| it.moves.is_empty() && shards(it) == wanted)
        };
        starlings::until(WAIT_MAX, is_placed).await.unwrap();
    }

    /// Returns the pid of the new match, as the shell shows it.
    async fn start_match(&mut self, id: &str) -> Value {
        let matches = self.front.keyed::<Match>("matches");
        matches.start(id, ()).await.unwrap();
        self.shell.pids.show(matches.via(id).pid().await.unwrap().any())
    }

    async fn count_carts(&self) -> u64 {
        let stats = self.front.kind_stats("carts").await;
        stats.into_iter().map(|(_, stats)| stats.unwrap().actors).sum()
    }

    async fn value(&mut self, line: &str) -> Value {
        self.shell.run(line).await.unwrap_or_else(|failure| panic!("{line}: {failure:?}")).value
    }

    async fn refusal(&mut self, line: &str) -> String {
        let Failure { kind, message, .. } = self.shell.run(line).await.unwrap_err();
        format!("{kind}: {message}")
    }
}

fn builder(network: &MemoryNetwork, name: &str) -> starlings::NodeBuilder {
    let builder = Node::builder(&format!("{name}@h")).cookie("addresses");
    let builder = builder.listen(format!("memory:{name}")).pipe(network.pipe(name));
    builder.without_own_threads().port_mapper(None)
}

async fn attach(network: &MemoryNetwork, name: &str, front: &Node) -> Session {
    let hidden = builder(network, name).hidden().start().await.unwrap();
    hidden.connect_to(front.name()).at("memory:front").await.unwrap();
    let mut shell = Session::start(hidden, true).await.unwrap();
    shell.attached_to = Some(front.name().clone());
    shell
}

#[tokio::test(start_paused = true)]
async fn every_command_that_takes_an_actor_takes_a_resident() {
    let mut cluster = Cluster::start().await;
    let first = cluster.start_match("m1").await;
    cluster.start_match("m10").await;

    assert_eq!(cluster.value("whereis matches/m1").await, first);
    assert_eq!(cluster.value("info matches/m1").await["pid"], first);
    assert_eq!(cluster.value("call matches/m1 add 3").await, json!({"Ok": 3}));

    for ending in ["kill matches/m1", "exit matches/m1 Shutdown"] {
        let pid = cluster.value("whereis matches/m1").await;
        cluster.value("monitor matches/m1").await;
        assert_eq!(cluster.value(ending).await, true);
        cluster.value("sleep 5000").await;

        let events = cluster.value("flush").await.to_string();
        assert!(events.contains(&pid.to_string()), "{events}");
        assert_ne!(cluster.value("info matches/m1").await["pid"], pid);
    }
    assert_eq!(cluster.value("call matches/m1 add 1").await, json!({"Ok": 4}));
    assert!(cluster.refusal("call matches/m2 add 1").await.starts_with("NoResident"));
}

#[tokio::test(start_paused = true)]
async fn only_a_message_that_the_program_accepts_starts_a_keyed_actor() {
    let mut cluster = Cluster::start().await;
    assert_eq!(cluster.value("whereis carts/ann").await, Value::Null);
    for (line, kind) in [
        ("info carts/ann", "NoProc"),
        ("monitor carts/ann", "NoProc"),
        ("kill carts/ann", "NoProc"),
        ("exit carts/ann Shutdown", "NoProc"),
        ("checkpoint carts/ann", "Mismatch"),
        ("stop carts/ann", "Mismatch"),
        ("call carts/ann", "NoProc"),
        ("call carts/ann dance", "UnknownMethod"),
        ("call carts/ann pay", "NotAllowed"),
        ("call carts/ add 1", "BadKey"),
        ("call cars/ann add 1", "NoProc"),
        ("monitor ann", "NotAPid"),
    ] {
        let refusal = cluster.refusal(line).await;
        assert!(refusal.starts_with(kind), "{line}: {refusal}");
    }
    assert_eq!(cluster.count_carts().await, 0);

    assert_eq!(cluster.value("call carts/ann add 2").await, 2);
    assert_eq!(cluster.value("cast carts/bob clear").await, true);
    assert_eq!(cluster.value("info carts/ann").await["key"], "carts/ann");
    assert_eq!(cluster.count_carts().await, 2);
}

#[tokio::test(start_paused = true)]
async fn a_registered_name_precedes_a_key() {
    let mut cluster = Cluster::start().await;
    let resident = cluster.start_match("m1").await;
    let named = cluster.front.spawn::<Counter>(7).name("matches/m1").await.unwrap();
    cluster.front.spawn::<Counter>(8).cluster_name("carts/ann").await.unwrap();

    assert_eq!(cluster.value("whereis matches/m1").await, cluster.shell.pids.show(named.any()));
    assert_eq!(cluster.value("call matches/m1 get").await, 7);
    assert_eq!(cluster.value("call carts/ann get").await, 8);
    assert_eq!(cluster.count_carts().await, 0);

    cluster.value("kill matches/m1").await;
    cluster.value(&format!("await 5000 whereis matches/m1 == {resident}")).await;
    assert_eq!(cluster.value("global whereis matches/m1").await, Value::Null);
}

#[tokio::test(start_paused = true)]
async fn an_unusual_id_is_read_and_stopped_and_stays_text_in_errors() {
    let mut cluster = Cluster::start().await;
    for id in ["a/b", "/", " a b ", "\"a\"", "x@h", "é\u{1b}[2J\n\0\u{202e}"] {
        let pid = cluster.start_match(id).await;
        let word = Value::from(format!("matches/{id}"));
        assert_eq!(cluster.value(&format!("info {word}")).await["pid"], pid);

        let checkpoint = format!("checkpoint {word}");
        assert_eq!(cluster.value(&checkpoint).await, Value::Null);
        cluster.value(&format!("call {word} add 5")).await;
        assert_eq!(cluster.value(&checkpoint).await, json!({"points": 5, "comment": ""}));

        assert_eq!(cluster.value(&format!("stop {word}")).await, true);
        let refusal = cluster.refusal(&checkpoint).await;
        assert!(refusal.starts_with("NoResident") && !refusal.contains(char::is_control));
        cluster.value(&format!("await 5000 whereis {word} == null")).await;
    }
    assert!(cluster.front.keyed::<Match>("matches").list().await.unwrap().is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_bad_address_is_refused_with_its_cause() {
    let mut cluster = Cluster::start().await;
    let too_long = format!("matches/{}", "x".repeat(513));
    for (address, start) in [
        ("", "BadCommand: KIND/ID is missing"),
        ("m1", "BadCommand: invalid KIND/ID"),
        ("matches/a b", "BadCommand: unexpected text"),
        ("matches/", "BadKey"),
        (too_long.as_str(), "BadKey"),
        ("/m1", "BadKind"),
        ("match/m1", "Unavailable: neither front@h nor its peers host"),
    ] {
        for command in ["checkpoint", "stop"] {
            let refusal = cluster.refusal(&format!("{command} {address}")).await;
            assert!(refusal.starts_with(start), "{command} {address}: {refusal}");
        }
    }
    let explanation = cluster.refusal("top a").await;
    for line in ["evacuate a", "resume a"] {
        assert_eq!(cluster.refusal(line).await, explanation);
    }
}

#[tokio::test(start_paused = true)]
async fn the_largest_checkpoint_is_shown_whole() {
    let mut cluster = Cluster::start().await;
    cluster.start_match("m1").await;
    let comment = "x".repeat((1 << 20) - 64);
    let resident = cluster.front.keyed::<Match>("matches").get("m1");
    resident.comment(comment.clone()).await.unwrap().unwrap();

    for node in ["", "a@h", "b@h"] {
        let state = cluster.value(&format!("checkpoint matches/m1 {node}")).await;
        assert!(state["comment"] == comment, "{node}");
    }
}

#[tokio::test(start_paused = true)]
async fn of_two_stops_at_once_one_finds_the_resident() {
    let mut cluster = Cluster::start().await;
    cluster.start_match("m1").await;
    let mut other = attach(&cluster.network, "other", &cluster.front).await;

    let (one, other) = tokio::join!(cluster.value("stop matches/m1"), other.run("stop matches/m1"));
    let mut answers = [one, other.unwrap().value].map(|answer| answer.as_bool().unwrap());
    answers.sort_unstable();
    assert_eq!(answers, [false, true]);

    cluster.value("sleep 60000").await;
    assert_eq!(cluster.value("residents").await["total"], 0);
}

#[tokio::test(start_paused = true)]
async fn a_node_is_emptied_and_takes_its_share_again() {
    let mut cluster = Cluster::start().await;
    for number in 0..20 {
        cluster.start_match(&format!("m{number}")).await;
        cluster.value(&format!("call matches/m{number} add {number}")).await;
    }
    assert_ne!(cluster.value("report residents a@h").await["total"], 0);

    assert_eq!(cluster.value("evacuate a@h").await, true);
    assert_eq!(cluster.value("report keys a@h").await["total"], 0);
    for number in 0..20 {
        let sum = cluster.value(&format!("call matches/m{number} add 0")).await;
        assert_eq!(sum, json!({"Ok": number}));
    }
    let refusal = cluster.refusal("evacuate b@h").await;
    assert!(refusal.starts_with("Unavailable: b@h keeps hosting"), "{refusal}");
    cluster.value("sleep 120000").await;
    cluster.await_shards([0, 8]).await;
    let marks = |placed: Value| {
        ["a@h", "b@h"].map(|node| placed["kinds"]["matches"]["nodes"][node]["is_evacuated"].clone())
    };
    assert_eq!(marks(cluster.value("placed").await), [true, false]);

    assert_eq!(cluster.value("resume a@h").await, true);
    assert_eq!(cluster.shell.remark, None);
    cluster.await_shards([4, 4]).await;
    assert_eq!(marks(cluster.value("placed").await), [false, false]);

    assert_eq!(cluster.value("evacuate").await, true);
    assert!(cluster.shell.remark.take().unwrap().ends_with("front@h hosts no keyed actors"));
}

#[tokio::test(start_paused = true)]
async fn an_evacuation_says_which_children_are_left() {
    let mut cluster = Cluster::start().await;
    let worker = builder(&cluster.network, "w").spawnable::<Cart>().start().await.unwrap();
    worker.connect_to(cluster.front.name()).at("memory:front").await.unwrap();
    let cart = |id| spec_on::<Cart>(Placement::Spread, ()).id(id).transient();
    let top = Supervisor::one_for_one().child(cart("old")).start(&cluster.front).await.unwrap();

    assert_eq!(cluster.value("evacuate w@h").await, json!({"children_left": {"shop.cart": 1}}));
    top.start_child(cart("new")).await.unwrap();
    top.terminate_child("old".into()).await.unwrap().unwrap();
    assert_eq!(cluster.value("evacuate w@h").await, true);

    assert_eq!(cluster.value("resume w@h").await, true);
    starlings::until(WAIT_MAX, async || !worker.placed_children().is_empty()).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_program_can_have_its_own_report_named_key() {
    let mut cluster = Cluster::start().await;
    for host in &cluster.hosts {
        assert!(Reports::of(host).add_blocking("key", &["id"], |_, rows| rows.push(["k7".into()])));
    }
    cluster.start_match("m1").await;

    assert_eq!(cluster.value("report key a@h").await["rows"], json!([{"id": "k7"}]));
    assert_eq!(cluster.value("call matches/m1 add 1").await, json!({"Ok": 1}));
}

/// Goal: the observer, which serves every report, serves no checkpoint.
#[tokio::test(start_paused = true)]
async fn no_report_has_a_checkpoint() {
    let mut cluster = Cluster::start().await;
    cluster.start_match("m1").await;
    cluster.value("call matches/m1 comment confidential").await;
    assert_eq!(cluster.value("checkpoint matches/m1").await["comment"], "confidential");

    for host in &cluster.hosts {
        let Err(ReportError::NoReport { known }) = host.report(host.name(), "").await else {
            panic!("a report has no name");
        };
        assert!(known.contains(&"starlings.key".to_owned()));
        for name in known {
            for query in [Query::new(&name), Query::new(&name).filter("matches/m1")] {
                let report = host.report(host.name(), query).await.unwrap();
                assert!(!format!("{report:?}").contains("confidential"), "{name}");
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn an_actor_that_holds_up_an_evacuation_is_found_and_killed_by_its_key() {
    let mut cluster = Cluster::start().await;
    cluster.value("cast carts/ann hang").await;
    let stuck = cluster.value("info carts/ann").await;
    let evacuate = format!("evacuate {}", stuck["node"].as_str().unwrap());
    assert!(cluster.refusal(&evacuate).await.starts_with("Timeout"));

    assert_eq!(cluster.value("whereis carts/ann").await, stuck["pid"]);
    cluster.value("kill carts/ann").await;
    assert_eq!(cluster.value(&evacuate).await, true);
}

#[tokio::test(start_paused = true)]
async fn a_key_with_two_instances_is_refused_with_their_pids() {
    let mut cluster = Cluster::start().await;
    cluster.value("cast carts/ann hang").await;
    let stuck = cluster.value("info carts/ann").await;
    cluster.refusal(&format!("evacuate {}", stuck["node"].as_str().unwrap())).await;

    // The next instance takes messages, but does not begin before the stuck one has exited.
    let cart = cluster.front.keyed::<Cart>("carts").get("ann");
    let has_two = async || {
        cart.clear().unwrap();
        cluster.count_carts().await == 2
    };
    starlings::until(WAIT_MAX, has_two).await.unwrap();
    let refusal = cluster.refusal("kill carts/ann").await;
    assert!(refusal.starts_with("Ambiguous") && refusal.matches('<').count() == 2, "{refusal}");
}

#[tokio::test(start_paused = true)]
async fn commands_of_the_program_keep_their_names() {
    let mut cluster = Cluster::start().await;
    cluster.start_match("m1").await;
    let own = async |_node, _words: Vec<String>| Ok::<_, &str>("mine");
    let names = ["checkpoint", "stop all", "evacuate", "resume"];
    let commands = names.into_iter().fold(Commands::new(), |all, name| all.add(name, "", "", own));
    commands.serve(&cluster.front).await.unwrap();

    for line in ["checkpoint matches/m1", "stop all", "evacuate", "resume a@h"] {
        assert_eq!(cluster.value(line).await, "mine");
    }
    assert_eq!(cluster.value("stop matches/m1").await, true);
}

#[tokio::test(start_paused = true)]
async fn a_normal_exit_signal_says_that_it_has_stopped_nothing() {
    let mut cluster = Cluster::start().await;
    let pid = cluster.start_match("m1").await;
    Supervisor::one_for_one().name("top").start(&cluster.front).await.unwrap();

    for (actor, remark) in [
        ("matches/m1", "had no effect, because an actor that does not trap exits"),
        ("top", "has not stopped the actor, which traps exits"),
    ] {
        assert_eq!(cluster.value(&format!("exit {actor} Normal")).await, true);
        assert!(cluster.shell.remark.take().unwrap().contains(remark), "{actor}");
    }
    assert_eq!(cluster.value("whereis matches/m1").await, pid);

    cluster.value("exit matches/m1 Shutdown").await;
    assert_eq!(cluster.shell.remark, None);
    cluster.value("sleep 1000").await;
    cluster.value(&format!("exit {} Normal", pid.as_str().unwrap())).await;
    assert!(cluster.shell.remark.take().unwrap().ends_with("does not exist"));
}

#[tokio::test(start_paused = true)]
async fn a_positional_value_is_not_mistaken_for_json() {
    #[derive(Serialize, Deserialize)]
    struct Points {
        home: u32,
        away: u32,
    }

    let node =
        Node::builder("a@h").without_own_threads().positional_values().start().await.unwrap();
    node.open_cache("scores").await.unwrap().put("ann", &Points { home: 49, away: 50 }).unwrap();
    let mut shell = Session::start(node, false).await.unwrap();
    assert_eq!(shell.run("cache get scores ann").await.unwrap().value, json!({"bytes": "3132"}));
}

/// The length of each vector is a byte that JSON takes for white space.
#[tokio::test(start_paused = true)]
async fn json_text_in_a_vector_or_an_array_of_bytes_is_shown_as_json() {
    let node =
        Node::builder("a@h").without_own_threads().positional_values().start().await.unwrap();
    let cache = node.open_cache("texts").await.unwrap();
    cache.put("object", &br#"{"ann":12}"#.to_vec()).unwrap();
    cache.put("number", &b"1700000000".to_vec()).unwrap();
    cache.put("array", b"[1,2]").unwrap();

    let mut shell = Session::start(node, false).await.unwrap();
    let values = [
        ("object", json!({"ann": 12})),
        ("number", json!(1_700_000_000)),
        ("array", json!([1, 2])),
    ];
    for (key, value) in values {
        assert_eq!(shell.run(&format!("cache get texts {key}")).await.unwrap().value, value);
    }
}
