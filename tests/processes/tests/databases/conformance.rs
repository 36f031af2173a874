//! One suite on the tables, on Postgres with and without PgBouncer, and on Redis.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use starlings::NodeBuilder;
use starlings::prelude::*;
use starlings::store::{StateKey, Store};
use starlings_conformance::{Fixture, Link, Relay, run, run_on_rows};
use starlings_fixtures::Fallible;
use starlings_jobs::prelude::*;
use starlings_postgres::Postgres;
use starlings_redis::Redis;
use starlings_testing::World;

use crate::servers::{PostgresServer, Process, url};

enum Server {
    Postgres(PostgresServer),
    Redis(Box<Process>),
}

struct Database {
    server: Server,
    address: SocketAddr,
    relays: RefCell<BTreeMap<String, Relay>>,
}

impl Database {
    async fn check(server: Server, address: SocketAddr) {
        let outcome = run(&Self { server, address, relays: RefCell::default() }).await;
        outcome.unwrap_or_else(|failures| panic!("{failures}"));
    }
}

impl Fixture for Database {
    async fn start(&self, name: &str) -> Fallible<Node> {
        let relay = Relay::to(self.address).await?;
        let builder = Node::builder(&format!("{name}@test"));
        let builder = match self.server {
            Server::Postgres(_) => {
                let pg = Postgres::new(&url(relay.address()))?;
                pg.migrate().await?;
                builder.store(pg.clone()).jobs_in(pg)
            }
            Server::Redis(_) => builder.store(Redis::new(&format!("redis://{}", relay.address()))?),
        };
        self.relays.borrow_mut().insert(format!("{name}@test"), relay);
        Ok(builder.start().await?)
    }

    fn set_link(&self, node: &Node, link: Link) {
        self.relays.borrow()[node.name().as_str()].set(link);
    }

    async fn restart(&self) -> Fallible {
        match &self.server {
            Server::Postgres(server) => {
                server.kill().await;
                server.boot().await;
            }
            Server::Redis(server) => server.restart().await,
        }
        Ok(())
    }

    fn has_jobs(&self) -> bool {
        matches!(self.server, Server::Postgres(_))
    }
}

/// The nodes also migrate the schema at the same time.
// promise: store.same: This includes jobs, and holds across network failures and restarts of the server.
#[tokio::test(flavor = "multi_thread")]
async fn postgres_conforms_with_and_without_pgbouncer() {
    let check = async |is_pooled| {
        let server = PostgresServer::start_empty().await?;
        let pooler = if is_pooled { Some(Process::pgbouncer(server.address).await?) } else { None };
        let address = pooler.as_ref().map_or(server.address, |it| it.address);
        Database::check(Server::Postgres(server), address).await;
        Some(())
    };
    tokio::join!(check(false), check(true));
}

#[tokio::test(flavor = "multi_thread")]
async fn redis_conforms() {
    let Some(server) = Process::durable_redis().await else { return };
    let address = server.address;
    Database::check(Server::Redis(server.into()), address).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_rows_of_postgres_conform_through_pgbouncer() -> Fallible {
    let Some(server) = PostgresServer::start().await else { return Ok(()) };
    let Some(pooler) = Process::pgbouncer(server.address).await else { return Ok(()) };
    run_on_rows(&Postgres::new(&url(pooler.address))?).await
}

#[tokio::test(flavor = "multi_thread")]
async fn the_rows_of_redis_conform() -> Fallible {
    let Some(server) = Process::durable_redis().await else { return Ok(()) };
    run_on_rows(&Redis::new(&format!("redis://{}", server.address))?).await?;
    run_on_rows(&Redis::new(&format!("redis://{}/1?protocol=resp3", server.address))?).await
}

/// One voter with a file is the store. Its clients have replicas, as far as there is room for them.
struct Tables {
    world: World,
    voter: RefCell<Node>,
    links: RefCell<BTreeMap<String, Link>>,
}

async fn start_with_tables(builder: NodeBuilder) -> Fallible<Node> {
    Ok(builder.tables(TablesConfig::voters(["voter@test"]).stored_in("tables")).start().await?)
}

impl Fixture for Tables {
    async fn start(&self, name: &str) -> Fallible<Node> {
        let [node] = self.world.start([name], start_with_tables).await?;
        self.set_link(&node, Link::Open);
        Ok(node)
    }

    fn set_link(&self, node: &Node, link: Link) {
        self.links.borrow_mut().insert(node.name().to_string(), link);
        self.world.heal();
        let all = self.world.nodes();
        for node in &all {
            let others: Vec<_> = all.iter().filter(|it| it.name() != node.name()).collect();
            let voter = self.voter.borrow();
            match self.links.borrow().get(node.name().as_str()) {
                Some(Link::Cut) => self.world.partition(&[node], &others),
                Some(Link::DropsReplies) => self.world.one_way(&voter, node),
                Some(Link::Stalled) => {
                    self.world.delay(node, &voter, Duration::from_secs(1)..=Duration::from_secs(2));
                }
                Some(Link::Open) | None => {}
            }
        }
    }

    async fn restart(&self) -> Fallible {
        let voter = self.voter.borrow().clone();
        self.world.power_off(&voter);
        let voter = self.world.restart(&voter).await?;
        self.voter.replace(voter.clone());
        self.set_link(&voter, Link::Open);
        Ok(())
    }

    fn has_jobs(&self) -> bool {
        true
    }
}

#[test]
#[ignore = "very slow"]
fn the_tables_conform() {
    World::seeds(1).allow_nondeterminism().run(async |world| {
        let [voter] = world.start(["voter"], start_with_tables).await?;
        run(&Tables { world, voter: RefCell::new(voter), links: RefCell::default() }).await
    });
}

/// No link fault can hold back the second of two requests, so this sends a late takeover by hand.
#[tokio::test(flavor = "multi_thread")]
async fn a_takeover_that_names_an_earlier_owner_changes_nothing() -> Fallible {
    let Some(postgres) = PostgresServer::start().await else { return Ok(()) };
    let Some(redis) = Process::durable_redis().await else { return Ok(()) };
    let redis = Redis::new(&format!("redis://{}", redis.address))?;
    let key = StateKey { kind: "kind".into(), key: "key".into() };
    for store in [&postgres.store() as &dyn Store, &redis] {
        for (before, after, owner) in [
            (None, 1, 1),
            (Some(1), u64::MAX, u64::MAX),
            (Some(1), 3, u64::MAX),
            (None, 4, u64::MAX),
        ] {
            assert_eq!(store.take_over(&key, before, after).await?.owner, Some(owner));
        }
    }
    Ok(())
}
