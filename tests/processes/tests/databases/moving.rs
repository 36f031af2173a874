//! The move from the tables to a database. These tests use the simulated database.

use std::time::Duration;

use starlings::prelude::*;
use starlings_fixtures::{Fallible, seeds};

use starlings::NodeBuilder;
use starlings_jobs::prelude::*;
use starlings_testing::{SimulatedDatabase, World};
use tokio::time::timeout;

const MINUTE: Duration = Duration::from_secs(60);

/// Keeps the error of `saved`, so that the test can read it.
struct Count(Result<u64, String>);

#[actor(name = "test.count")]
impl Count {
    async fn init(cx: &mut Cx<Self>) -> Self {
        let saved = cx.saved().await.map_err(|error| format!("{}: {error}", error.kind()));
        Self(saved.map(Option::unwrap_or_default))
    }

    #[call]
    async fn add(&mut self, cx: &mut Cx<Self>) -> Result<u64, String> {
        let count = self.0.clone()? + 1;
        cx.save(&count).await.unwrap();
        self.0 = Ok(count);
        Ok(count)
    }
}

#[remote(name = "test.nothing")]
fn nothing(_job: Job) {}

/// Shuts all nodes down, and starts one whose tables have a file.
async fn deploy(world: &World, store: Option<SimulatedDatabase>) -> Fallible<Node> {
    for node in world.nodes() {
        node.shutdown().await;
    }
    let startup = async move |mut builder: NodeBuilder| {
        if let Some(store) = store.clone() {
            builder = builder.store(store);
        }
        serve(builder.tables(TablesConfig::voters(["a@test"]).stored_in("tables"))).await
    };
    world.start(["a"], startup).await.map(|[node]| node)
}

async fn serve(builder: NodeBuilder) -> Fallible<Node> {
    let node = builder.start().await?;
    node.ready().await;
    let kind = |name: &str| Keyed::<Count>::by(|_| ()).shards(8).into_child(name);
    Supervisor::one_for_one().child(kind("counts")).child(kind("others")).start(&node).await?;
    Ok(node)
}

async fn add(node: &Node, key: &str) -> Result<u64, String> {
    node.keyed::<Count>("counts").get(key).add().timeout(MINUTE).await.unwrap()
}

fn assert_refused(outcome: Result<u64, impl ToString>, words: &str) {
    let text = outcome.unwrap_err().to_string();
    assert!(text.contains("does not hold the saved state") && text.contains(words), "{text}");
}

#[test]
fn a_database_is_refused_before_the_copy_and_after_the_tables_have_changed() {
    seeds(1).run(async |world| {
        add(&deploy(&world, None).await?, "k").await?;
        let node = deploy(&world, Some(world.database())).await?;
        assert_refused(add(&node, "k").await, "\"k\" of \"counts\"");

        let node = deploy(&world, None).await?;
        assert_eq!(node.tables().copy_states_to(world.database()).await?, 1);
        assert_eq!(node.tables().copy_states_to(world.database()).await?, 0);
        add(&node, "k").await?;
        assert_refused(node.tables().copy_states_to(world.database()).await, "\"k\" of");
        let empty = world.new_database();
        assert_eq!(node.tables().copy_states_to(empty.clone()).await?, 1);

        let node = deploy(&world, Some(world.database())).await?;
        assert_refused(add(&node, "k").await, "have changed");
        assert_eq!(add(&deploy(&world, Some(empty)).await?, "k").await?, 3);
        Ok(())
    });
}

#[test]
fn a_copy_that_is_killed_half_way_is_refused_until_it_is_repeated() {
    seeds(1).run(async |world| {
        let node = deploy(&world, None).await?;
        for key in 0..100 {
            add(&node, &key.to_string()).await?;
        }
        let tables = node.tables();
        let copy = tables.copy_states_to(world.database());
        assert!(timeout(Duration::from_millis(30), copy).await.is_err());
        let node = deploy(&world, Some(world.database())).await?;
        assert_refused(add(&node, "0").await, "not complete");

        let count = deploy(&world, None).await?.tables().copy_states_to(world.database()).await?;
        assert!((1..100).contains(&count), "{count}");
        let node = deploy(&world, Some(world.database())).await?;
        for key in 0..100 {
            assert_eq!(add(&node, &key.to_string()).await?, 2);
        }
        Ok(())
    });
}

#[test]
fn after_a_move_by_an_earlier_release_removed_states_stay_removed() {
    seeds(1).run(async |world| {
        add(&deploy(&world, None).await?, "removed").await?;
        // A node without the tables leaves the database as such a move does: with states, and without a stage.
        let database = world.database();
        let startup =
            async move |builder: NodeBuilder| serve(builder.store(database.clone())).await;
        world.nodes()[0].shutdown().await;
        let [node] = world.start(["a"], startup).await?;
        add(&node, "other").await?;

        for key in ["other", "removed"] {
            let node = deploy(&world, Some(world.database())).await?;
            assert_eq!(add(&node, "removed").await?, 1);
            for key in [key, "removed"] {
                node.tables().keyed_states::<u64>("counts").remove(key).await?;
            }
        }
        assert_refused(world.nodes()[0].tables().copy_states_to(world.database()).await, "removed");
        Ok(())
    });
}

#[test]
fn a_rehearsal_that_has_loaded_an_actor_is_refused_after_the_tables_have_changed() {
    seeds(1).run(async |world| {
        let node = deploy(&world, None).await?;
        add(&node, "k").await?;
        node.tables().copy_states_to(world.database()).await?;
        assert_eq!(add(&deploy(&world, Some(world.database())).await?, "k").await?, 2);
        add(&deploy(&world, None).await?, "k").await?;
        assert_refused(add(&deploy(&world, Some(world.database())).await?, "k").await, "changed");
        Ok(())
    });
}

#[test]
fn only_the_kind_with_uncopied_states_is_refused_until_they_are_removed() {
    seeds(1).run(async |world| {
        add(&deploy(&world, None).await?, "k").await?;
        let node = deploy(&world, Some(world.database())).await?;
        let other = node.keyed::<Count>("others").get("k");
        assert_eq!(other.add().await??, 1);
        assert_refused(add(&node, "k").await, "without `store`");

        deploy(&world, None).await?.tables().keyed_states::<u64>("counts").remove("k").await?;
        assert_eq!(add(&deploy(&world, Some(world.database())).await?, "k").await?, 1);
        Ok(())
    });
}

#[test]
fn a_kind_with_a_state_in_the_database_needs_no_quorum_of_the_tables() {
    seeds(1).run(async |world| {
        for (voters, count) in [(&[][..], 1), (&["a@test", "b@test"], 2)] {
            let database = world.database();
            let startup = async move |mut builder: NodeBuilder| {
                if !voters.is_empty() {
                    builder =
                        builder.tables(TablesConfig::voters(voters.iter().copied()).in_memory());
                }
                serve(builder.store(database.clone())).await
            };
            let [node] = world.start(["a"], startup).await?;
            assert_eq!(add(&node, "k").await?, count);
            node.shutdown().await;
        }
        Ok(())
    });
}

#[test]
fn copy_states_to_refuses_to_leave_a_job_behind() {
    seeds(1).run(async |world| {
        let node = deploy(&world, None).await?;
        add(&node, "k").await?;
        node.queue("work").add(nothing, ()).await?;
        assert_refused(node.tables().copy_states_to(world.database()).await, "\"work\"");
        assert_eq!(node.tables().copy_states_only_to(world.database()).await?, 1);
        Ok(())
    });
}
