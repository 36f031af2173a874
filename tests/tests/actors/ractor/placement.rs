//! A hosted actor runs wherever an ordinary actor can, and its `ActorRef` follows it.

use starlings::groups::Pick;
use starlings::interop::actor_ref;
use starlings::interop::ractor::{ActorRef, RactorErr, call, call_t, cast};
use starlings::prelude::*;
use starlings::until;
use starlings_testing::Schemas;
use tokio::time::{Instant, sleep, timeout};

use super::actors::*;
use super::{
    MINUTE, SECOND, far_till, on_two_nodes, reported, singleton, stopped, with_types, worked,
};

#[test]
fn an_actor_on_another_node_gets_its_messages_in_order() {
    on_two_nodes(async |_, a, b| {
        assert_eq!(a.on(b.name()).spawn::<HostedTill>(7).await?.total().await?, 7);

        let (_, till) = far_till(&a, &b).await?;
        for round in 1..=100 {
            cast!(till, TillMsg::Add(1))?;
            assert_eq!(call!(till, TillMsg::Total)?, round);
        }
        Ok(())
    });
}

#[test]
fn timeouts_and_early_late_and_dropped_replies_behave_as_in_ractor() {
    on_two_nodes(async |_, a, b| {
        let (_, till) = far_till(&a, &b).await?;
        assert!(matches!(call_t!(till, TillMsg::Slow, 500, 2), Err(RactorErr::Timeout)));
        assert_eq!(call!(till, TillMsg::Slow, 120)?, 120);

        let start = Instant::now();
        let late = till.call(|reply| TillMsg::Later { reply, secs: 30 }, None);
        let quick = async {
            assert!(call!(till, TillMsg::Ignore).is_err());
            assert!(call!(till, TillMsg::Early).is_ok());
            assert!(start.elapsed() < SECOND);
        };
        let (late, ()) = tokio::join!(biased; late, quick);
        assert_eq!(late?.unwrap(), 30);
        Ok(())
    });
}

#[test]
fn a_call_to_an_address_without_an_actor_ends() {
    on_two_nodes(async |_, a, _| {
        for nobody in [a.names().get("nobody"), a.groups().get("nobody", Pick::RoundRobin)] {
            let till: ActorRef<TillMsg> = actor_ref(&a, None, nobody).await?;
            assert!(timeout(11 * SECOND, async { call!(till, TillMsg::Total) }).await?.is_err());
        }
        Ok(())
    });
}

#[test]
fn a_child_on_another_node_is_restarted_and_moved() {
    on_two_nodes(async |world, a, b| {
        let places = Placement::FirstOf(vec![b.name().clone(), a.name().clone()]);
        let (child, to) = spec_on::<HostedTill>(places, 5).with_ref::<HostedTill>(&a);
        Supervisor::one_for_one().child(child).start(&a).await?;
        let till: ActorRef<TillMsg> = actor_ref(&a, None, to.clone()).await?;

        // A placement avoids a node on which the child has crashed soon after its start.
        sleep(MINUTE).await;
        cast!(till, TillMsg::Add(1))?;
        cast!(till, TillMsg::Fail)?;
        sleep(SECOND).await;
        assert_eq!(call!(till, TillMsg::Total)?, 5);
        assert!(!to.pid().await?.any().is_local());

        world.crash(&b);
        sleep(10 * SECOND).await;
        assert_eq!(call!(till, TillMsg::Total)?, 5);
        assert!(to.pid().await?.any().is_local());
        Ok(())
    });
}

#[test]
fn the_backlog_of_a_singleton_outlasts_a_crash_and_a_shutdown() {
    on_two_nodes(async |_, a, b| {
        let till = singleton(&a, &b).await?;
        for number in 0..1000 {
            cast!(till, TillMsg::Work)?;
            if number == 50 {
                cast!(till, TillMsg::Fail)?;
            }
        }

        sleep(2 * SECOND).await;
        b.shutdown().await;
        sleep(20 * SECOND).await;
        assert_eq!((worked(), stopped()), (1000, 1));
        Ok(())
    });
}

#[test]
fn a_singleton_that_stops_itself_leaves_its_backlog_to_the_next_instance() {
    on_two_nodes(async |_, a, b| {
        let till = singleton(&a, &b).await?;
        for number in 0..50 {
            cast!(till, TillMsg::Work)?;
            if number == 10 {
                cast!(till, TillMsg::Quit)?;
            }
        }
        Ok(until(MINUTE, async || worked() == 50).await?)
    });
}

#[test]
fn the_queued_calls_of_many_callers_outlast_a_crash() {
    on_two_nodes(async |_, a, b| {
        let till = singleton(&a, &b).await?;
        cast!(till, TillMsg::Work)?;
        cast!(till, TillMsg::Fail)?;

        let calls = (0..50).map(|_| async { call!(till, TillMsg::Total) });
        futures_util::future::try_join_all(calls).await?;
        Ok(())
    });
}

#[test]
fn a_call_that_has_timed_out_is_not_repeated_after_a_crash() {
    on_two_nodes(async |_, a, b| {
        let till = singleton(&a, &b).await?;
        for _ in 0..30 {
            cast!(till, TillMsg::Work)?;
        }
        cast!(till, TillMsg::Fail)?;
        assert!(call_t!(till, TillMsg::Panic, 100).is_err());

        sleep(MINUTE).await;
        assert_eq!(TALLY.with(|tally| tally.tills.lock().len()), 2);
        Ok(())
    });
}

#[test]
fn a_singleton_fails_over() {
    on_two_nodes(async |world, a, b| {
        let till = singleton(&a, &b).await?;
        let failure = async {
            sleep(SECOND).await;
            world.power_off(&b);
        };
        let (open, ()) = tokio::join!(biased; async { call!(till, TillMsg::Slow, 600) }, failure);

        assert!(open.is_err());
        assert_eq!(call!(till, TillMsg::Total)?, 0);
        Ok(())
    });
}

#[test]
fn a_group_shares_the_casts() {
    on_two_nodes(async |_, a, b| {
        let near = a.spawn::<HostedTill>(0).group("tills").await?;
        let far = a.on(b.name()).spawn::<HostedTill>(0).group("tills").await?;
        until(MINUTE, async || a.groups().members("tills").len() == 2).await?;

        let any: ActorRef<TillMsg> =
            actor_ref(&a, None, a.groups().get("tills", Pick::RoundRobin)).await?;
        for _ in 0..40 {
            cast!(any, TillMsg::Add(1))?;
        }
        assert_eq!(call!(any, TillMsg::Slow, 60)?, 60);
        assert_eq!((near.total().await?, far.total().await?), (20, 20));
        Ok(())
    });
}

#[test]
fn a_waiting_sender_is_slowed_down() {
    let messages: [fn() -> HostedTillMessage; 2] =
        [|| HostedTillMessage::Work {}, || HostedTillMessage::TwoSteps {}];
    for message in messages {
        on_two_nodes(async |_, a, b| {
            let (pid, _) = far_till(&a, &b).await?;
            let mut sent = 0;
            let flood = async {
                while pid.cast_wait(message()).await.is_ok() {
                    sent += 1;
                    sleep(SECOND / 1000).await;
                }
            };
            timeout(5 * SECOND, flood).await.unwrap_err();

            let handled = b.actor_info(&b.bind(pid.any())).unwrap().handled;
            assert!(sent < 1000, "{sent} of 5000 were sent");
            assert!(handled <= worked() + 2, "the backlog is in the mailbox");
            Ok(())
        });
    }
}

#[test]
fn a_call_waits_behind_a_burst_of_casts() {
    on_two_nodes(async |_, a, b| {
        let near = actor_ref(&a, None, Ref::to(a.spawn::<HostedTill>(0).await?)).await?;
        for till in [far_till(&a, &b).await?.1, singleton(&a, &b).await?, near] {
            for _ in 0..500 {
                cast!(till, TillMsg::Work)?;
            }
            assert_eq!(call!(till, TillMsg::Total)?, 500);

            // This holds the casts up for longer than a call waits for an instance.
            let slow = till.call(|port| TillMsg::Slow(30, port), None);
            let burst = async {
                for _ in 0..300 {
                    cast!(till, TillMsg::Work).unwrap();
                    sleep(SECOND / 1000).await;
                }
                call_t!(till, TillMsg::Total, 100_000)
            };
            assert_eq!(tokio::join!(biased; slow, burst).1?, 800);
        }
        Ok(())
    });
}

#[test]
fn a_growing_backlog_is_reported() {
    on_two_nodes(async |_, a, _| {
        let pid = a.spawn::<HostedTill>(0).await?;
        let till: ActorRef<TillMsg> = actor_ref(&a, None, Ref::to(&pid)).await?;
        for _ in 0..11_000 {
            cast!(till, TillMsg::Work)?;
        }
        until(SECOND, async || reported(&a, "RactorBacklog") > 0).await?;

        // Each cast is handled or counted, except for the one that the kill interrupts.
        a.kill(&pid);
        till.wait(None).await?;
        sleep(SECOND).await;
        let lost = reported(&a, "DeadLetter") + reported(&a, "Discarded");
        assert!((10_999..=11_001).contains(&(worked() + lost)), "{} and {lost}", worked());
        Ok(())
    });
}

#[test]
fn a_variant_can_gain_a_field() {
    on_two_nodes(async |_, a, b| {
        let wide = b.spawn::<HostedWideScreen>(String::new()).await?;
        let as_narrow: Pid<HostedScreen> = a.pid(wide.any());
        let narrow: ActorRef<ScreenMsg> = actor_ref(&a, None, Ref::to(as_narrow)).await?;

        cast!(narrow, ScreenMsg::Show(4))?;
        assert_eq!(call!(narrow, ScreenMsg::Seen)?, ["4 None"]);
        Ok(())
    });
}

#[test]
fn the_schema_lock_has_the_variants() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("schemas.lock");
    Schemas::of(&with_types(Node::builder("a@h"))).accept(&path).unwrap();

    let lock = std::fs::read_to_string(path).unwrap();
    assert!(lock.contains("shop.till") && lock.contains("two_steps"), "{lock}");
    assert!(!lock.contains("booked"), "{lock}");
}
