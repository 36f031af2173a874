//! A service without a store: what it does not ask for, what it refuses, and the caches that it declares.

use serde::{Deserialize, Serialize};
use starlings::caches::CacheError;
use starlings::nodes::NodeBuilder;
use starlings::prelude::*;
use starlings::until;
use starlings_fixtures::{DEADLINE, seeds};
use starlings_runner::{Runner, Settings, SettingsError};

const REMEDY: &str = "remove `without_store` from its runner";

const MEMBER: [(&str, &str); 4] = [
    ("NODE", "lobby@h1"),
    ("COOKIE", "a secret of the cluster"),
    ("LISTEN", "0.0.0.0:4040"),
    ("DISCOVER", "dns:lobby:4040"),
];

#[derive(Default, Serialize, Deserialize)]
struct Account;

#[actor(name = "storeless.account", durable = Strict)]
impl Account {
    #[call]
    fn touch(&self) {}
}

struct Saver;

#[actor(name = "storeless.saver")]
impl Saver {
    async fn init(cx: &mut Cx<Self>) -> Result<Self, TableError> {
        cx.saved::<u32>().await?;
        Ok(Self)
    }

    #[call]
    fn touch(&self) {}
}

struct Guest;

#[actor(name = "storeless.guest")]
impl Guest {
    fn init(cx: &mut Cx<Self>) -> Result<Self, CacheError> {
        cx.node().cache("sessions")?;
        Ok(Self)
    }
}

fn lobby() -> Runner {
    Runner::new("lobby").without_store().configure(|node| node.cache("sessions"))
}

fn parse(variables: &[(&str, &str)]) -> Result<Settings, SettingsError> {
    let prefixed = variables.iter().map(|(name, value)| (format!("STARLINGS_{name}"), value));
    Settings::parse_without_store("lobby", prefixed)
}

/// Checks that a service with this child does not start, and that the error has this text and the remedy.
fn assert_is_refused(child: &ChildSpec, text: &str) {
    seeds(1).run(async |world| {
        let tree = Supervisor::one_for_one().child(child.clone());
        let start = move |builder| lobby().tree(tree.clone()).start_on(builder);
        let error = world.start(["a"], start).await.unwrap_err().to_string();
        assert!(error.contains(text) && error.contains(REMEDY), "{error}");
        Ok(())
    });
}

#[test]
fn neither_a_single_node_nor_a_cluster_is_given_a_store() {
    let variables = [("DATABASE_URL", "postgres://db/own"), ("KUBERNETES_SERVICE_HOST", "api")];
    let alone = Settings::parse_without_store("lobby", variables).unwrap();
    assert_eq!(alone.to_string(), "NODE=lobby@localhost GRACE_PERIOD=30s");
    assert_eq!(alone.warnings(), [""; 0]);

    let member = parse(&MEMBER).unwrap();
    assert_eq!(
        member.to_string(),
        "COOKIE=(hidden) DISCOVER=dns:lobby:4040 LISTEN=0.0.0.0:4040 NODE=lobby@h1 GRACE_PERIOD=30s"
    );
    assert_eq!(parse(&[&MEMBER[..], &[("STORE", "")]].concat()), Ok(member));
    assert!(parse(&MEMBER[1..]).unwrap().to_string().contains("NODE=lobby@"));
}

#[test]
fn each_variable_of_a_store_is_refused_with_the_remedy_and_nothing_else() {
    for (name, value) in [
        ("STORE", "memory"),
        ("STORE", "./data"),
        ("STORE", "postgres://lobby:S3cret@db/lobby"),
        ("TABLES", "./data"),
        ("VOTERS", "lobby@h1,lobby@h2"),
        ("COPY_TO", "redis://db"),
        ("CREATE", "always"),
        ("CREATE_UNTIL", "2020-01-05"),
    ] {
        let error = parse(&[&MEMBER[..], &[(name, value)]].concat()).unwrap_err().to_string();
        assert!(error.starts_with(&format!("STARLINGS_{name} must be unset")), "{error}");
        assert!(error.ends_with(REMEDY) && error.lines().count() == 1, "{error}");
        assert!(!error.contains("S3cret"));
    }
}

#[test]
fn a_durable_actor_anywhere_in_the_tree_is_refused_at_the_start() {
    let keyed = Keyed::<Account>::default().into_child("accounts");
    let nested = Supervisor::one_for_one().child(keyed.clone()).into_child("bank");
    let singleton = spec::<Account>(()).cluster_name("account");

    for child in [keyed, nested, singleton] {
        assert_is_refused(&child, "`storeless.account` is durable");
    }
}

#[test]
fn voters_and_a_database_on_the_builder_are_refused_at_the_start() {
    seeds(1).run(async |world| {
        let with_voters = |builder: NodeBuilder| {
            lobby().start_on(builder.tables(TablesConfig::voters(["a@test"]).in_memory()))
        };
        assert!(world.start(["a"], with_voters).await.unwrap_err().to_string().ends_with(REMEDY));

        let database = world.database();
        let with_database =
            move |builder: NodeBuilder| lobby().start_on(builder.store(database.clone()));
        assert!(world.start(["b"], with_database).await.unwrap_err().to_string().ends_with(REMEDY));
        Ok(())
    });
}

#[test]
fn an_actor_that_loads_saved_state_does_not_start_and_tables_do_not_open() {
    assert_is_refused(&spec::<Saver>(()).cluster_name("saver"), "tree did not start");

    seeds(1).run(async |world| {
        let tree = Supervisor::one_for_one().child(Keyed::<Saver>::default().into_child("savers"));
        let start = move |builder| lobby().tree(tree.clone()).start_on(builder);
        let [a] = world.start(["a"], start).await?;
        let error = a.keyed::<Saver>("savers").get("ada").touch().await.unwrap_err();
        assert!(error.to_string().contains(REMEDY), "{error}");

        let error = a.open_table::<u8, u8>("prices").await.unwrap_err();
        assert!(matches!(error, TableError::NoTables(why) if why.ends_with(REMEDY)));
        Ok(())
    });
}

/// Goal: another node spawns an actor as soon as it is connected, while this node's tree has not started.
#[test]
fn a_declared_cache_is_open_for_the_first_remote_spawn() {
    seeds(1).run(async |world| {
        let [a] = world.start(["a"], |builder| lobby().start_on(builder)).await?;
        let never_serves = |builder: NodeBuilder| {
            let runner = lobby().tree_with(|_| std::future::pending());
            runner.start_on(builder.spawnable::<Guest>())
        };
        let own = world.clone();
        world.spawn(async move { own.start(["b"], never_serves).await });

        until(DEADLINE, async || !a.nodes().is_empty()).await?;
        a.on(&a.nodes()[0]).spawn::<Guest>(()).await?;
        Ok(())
    });
}

#[test]
fn the_tree_starts_only_once_a_declared_cache_has_its_entries() {
    seeds(1).run(async |world| {
        let [a] = world.start(["a"], |builder| lobby().start_on(builder)).await?;
        // So many bytes take several round trips.
        for number in 0..200 {
            a.cache("sessions")?.put(&number.to_string(), &"a".repeat(64 << 10))?;
        }

        let counts_entries = |builder| {
            let runner = lobby().tree_with(async |node| {
                assert_eq!(node.cache("sessions")?.len(), 200);
                Ok(Supervisor::one_for_one())
            });
            runner.start_on(builder)
        };
        world.start(["b"], counts_entries).await?;
        Ok(())
    });
}

#[test]
fn a_cache_may_be_declared_twice_but_not_with_a_bad_name() {
    seeds(1).run(async |world| {
        let twice = |builder: NodeBuilder| lobby().start_on(builder.cache("sessions"));
        world.start(["a"], twice).await?;

        let unnamed = |builder: NodeBuilder| lobby().start_on(builder.cache(""));
        let error = world.start(["b"], unnamed).await.unwrap_err().to_string();
        assert!(error.contains("a cache name must have"), "{error}");
        Ok(())
    });
}
