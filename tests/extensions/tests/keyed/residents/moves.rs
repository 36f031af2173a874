//! Nodes that join, leave and restart as planned.

use starlings::keyed::RebalanceStatus;

use super::*;

async fn rolling_restart(world: &World, nodes: [&Node; 3], pause_s: u64) -> Fallible {
    for node in nodes {
        node.shutdown().await;
        world.restart(node).await?;
        wait(pause_s).await;
    }
    Ok(())
}

async fn start_with_score(node: &Node, numbers: Range<u32>, score: u32) -> Fallible {
    start_all(node, numbers.clone()).await?;
    for number in numbers {
        get(node, number).add(score)?;
    }
    wait(1).await;
    Ok(())
}

// promise: residents.undisturbed
#[test]
fn a_node_that_leaves_or_joins_disturbs_no_resident_of_another_node() {
    seeds(1).run(async |world| {
        let [a, _b, _c, web] = cluster(&world).await?;
        world.start(["d", "e"], host).await?;
        wait(15).await;
        start_with_score(&web, 0..150, 7).await?;
        let moved = alive_on(&a);

        a.shutdown().await;
        wait(20).await;
        world.start(["f"], host).await?;
        wait(20).await;

        assert_eq!((alive(), starts()), (150, 150 + moved));
        assert_scores(&web, 0..150, 7).await
    });
}

#[test]
#[ignore = "slow"]
fn occupied_shards_are_reported_and_move_when_their_residents_have_ended() {
    seeds(1).run(async |world| {
        let [_a, _b, _c, web] = cluster_of(&world, declared().shards(12)).await?;
        start_all(&web, 0..100).await?;
        let startup = async |builder| host_of(builder, declared().shards(12)).await;
        let [d] = world.start(["d"], startup).await?;
        wait(20).await;
        assert_eq!(*web.kinds()[0].rebalance_status(), RebalanceStatus::Occupied);
        assert_eq!(web.kinds()[0].nodes[d.name()], 0);

        for number in 0..100 {
            get(&web, number).finish().await?;
        }
        wait(2).await;
        assert_eq!(*web.kinds()[0].rebalance_status(), RebalanceStatus::Even);
        assert_eq!(starts(), 100);
        Ok(())
    });
}

#[test]
fn full_rebalancing_moves_residents_with_their_state() {
    seeds(1).run(async |world| {
        let keyed = || declared().rebalance_running();
        let [_a, _b, _c, web] = cluster_of(&world, keyed()).await?;
        start_with_score(&web, 0..100, 7).await?;
        let [d] = world.start(["d"], async move |builder| host_of(builder, keyed()).await).await?;
        wait(20).await;

        assert_eq!(*web.kinds()[0].rebalance_status(), RebalanceStatus::Even);
        assert!(alive() == 100 && alive_on(&d) > 10, "{} on the new node", alive_on(&d));
        assert_scores(&web, 0..100, 7).await
    });
}

// promise: residents.run
#[test]
#[ignore = "slow"]
fn fast_and_slow_rolling_restarts_keep_the_state_of_all_residents() {
    for pause_s in [0, 15] {
        seeds(1).run(async |world| {
            let [a, b, c, web] = cluster(&world).await?;
            start_with_score(&web, 0..100, 7).await?;
            rolling_restart(&world, [&a, &b, &c], pause_s).await?;
            wait(20).await;

            assert_eq!(alive(), 100);
            assert_scores(&web, 0..100, 7).await
        });
    }
}

#[test]
#[ignore = "very slow"]
fn residents_that_finish_as_their_node_stops_do_not_start_again() {
    // The second handler outlasts the move of its shard, and the third also the `shutdown` time.
    for handler_ms in [0, 600, 6000] {
        seeds(2).run(async |world| {
            let [a, b, c, web] = cluster(&world).await?;
            start_all(&web, 0..120).await?;
            slow_down(&world, &a, [&b, &c]);

            let finished = alive_on(&a);
            for instance in LOG.with_borrow(Clone::clone) {
                if instance.node == *a.name() {
                    let time = Duration::from_millis(handler_ms);
                    matches(&a).via(instance.id).cast(|pid| pid.finish_slowly(time)).await?;
                }
            }
            a.shutdown().await;
            wait(20).await;

            assert_eq!((starts(), alive()), (120, 120 - finished));
            Ok(())
        });
    }
}

#[test]
#[ignore = "very slow"]
fn residents_that_start_and_finish_during_a_deployment_answer_and_finish_once() {
    seeds(2).run(async |world| {
        let [a, b, c, web] = cluster(&world).await?;
        slow_down(&world, &a, [&b, &c]);
        let play = |number| {
            let matches = matches(&web);
            world.spawn(async move {
                sleep(Duration::from_millis(10) * number).await;
                matches
                    .start(&id(number), Plan::FinishAfter(Duration::from_millis(1500)))
                    .await
                    .unwrap();
                matches.get(id(number)).read().await.unwrap();
            })
        };
        let players: Vec<_> = (0..300).map(play).collect();

        wait(1).await;
        rolling_restart(&world, [&a, &b, &c], 0).await?;
        for player in players {
            player.await?;
        }
        wait(20).await;

        assert_eq!((count(|instance| instance.has_finished), alive()), (300, 0));
        assert_eq!(matches(&web).list().await?, [""; 0]);
        Ok(())
    });
}

struct Scheduler;

#[actor(name = "lobby.scheduler")]
impl Scheduler {
    fn init() -> Self {
        Self
    }

    #[call]
    async fn hire(&self, number: u32, cx: &mut Cx<Self>) -> bool {
        matches(cx.node()).start(&id(number), Plan::Play(number)).await.is_ok()
    }
}

#[test]
fn residents_outlast_the_move_of_the_singleton_that_started_them() {
    seeds(1).run(async |world| {
        LOG.take();
        let startup = async |builder| {
            let node = host(builder).await?;
            let scheduler = spec::<Scheduler>(()).cluster_name("scheduler");
            Supervisor::one_for_one().child(scheduler).start(&node).await?;
            Fallible::Ok(node)
        };
        let [a] = world.start(["a"], startup).await?;
        let [b, _c] = world.start(["b", "c"], startup).await?;
        for number in 0..6 {
            assert!(b.names().get::<Scheduler>("scheduler").hire(number).await?);
        }

        a.shutdown().await;
        wait(20).await;
        assert_eq!(alive(), 6);
        Ok(())
    });
}
