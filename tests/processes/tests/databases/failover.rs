//! Standbys and links that fail. `porcupine-rs` judges the locks through the promotion of a standby that lags behind.

use std::cell::{Cell, RefCell};
use std::net::SocketAddr;
use std::time::Duration;

use porcupine_rs::{CheckResult, Operation};
use starlings::prelude::*;
use starlings::tables::Lock;
use starlings::until;
use starlings_conformance::{Link, Relay};
use starlings_fixtures::{DEADLINE, Fallible};
use starlings_postgres::{Postgres, Sql};
use tokio::time::{Instant, sleep};

use crate::common::{Tally, cell, listening, node_with, serve_tallies, tally};
use crate::lock_model::{self, Event, FencedLock};
use crate::servers::{PASSWORD, PostgresServer, client, url};

struct History {
    began: Instant,
    operations: RefCell<Vec<Operation<FencedLock>>>,
    grants: Cell<u32>,
    /// The server that takes signatures. There is none while the standby lags, since the failover would lose them.
    ledger: Cell<Option<SocketAddr>>,
    /// Makes the next holder keep the lock until it is lost.
    should_keep: Cell<bool>,
}

impl History {
    fn now(&self) -> i64 {
        self.began.elapsed().as_nanos() as i64
    }

    fn note(&self, began: i64, event: Event) {
        let ended = (!matches!(event, Event::MaybeSigned(_))).then(|| self.now());
        self.operations.borrow_mut().push(lock_model::operation(began, ended, event));
    }

    async fn compete(&self, node: &Node, pg: &Postgres) {
        loop {
            sleep(Duration::from_millis(20)).await;
            let began = self.now();
            let Ok(lock) = node.lock(["signatures"]).timeout(Duration::from_secs(1)).await else {
                continue;
            };
            self.note(began, Event::Granted(lock.token()));
            let Ok(fence) = pg.holds(&lock) else { continue };
            self.sign(&lock, &fence).await;
            self.grants.set(self.grants.get() + 1);
            let keeps = self.should_keep.take();
            while self.is_held(&lock) && keeps {
                sleep(Duration::from_millis(20)).await;
            }
            let began = self.now();
            if lock.clone().unlock().await.is_ok() {
                self.note(began, Event::Released(lock.token()));
            }
            // Like a holder that was paused just before its write.
            self.sign(&lock, &fence).await;
        }
    }

    fn is_held(&self, lock: &Lock) -> bool {
        let began = self.now();
        lock.is_held().then(|| self.note(began, Event::FoundHeld(lock.token()))).is_some()
    }

    async fn sign(&self, lock: &Lock, fence: &Sql) -> Option<()> {
        let (began, token) = (self.now(), lock.token());
        let mut client = client(self.ledger.get()?).await.ok()?;
        let tx = client.transaction().await.ok()?;
        tx.execute(fence.text, &[&fence.argument]).await.ok()?;
        let row = tx
            .query_one("update signatures set count = count + 1 returning count - 1", &[])
            .await
            .ok()?;
        let previous = row.get::<_, i64>(0).cast_unsigned();
        let event = tx
            .commit()
            .await
            .map_or(Event::MaybeSigned(token), |()| Event::Signed { token, previous });
        self.note(began, event);
        Some(())
    }

    async fn grant(&self, count: u32) {
        let wanted = self.grants.get() + count;
        until(DEADLINE, async || self.grants.get() >= wanted).await.unwrap();
    }
}

// promise: store.failover: A lock has one holder at most, and its tokens rise, even if PostgreSQL fails over to a
// replica that lags behind.
#[tokio::test(flavor = "multi_thread")]
async fn no_lock_is_granted_twice_and_no_token_falls_when_a_lagging_standby_is_promoted() -> Fallible
{
    let Some(primary) = PostgresServer::start().await else { return Ok(()) };
    primary
        .client()
        .await
        .batch_execute("create table signatures as select 0::bigint as count")
        .await?;
    let replication = Relay::to(primary.address).await?;
    let standby = primary.standby(replication.address()).await;
    let history = History {
        began: Instant::now(),
        operations: RefCell::default(),
        grants: Cell::new(0),
        ledger: Cell::new(Some(primary.address)),
        should_keep: Cell::new(false),
    };
    let mut sites = Vec::new();
    for name in ["a@test", "b@test", "c@test"] {
        let way_to_standby = Relay::to(standby.address).await?;
        let pg = Postgres::new(&format!(
            "postgres://postgres:{PASSWORD}@{},{}/postgres",
            primary.address,
            way_to_standby.address()
        ))?;
        sites.push((node_with(name, pg.clone()).await, pg, way_to_standby));
    }
    let faults = async {
        history.grant(20).await;
        history.ledger.set(None);
        history.grant(2).await;
        let count = "select count from signatures";
        until(DEADLINE, async || standby.number(count).await == primary.number(count).await)
            .await
            .unwrap();
        replication.set(Link::Cut);
        // The sequence of tokens logs 32 numbers ahead.
        history.grant(40).await;
        history.should_keep.set(true);
        until(DEADLINE, async || !history.should_keep.get()).await.unwrap();
        let holder = sites[0]
            .0
            .report(sites[0].0.name(), starlings::inspection::Query::new("locks"))
            .await
            .unwrap();
        // The holder learns nothing of the new server, and relies on its lease.
        let (.., way) = sites
            .iter()
            .find(|(node, ..)| holder.cell(0, "node") == Some(&node.name().as_str().into()))
            .unwrap();
        way.set(Link::Cut);
        primary.kill().await;
        standby.run("pg_ctl", "promote -D data").await;
        history.ledger.set(Some(standby.address));
        history.grant(5).await;
        way.set(Link::Open);
        history.grant(20).await;
    };
    let compete = |index: usize| history.compete(&sites[index].0, &sites[index].1);
    tokio::select! {
        () = faults => {}
        _ = async { tokio::join!(compete(0), compete(1), compete(2)) } => {}
    }
    assert!(standby.number("select count from signatures").await >= 40);
    assert_eq!(lock_model::check(&history.operations.borrow()), CheckResult::Ok);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn no_save_is_acknowledged_and_no_connections_pile_up_while_a_synchronous_standby_is_absent()
-> Fallible {
    let Some(server) = PostgresServer::start().await else { return Ok(()) };
    let node =
        node_with("a@test", Postgres::new(&format!("{}?pool_size=2", url(server.address)))?).await;
    serve_tallies(&node).await;
    let keys = ["one", "other"];
    for key in keys {
        tally(&node, key).add(1).await??;
    }
    let client = server.client().await;
    let require = async |standby| {
        client
            .batch_execute(&format!("alter system set synchronous_standby_names = '{standby}'"))
            .await?;
        client.batch_execute("select pg_reload_conf()").await
    };
    require("absent").await?;
    until(DEADLINE, async || {
        server.number("select length(current_setting('synchronous_standby_names'))::bigint").await
            > 0
    })
    .await?;
    // The checkpointer passes the setting on to the sessions.
    client.batch_execute("checkpoint").await?;
    let states = node.tables().keyed_states::<u64>("tallies");
    let [one, other] = keys.map(|key| tally(&node, key));
    let (removed, one, other) = tokio::join!(
        states.remove("absent"),
        one.add(1).timeout(Duration::from_secs(13)),
        other.add(1).timeout(Duration::from_secs(13))
    );
    assert!(one.is_err() && other.is_err());
    // The standby may still have the state, but this removal has changed nothing.
    assert!(removed.is_err_and(|error| error.is_retry_safe()));
    assert!(
        server.number("select count(*) from pg_stat_activity where wait_event = 'SyncRep'").await
            <= 4
    );
    assert_eq!(cell(&node, "store", "is_up").await, Some(false.into()));
    require("").await?;
    assert_eq!(tally(&node, "one").add(1).timeout(DEADLINE).await??, 3);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_loses_only_its_database_is_not_ready_and_its_strong_names_move() -> Fallible {
    let Some(server) = PostgresServer::start().await else { return Ok(()) };
    let relay = Relay::to(server.address).await?;
    let a = listening("a@test").store(Postgres::new(&url(relay.address()))?).start().await?;
    let b = listening("b@test").store(server.store()).start().await?;
    let storeless = listening("c@test").tables(TablesConfig::alone().in_memory()).start().await?;
    let names: Vec<_> = (0..6).map(|number| format!("strong{number}")).collect();
    for node in [&a, &b] {
        storeless.connect(node.name(), node.address().as_deref()).await?;
        node.tables().ready().await?;
        node.ready().await;
        let child = |name: &String| spec::<Tally>(()).id(name.as_str()).strong_name(name.as_str());
        names
            .iter()
            .map(child)
            .fold(Supervisor::one_for_one(), starlings::supervision::SupervisorSpec::child)
            .start(node)
            .await?;
        a.connect(b.name(), b.address().as_deref()).await?;
    }
    relay.set(Link::Cut);
    until(DEADLINE, async || names.iter().all(|name| b.tables().strong_lock(name).is_some()))
        .await?;
    until(DEADLINE, async || a.tables().check_ready().is_err()).await?;
    b.tables().check_ready()?;
    drop(storeless.lock(["key"]).await?);
    Ok(until(DEADLINE, async || storeless.tables().check_ready().is_err()).await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_first_host_that_hangs_is_passed_over() -> Fallible {
    let Some(server) = PostgresServer::start().await else { return Ok(()) };
    let silent = std::net::TcpListener::bind("127.0.0.1:0")?;
    let url = url(server.address).replace('@', &format!("@{},", silent.local_addr()?));
    Ok(node_with("a@test", Postgres::new(&url)?).await.lock(["key"]).await.map(drop)?)
}
