//! What an `ActorRef` does in situations that plain ractor does not have, or in which it would wait for ever.

use starlings::interop::ractor::concurrency::oneshot;
use starlings::interop::ractor::{Actor, ActorRef, call, cast};
use starlings::interop::{actor_ref, owning_ref, owning_ref_linked};
use starlings::prelude::*;
use starlings::until;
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
    let pid = node.on(place.name()).spawn::<HostedClerk>(farewell).await?;
    let clerk = owning_ref_linked(node, None, &pid, boss.get_cell()).await?;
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
        let stopped = own(&a, &b, Farewell::Returns).await?.clerk;
        let killed = own(&a, &b, Farewell::Returns).await?.clerk;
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
fn the_end_of_the_owners_node_leaves_the_actor_running() {
    for is_graceful in [true, false] {
        on_two_nodes(async |world, a, b| {
            let Owned { pid, clerk } = own(&a, &b, Farewell::Returns).await?;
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

        let (boss, _) = Actor::spawn(None, Boss, ()).await?;
        boss.stop_and_wait(None, None).await?;
        let orphan = owning_ref_linked::<ClerkMsg>(&a, None, &pid, boss.get_cell()).await;
        assert!(matches!(orphan, Err(SpawnError::InitFailed(_))));
        Ok(owner.wait(Some(MINUTE)).await?)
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
    on_two_nodes(async |_, a, _| {
        let child = |id| spec::<HostedClerk>(Farewell::Returns).id(id).name(id);
        Supervisor::one_for_one().child(child("heir")).child(child("testator")).start(&a).await?;
        let find = |name| a.named::<HostedClerk>(name).unwrap();
        find("testator").bequeath(Ref::to(find("heir")))?;

        timeout(MINUTE, a.shutdown()).await?;
        assert_eq!(done(), ["post_stop", "heard 7", "post_stop"]);
        Ok(until(MINUTE, async || running_clerks() == 0).await?)
    });
}
