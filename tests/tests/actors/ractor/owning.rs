//! What an `ActorRef` does in situations that plain ractor does not have, or in which it would wait for ever.

use starlings::interop::ractor::concurrency::oneshot;
use starlings::interop::ractor::{Actor, ActorRef, call, cast};
use starlings::interop::{actor_ref, owning_ref, spawn_linked};
use starlings::prelude::*;
use starlings::until;
use starlings_testing::World;
use tokio::time::{sleep, timeout};

use super::clerk::*;
use super::{MINUTE, Outcome, SECOND, on_two_nodes, reported};

struct Owned {
    pid: Pid<HostedClerk>,
    clerk: ActorRef<ClerkMsg>,
}

/// Spawns a clerk on `place`, under a new supervisor on `node`.
async fn own(node: &Node, place: &Node, farewell: Farewell) -> Outcome<Owned> {
    let (boss, _) = Actor::spawn(None, Boss, ()).await?;
    let spawn = node.on(place.name()).spawn::<HostedClerk>(farewell);
    let (pid, clerk) = spawn_linked(None, spawn, boss.get_cell()).await?;
    sleep(SECOND).await;
    assert_eq!(RECORD.take().heard, ["started"]);
    Ok(Owned { pid, clerk })
}

#[test]
fn a_post_stop_that_hangs_fails() {
    on_two_nodes(async |_, a, b| {
        for place in [&a, &b] {
            for how in ["stop", "drain", "after its own stop"] {
                let Owned { clerk, .. } = own(&a, place, Farewell::Hangs).await?;
                if how == "after its own stop" {
                    cast!(clerk, ClerkMsg::Quit(None))?;
                    sleep(MINUTE).await;
                }
                if how == "drain" {
                    clerk.drain_and_wait(Some(MINUTE)).await?;
                } else {
                    clerk.stop_and_wait(None, Some(MINUTE)).await?;
                }

                sleep(SECOND).await;
                assert_eq!(RECORD.take().heard, ["failed: `post_stop` took longer than 30s"]);
                assert_eq!(running_clerks(), 0, "{how}");
            }
        }
        Ok(())
    });
}

#[test]
fn a_lost_node_ends_the_wait_for_a_stop() {
    on_two_nodes(async |world, a, b| {
        let Owned { clerk, .. } = own(&a, &b, Farewell::Returns).await?;
        clerk.stop(None);
        sleep(SECOND / 2).await;
        world.power_off(&b);

        clerk.wait(Some(MINUTE)).await?;
        sleep(SECOND).await;
        assert_eq!(heard(), ["failed: NoConnection"]);
        assert_eq!(running_clerks(), 0);
        Ok(())
    });
}

#[test]
fn a_stop_and_a_kill_outlast_a_reset_of_the_connection() {
    on_two_nodes(async |world, a, b| {
        let (boss, _) = Actor::spawn(None, Boss, ()).await?;
        let hire = async || -> Outcome<ActorRef<ClerkMsg>> {
            let pid = a.on(b.name()).spawn::<HostedClerk>(Farewell::Returns).await?;
            let clerk = owning_ref(&a, None, &pid).await?;
            sleep(SECOND).await;
            clerk.link(boss.get_cell());
            Ok(clerk)
        };
        let (stopped, killed) = (hire().await?, hire().await?);
        stopped.stop(None);
        killed.kill_and_wait(None).await?;
        tokio::task::yield_now().await;
        world.reset(&a, &b);

        stopped.wait(Some(MINUTE)).await?;
        sleep(SECOND).await;
        assert_eq!(heard(), ["stopped: killed", "stopped"]);
        assert_eq!((done(), running_clerks()), (vec!["post_stop".to_owned()], 0));
        Ok(())
    });
}

#[test]
fn two_owners_can_stop_one_actor_at_once() {
    on_two_nodes(async |_, a, b| {
        let Owned { pid, clerk } = own(&a, &b, Farewell::Returns).await?;
        let second: ActorRef<ClerkMsg> = owning_ref(&b, None, &pid).await?;
        let down = a.monitor(&pid);

        let (one, other) =
            tokio::join!(clerk.stop_and_wait(None, None), second.drain_and_wait(None));
        assert!(one.is_ok() && other.is_ok());
        assert_eq!(done(), ["post_stop"]);
        assert_eq!(down.await.reason, ExitReason::Normal);

        sleep(SECOND).await;
        assert_eq!(heard(), ["stopped"]);
        Ok(())
    });
}

#[test]
fn the_end_of_the_owners_node_leaves_the_actor_of_an_owning_ref_running() {
    for is_graceful in [true, false] {
        on_two_nodes(async |world, a, b| {
            let pid = a.on(b.name()).spawn::<HostedClerk>(Farewell::Returns).await?;
            let clerk: ActorRef<ClerkMsg> = owning_ref(&a, None, &pid).await?;
            if is_graceful {
                a.shutdown().await;
                clerk.wait(Some(MINUTE)).await?;
            } else {
                world.crash(&a);
            }

            sleep(MINUTE).await;
            assert!(b.is_alive(&b.bind(pid.any())));
            Ok(())
        });
    }
}

#[test]
fn a_linked_child_finishes_its_messages_when_its_supervisors_node_drains() {
    on_two_nodes(async |_, a, b| {
        let Owned { clerk, .. } = own(&a, &b, Farewell::Returns).await?;
        cast!(clerk, ClerkMsg::File(1))?;
        cast!(clerk, ClerkMsg::File(2))?;

        a.shutdown().await;
        assert_eq!(done(), ["filed 1", "filed 2", "post_stop"]);
        assert_eq!(running_clerks(), 0);
        Ok(())
    });
}

#[test]
fn a_linked_child_exits_when_its_supervisors_node_is_lost() {
    for lose in [World::crash, World::kill, World::power_off] {
        on_two_nodes(async |world, a, b| {
            let Owned { pid, .. } = own(&a, &b, Farewell::Returns).await?;
            let exit = b.monitor(&pid);
            lose(world, &a);
            timeout(MINUTE, exit).await?;
            Ok(())
        });
    }
}

#[test]
fn a_partition_ends_a_linked_child_and_tells_its_supervisor() {
    on_two_nodes(async |world, a, b| {
        own(&a, &b, Farewell::Returns).await?;
        world.partition(&[&a], &[&b]);
        sleep(MINUTE).await;
        assert_eq!(heard(), ["failed: NoConnection"]);
        assert_eq!(running_clerks(), 0);
        Ok(())
    });
}

#[test]
fn only_an_owner_that_has_started_affects_the_actor() {
    on_two_nodes(async |world, a, b| {
        let pid = a.on(b.name()).spawn::<HostedClerk>(Farewell::Returns).await?;
        let name = Some(format!("owned clerk of seed {}", world.seed()));
        let owner: ActorRef<ClerkMsg> = owning_ref(&a, name.clone(), &pid).await?;
        let refused = owning_ref::<ClerkMsg>(&a, name, &pid).await;
        assert!(matches!(refused, Err(SpawnError::NameTaken(_))));

        let shared: ActorRef<ClerkMsg> = actor_ref(&a, None, Ref::to(&pid)).await?;
        assert_ne!(shared, owner);
        shared.kill_and_wait(None).await?;
        assert_eq!(call!(owner, ClerkMsg::Book, 1)?, 1);
        Ok(owner.kill_and_wait(None).await?)
    });
}

#[test]
fn a_spawn_that_loses_its_name_or_its_supervisor_leaves_no_actor() {
    on_two_nodes(async |world, a, b| {
        let (boss, _) = Actor::spawn(None, Boss, ()).await?;
        let hire = || {
            let name = Some(format!("contested clerk of seed {}", world.seed()));
            let spawn = a.on(b.name()).spawn::<HostedClerk>(Farewell::Returns);
            spawn_linked::<ClerkMsg>(name, spawn, boss.get_cell())
        };
        let (one, other) = tokio::join!(hire(), hire());
        assert!(matches!(one.and(other), Err(SpawnError::NameTaken(_))));
        sleep(SECOND).await;
        assert_eq!(running_clerks(), 1);

        boss.stop_and_wait(None, None).await?;
        sleep(SECOND).await;
        assert!(matches!(hire().await, Err(SpawnError::InitFailed(_))));
        sleep(SECOND).await;
        assert_eq!(running_clerks(), 0);
        Ok(())
    });
}

#[test]
fn a_supervisor_hears_the_error_of_post_start() {
    on_two_nodes(async |_, a, b| {
        for place in [&a, &b] {
            let (boss, _) = Actor::spawn(None, Boss, ()).await?;
            let spawn = a.on(place.name()).spawn::<HostedClerk>(Farewell::FailsAtOnce);
            spawn_linked::<ClerkMsg>(None, spawn, boss.get_cell()).await?;
            sleep(SECOND).await;
            assert_eq!(RECORD.take().heard, ["started", "failed: no desk"]);
        }
        Ok(())
    });
}

/// How many `File`s were handled since the last call.
fn take_filed() -> usize {
    RECORD.take().done.iter().filter(|what| what.starts_with("filed")).count()
}

#[test]
fn a_drain_follows_the_casts_to_the_other_refs_of_its_node() {
    on_two_nodes(async |_, a, b| {
        for place in [&a, &b] {
            for is_other_draining in [false, true] {
                let Owned { pid, clerk } = own(&a, place, Farewell::Returns).await?;
                let shared: ActorRef<ClerkMsg> = actor_ref(&a, None, Ref::to(&pid)).await?;
                for number in 1..=500 {
                    cast!(shared, ClerkMsg::File(number))?;
                }
                if is_other_draining {
                    shared.drain()?;
                }

                clerk.drain_and_wait(None).await?;
                sleep(SECOND).await;
                assert_eq!(take_filed(), 500);
            }
        }
        Ok(())
    });
}

#[test]
fn a_drain_ends_when_the_actors_casts_have_reached_another_node() {
    on_two_nodes(async |_, a, b| {
        let producer = own(&a, &b, Farewell::Returns).await?.clerk;
        let consumer = own(&a, &a, Farewell::Returns).await?.clerk;
        cast!(producer, ClerkMsg::Bequeath(consumer.clone()))?;
        // The first burst pauses the producer's node, so the second stays in a backlog there.
        cast!(producer, ClerkMsg::Delegate(10, consumer.clone()))?;
        cast!(producer, ClerkMsg::File(0))?;
        cast!(producer, ClerkMsg::Delegate(10, consumer.clone()))?;

        producer.drain_and_wait(None).await?;
        consumer.drain_and_wait(None).await?;
        assert!(done().contains(&"heard 7".to_owned()));
        assert_eq!(take_filed(), 21);
        Ok(())
    });
}

#[test]
fn an_actor_can_drain_one_that_has_filled_its_mailbox() {
    on_two_nodes(async |_, a, _| {
        let deputy = own(&a, &a, Farewell::Returns).await?.clerk;
        let chief = own(&a, &a, Farewell::Returns).await?.clerk;
        DEPUTY.set(Some(deputy.get_cell()));
        cast!(deputy, ClerkMsg::File(0))?;
        cast!(deputy, ClerkMsg::Delegate(20, chief.clone()))?;
        cast!(chief, ClerkMsg::DrainDeputy)?;

        deputy.wait(Some(MINUTE)).await?;
        chief.drain_and_wait(None).await?;
        assert_eq!(done()[..3], ["filed 0", "post_stop", "drained"]);
        assert_eq!(take_filed(), 21);
        Ok(())
    });
}

#[test]
fn the_supervisor_of_a_shared_ref_hears_the_text_of_a_stop() {
    on_two_nodes(async |_, a, b| {
        let pid = a.on(b.name()).spawn::<HostedClerk>(Farewell::Returns).await?;
        let clerk: ActorRef<ClerkMsg> = actor_ref(&a, None, Ref::to(&pid)).await?;
        sleep(SECOND).await;
        clerk.link(Actor::spawn(None, Boss, ()).await?.0.get_cell());

        cast!(clerk, ClerkMsg::Quit(Some("lunch".to_owned())))?;
        sleep(MINUTE).await;
        assert_eq!(heard(), ["stopped: lunch"]);
        Ok(())
    });
}

#[test]
fn the_events_of_a_child_reach_a_local_actor_and_are_reported_otherwise() {
    on_two_nodes(async |_, a, b| {
        for place in [&a, &b] {
            let pid = a.on(place.name()).spawn::<HostedClerk>(Farewell::Returns).await?;
            let parent: ActorRef<ClerkMsg> = actor_ref(&a, None, Ref::to(pid)).await?;
            let (child, _) = Actor::spawn_linked(None, Boss, (), parent.get_cell()).await?;
            child.stop_and_wait(Some("lunch".to_owned()), None).await?;
            assert_eq!(call!(parent, ClerkMsg::Book, 1)?, 1);
        }

        assert_eq!(done(), ["child started", "child stopped: lunch", "booked 1", "booked 1"]);
        assert_eq!(reported(&a, "RactorEvent"), 2);
        Ok(())
    });
}

#[test]
fn a_message_whose_answer_nobody_wants_goes_to_the_next_instance() {
    on_two_nodes(async |_, a, b| {
        let child = spec::<HostedClerk>(Farewell::Returns).cluster_name("clerk");
        Supervisor::one_for_one().child(child).start(&b).await?;
        for node in [&a, &b] {
            let clerk: ActorRef<ClerkMsg> =
                actor_ref(node, None, node.names().get("clerk")).await?;
            call!(clerk, ClerkMsg::Book, 0)?;
            for message in [ClerkMsg::File(1), ClerkMsg::File(2), ClerkMsg::Fail] {
                cast!(clerk, message)?;
            }
            cast!(clerk, ClerkMsg::Book(3, oneshot().0.into()))?;

            sleep(MINUTE).await;
            assert_eq!(RECORD.take().done, ["booked 0", "filed 1", "filed 2", "booked 3"]);
        }
        Ok(())
    });
}

#[test]
fn the_casts_of_post_stop_reach_an_earlier_sibling() {
    for is_drained in [true, false] {
        on_two_nodes(async |_, a, _| {
            let child = |id| spec::<HostedClerk>(Farewell::Returns).id(id).name(id);
            let children = Supervisor::one_for_one().child(child("heir")).child(child("testator"));
            let supervisor = children.start(&a).await?;
            let find = |name| a.named::<HostedClerk>(name).unwrap();
            find("testator").bequeath(Ref::to(find("heir")))?;
            sleep(SECOND).await;

            if is_drained {
                timeout(MINUTE, a.shutdown()).await?;
            } else {
                a.stop(&supervisor, ExitReason::Shutdown);
            }
            until(MINUTE, async || running_clerks() == 0).await?;
            assert_eq!(done(), ["post_stop", "heard 7", "post_stop"]);
            Ok(())
        });
    }
}
