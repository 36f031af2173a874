//! Builds that declare different checkpoints, or none.

use starlings_testing::{Schemas, Verdict};

use super::*;

/// A later form of [`State`] that can read the earlier one.
#[derive(Default, Serialize, Deserialize)]
struct WithLevel {
    score: u32,
    padding: String,
    #[serde(default)]
    level: u8,
}

/// A later form of [`State`] that cannot.
#[derive(Default, Serialize, Deserialize)]
struct Renamed {
    points: u32,
}

/// Defines a later build of [`Score`], whose `init` would replace a state that it cannot read.
macro_rules! build {
    ($build:ident, $state:ident, $field:ident) => {
        mod $build {
            use starlings::prelude::*;

            use super::{Plan, $state};

            pub(super) struct Score($state);

            #[actor(name = "it.score")]
            impl Score {
                fn init(_plan: Plan, cx: &mut Cx<Self>) -> Self {
                    let state: $state = cx.handed_on().unwrap_or_default();
                    cx.checkpoint(&state).unwrap();
                    Self(state)
                }

                #[call]
                fn read(&self) -> u32 {
                    self.0.$field
                }
            }

            pub(super) async fn read(node: &Node, id: String) -> starlings_fixtures::Fallible<u32> {
                Ok(node.keyed::<Score>("scores").get(id).read().await?)
            }

            pub(super) fn declared() -> Keyed<Score> {
                Keyed::residents().shards(16).checkpoints::<$state>()
            }
        }
    };
}

build!(compatible, WithLevel, score);
build!(incompatible, Renamed, points);

async fn deploy<A: Remote>(world: &World, hosts: &mut [Node], keyed: Keyed<A>) -> Fallible {
    for host in hosts {
        host.shutdown().await;
        let name = host.name().to_string();
        [*host] = hosts_of(world, [&name], keyed.clone()).await?;
        wait(3).await;
    }
    Ok(())
}

#[test]
fn a_checkpoint_evolves_like_a_stored_value() {
    seeds(1).run(async |world| {
        let mut hosts: [Node; 2] = cluster(&world, Plan::Quiet).await?;
        deploy(&world, &mut hosts, compatible::declared()).await?;
        for id in ids() {
            assert_eq!(compatible::read(&hosts[0], id).await?, 5);
        }

        deploy(&world, &mut hosts, with_checkpoints()).await?;
        assert_eq!(read_all(&hosts[0]).await?, [5; TOTAL]);
        Ok(())
    });
}

#[test]
fn a_checkpoint_that_does_not_decode_is_reported_and_waits_for_a_rollback() {
    seeds(1).run(async |world| {
        let mut hosts: [Node; 2] = cluster(&world, Plan::Quiet).await?;
        deploy(&world, &mut hosts, incompatible::declared()).await?;
        wait(5).await;

        let cause = "checkpoint cannot be decoded as";
        for id in ids() {
            let error = incompatible::read(&hosts[0], id).await.unwrap_err().to_string();
            assert!(error.contains(cause) && error.contains("Renamed"), "{error}");
        }
        assert!(problem(&hosts[0], "ResidentKeepsFailing").unwrap().contains(cause));

        // Only the roster has the states afterwards.
        kill(&world, &hosts[0]).await;
        hosts[0] = world.restart(&hosts[0]).await?;
        wait(3).await;
        deploy(&world, &mut hosts, with_checkpoints()).await?;
        assert_eq!(read_all(&hosts[0]).await?, [5; TOTAL]);
        Ok(())
    });
}

/// Sequence: the resident records only in `terminate`, and its state reaches the next host before the roster has it.
#[test]
fn a_first_checkpoint_that_does_not_decode_is_not_replaced_either() {
    seeds(4).run(async |world| {
        let [a] = cluster_of(&world, with_checkpoints()).await?;
        start_all(&a, Plan::RecordsAtExit).await?;
        add_to_all_in_memory(&a, 5).await?;

        let [b] = hosts_of(&world, ["b"], incompatible::declared()).await?;
        world.delay(&a, &b, ms(5)..=ms(40));
        a.shutdown().await;
        wait(3).await;

        let a = world.restart(&a).await?;
        b.shutdown().await;
        assert_eq!(read_all(&a).await?, [5; TOTAL]);
        Ok(())
    });
}

#[test]
fn checkpoints_can_be_declared_in_a_rolling_upgrade() {
    seeds(1).run(async |world| {
        let mut hosts: [Node; 3] = cluster_of(&world, without_checkpoints()).await?;
        start_all(&hosts[0], Plan::HandsOnAtExit).await?;
        for turn in 0..3 {
            add_to_all_in_memory(&hosts[turn], 1).await?;
            deploy(&world, &mut hosts[turn..=turn], with_checkpoints()).await?;
        }

        // The state that was handed on is the first checkpoint.
        let lost = ids_on(&hosts[1]).await?;
        kill(&world, &hosts[1]).await;
        assert!(!lost.is_empty());
        assert_eq!(read_all(&hosts[0]).await?, [3; TOTAL]);
        Ok(())
    });
}

#[test]
fn the_declaration_can_be_rolled_back_and_leaves_no_keys() {
    seeds(1).run(async |world| {
        let mut hosts: [Node; 2] = cluster(&world, Plan::HandsOnAtExit).await?;
        deploy(&world, &mut hosts, without_checkpoints()).await?;
        add_to_all_in_memory(&hosts[0], 2).await?;
        restart_in_turn(&world, &mut hosts).await?;
        assert_eq!(read_all(&hosts[0]).await?, [7; TOTAL]);

        for score in all(&hosts[0]) {
            score.finish().await?;
        }
        wait(1).await;
        assert_eq!(hosts.each_ref().map(roster_len), [0; 2]);
        Ok(())
    });
}

#[test]
fn the_schema_lock_judges_the_type_of_a_checkpoint() -> Fallible {
    let folder = tempfile::tempdir()?;
    let lock = folder.path().join("schemas.lock");
    let schemas = || Schemas::of(&Node::builder("a@localhost"));
    schemas().checkpoints::<State>("scores").accept(&lock)?;
    assert!(schemas().checkpoints::<State>("scores").compare(&lock)?.is_empty());

    let changes = schemas().checkpoints::<WithLevel>("scores").compare(&lock)?;
    assert_eq!(changes[0].verdict(), Verdict::Compatible, "{changes:?}");

    let changes = schemas().checkpoints::<Renamed>("scores").compare(&lock)?;
    assert!(matches!(changes[0].verdict(), Verdict::Breaks | Verdict::Misread), "{changes:?}");
    assert!(changes[0].to_string().contains("checkpoints of scores"), "{changes:?}");
    Ok(())
}
