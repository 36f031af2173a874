//! An `ActorRef` as a field of a message.

use starlings::actors::DeadLetterReason;
use starlings::interop::actor_ref;
use starlings::interop::ractor::{Actor, ActorRef, call, cast};
use starlings::prelude::*;
use starlings::until;

use super::actors::*;
use super::{MINUTE, far_till, on_two_nodes, worked};

#[test]
fn myself_works_on_another_node_and_stays_equal_to_itself() {
    on_two_nodes(async |world, a, b| {
        // ractor's names belong to the process.
        let name = format!("till of seed {}", world.seed());
        let (pid, unnamed) = far_till(&a, &b).await?;
        let till: ActorRef<TillMsg> = actor_ref(&a, Some(name.clone()), Ref::to(&pid)).await?;
        let second = actor_ref::<TillMsg>(&a, Some(name.clone()), Ref::to(&pid)).await;
        assert_eq!(second, Err(SpawnError::NameTaken(name.clone())));
        assert_eq!(actor_ref(&a, None, Ref::to(&pid)).await?, unnamed);

        let screen = a.spawn::<HostedScreen>(name).await?;
        cast!(till, TillMsg::Add(4))?;
        assert!(call!(till, TillMsg::IsSelf, till.clone())?);
        until(MINUTE, async || !screen.seen().await.unwrap().is_empty()).await?;
        assert_eq!(screen.seen().await?, ["4"]);

        till.stop_and_wait(None, None).await?;
        assert_eq!(pid.total().await?, 4, "only the relay has stopped");
        Ok(())
    });
}

#[test]
fn a_subscription_outlasts_a_reset_of_the_connection() {
    on_two_nodes(async |world, a, b| {
        let (till, _) = far_till(&a, &b).await?;
        let screen = a.spawn::<HostedScreen>(String::new()).await?;
        till.subscribe(Ref::to(&screen))?;
        till.total().await?;

        world.reset(&a, &b);
        tokio::time::sleep(MINUTE).await;
        till.add(4)?;
        Ok(until(MINUTE, async || screen.seen().await.unwrap() == ["4"]).await?)
    });
}

#[test]
fn the_address_of_a_singleton_travels_in_a_struct() {
    on_two_nodes(async |_, a, b| {
        let child = spec::<HostedScreen>(String::new()).cluster_name("screen");
        Supervisor::one_for_one().child(child).start(&a).await?;
        let screen: ActorRef<ScreenMsg> = actor_ref(&a, None, a.names().get("screen")).await?;
        let echo = a.on(b.name()).spawn::<HostedEcho>(()).await?;
        let echo: ActorRef<Request> = actor_ref(&a, None, Ref::to(echo)).await?;

        cast!(echo, Request { number: 7, reply: screen.clone() })?;
        Ok(until(MINUTE, async || call!(screen, ScreenMsg::Seen).unwrap() == ["7"]).await?)
    });
}

#[test]
fn a_message_with_an_actor_that_has_exited_is_still_delivered() {
    on_two_nodes(async |_, a, b| {
        let pid = a.spawn::<HostedScreen>(String::new()).await?;
        let screen: ActorRef<ScreenMsg> = actor_ref(&a, None, Ref::to(&pid)).await?;
        a.kill(&pid);
        screen.wait(None).await?;

        let echo = a.on(b.name()).spawn::<HostedEcho>(()).await?;
        let echo: ActorRef<Request> = actor_ref(&a, None, Ref::to(echo)).await?;
        cast!(echo, Request { number: 7, reply: screen })?;
        Ok(until(MINUTE, async || worked() == 1).await?)
    });
}

#[test]
fn a_message_that_cannot_leave_is_a_dead_letter_at_its_sender() {
    on_two_nodes(async |_, a, b| {
        let (_, till) = far_till(&a, &b).await?;
        let (plain, _) = Actor::spawn(None, Screen, String::new()).await?;
        let mut letters = a.dead_letters();

        for (message, remedy) in [
            (TillMsg::Subscribe(plain), "start the actor as"),
            (TillMsg::Booked(Default::default()), "own node"),
        ] {
            cast!(till, message)?;
            let reason = letters.recv().await?.reason;
            let DeadLetterReason::NotSent(CastError::BadMessage(why)) = reason else {
                panic!("{reason:?}");
            };
            assert!(why.contains(remedy), "{why}");
        }
        assert_eq!(call!(till, TillMsg::Total)?, 0);
        Ok(())
    });
}
