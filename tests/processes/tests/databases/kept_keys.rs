//! Kept keys on nodes with a database. These tests use the simulated database.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use starlings::NodeBuilder;
use starlings::prelude::*;
use starlings_fixtures::{Fallible, seeds};
use starlings_testing::{DatabaseFault, World};
use tokio::time::sleep;

/// The keys whose actors have started since the last deployment.
type Started = Arc<Mutex<BTreeSet<String>>>;

struct Poller;

#[actor(name = "test.poller", spawnable = false)]
impl Poller {
    fn init(args: (String, Started)) -> Self {
        let (key, started) = args;
        started.lock().unwrap().insert(key);
        Self
    }
}

#[derive(Clone, Copy)]
enum Stores {
    None,
    Tables,
    Database,
    Both,
}

async fn start(world: &World, name: &str, stores: Stores, started: &Started) -> Fallible<Node> {
    let (database, started) = (world.database(), Arc::clone(started));
    let startup = async move |mut builder: NodeBuilder| -> Fallible<Node> {
        if matches!(stores, Stores::Tables | Stores::Both) {
            builder = builder.tables(TablesConfig::voters(["a@test"]).stored_in("tables"));
        }
        if matches!(stores, Stores::Database | Stores::Both) {
            builder = builder.store(database.clone());
        }
        let node = builder.start().await?;
        node.ready().await;
        let started = Arc::clone(&started);
        let pollers = Keyed::<Poller>::by(move |key| (key, Arc::clone(&started))).shards(8);
        Supervisor::one_for_one().child(pollers.into_child("pollers")).start(&node).await?;
        Ok(node)
    };
    world.start([name], startup).await.map(|[node]| node)
}

/// Kills all nodes and starts one. Returns that node, and the keys whose actors it starts.
async fn redeploy(world: &World, stores: Stores) -> Fallible<(Node, String)> {
    world.nodes().iter().for_each(|node| world.kill(node));
    let started = Started::default();
    let node = start(world, "a", stores, &started).await?;
    sleep(Duration::from_secs(10)).await;
    let keys = started.lock().unwrap().iter().cloned().collect();
    Ok((node, keys))
}

async fn set_kept(node: &Node, keys: &str, is_kept: bool) -> Fallible {
    let pollers = node.keyed::<Poller>("pollers");
    for key in keys.chars().map(String::from) {
        if is_kept { pollers.keep(&key).await? } else { pollers.release(&key).await? }
    }
    Ok(())
}

#[test]
fn keeps_and_releases_survive_a_kill_of_all_nodes_and_an_outage_of_the_database() {
    seeds(2).run(async |world| {
        let a = start(&world, "a", Stores::Database, &Started::default()).await?;
        set_kept(&a, "abcd", true).await?;
        let b = start(&world, "b", Stores::Database, &Started::default()).await?;
        set_kept(&b, "efgh", true).await?;
        set_kept(&b, "aceg", false).await?;
        let (a, keys) = redeploy(&world, Stores::Database).await?;
        assert_eq!(keys, "bdfh");

        world.break_database(&[&a], DatabaseFault::Unreachable);
        set_kept(&a, "x", true).await?;
        set_kept(&a, "b", false).await?;
        world.heal();
        sleep(Duration::from_secs(60)).await;
        assert_eq!(redeploy(&world, Stores::Database).await?.1, "dfhx");
        Ok(())
    });
}

/// Release 0.1.3 recorded kept keys in the tables, even on a node with a database.
#[test]
fn keys_that_the_tables_have_recorded_stay_kept_until_they_are_released() {
    seeds(1).run(async |world| {
        set_kept(&redeploy(&world, Stores::Tables).await?.0, "abc", true).await?;
        let (node, keys) = redeploy(&world, Stores::Both).await?;
        assert_eq!(keys, "abc");
        set_kept(&node, "b", false).await?;
        // The record of the release expires meanwhile.
        sleep(Duration::from_secs(700)).await;
        assert_eq!(redeploy(&world, Stores::Both).await?.1, "ac");
        assert_eq!(redeploy(&world, Stores::Database).await?.1, "ac");
        Ok(())
    });
}

#[test]
fn a_copy_takes_kept_keys_along() {
    seeds(1).run(async |world| {
        let (node, _) = redeploy(&world, Stores::Tables).await?;
        set_kept(&node, "abc", true).await?;
        set_kept(&node, "b", false).await?;
        node.tables().copy_states_to(world.database()).await?;
        assert_eq!(redeploy(&world, Stores::Database).await?.1, "ac");
        Ok(())
    });
}

#[test]
fn a_copy_merges_the_kept_keys_with_those_that_the_database_has() {
    seeds(1).run(async |world| {
        set_kept(&redeploy(&world, Stores::Tables).await?.0, "abc", true).await?;
        let (node, _) = redeploy(&world, Stores::Database).await?;
        set_kept(&node, "ad", true).await?;
        set_kept(&node, "b", false).await?;
        redeploy(&world, Stores::Tables).await?.0.tables().copy_states_to(world.database()).await?;
        assert_eq!(redeploy(&world, Stores::Database).await?.1, "acd");
        Ok(())
    });
}

#[test]
fn a_release_through_a_host_that_records_nothing_reaches_the_database() {
    seeds(1).run(async |world| {
        let (a, _) = redeploy(&world, Stores::Database).await?;
        set_kept(&a, "abcdefgh", true).await?;
        let b = start(&world, "b", Stores::None, &Started::default()).await?;
        sleep(Duration::from_secs(30)).await;
        set_kept(&b, "abcdefg", false).await?;
        sleep(Duration::from_secs(1)).await;
        assert_eq!(redeploy(&world, Stores::Database).await?.1, "h");
        Ok(())
    });
}
