//! An actor of ractor runs as a keyed actor, and its `ActorRef` follows it.

use std::cell::Cell;

use starlings::interop::ractor::{Actor, ActorProcessingErr, ActorRef, RpcReplyPort, call, cast};
use starlings::interop::{self, actor_ref};
use starlings::prelude::*;
use starlings::until;
use starlings_fixtures::world::mesh;
use starlings_fixtures::{secs, supervise};
use starlings_testing::World;

type Done<T = ()> = Result<T, ActorProcessingErr>;

// How many tills have run `post_stop`. A world runs all its nodes on one thread.
thread_local!(static STOPPED: Cell<u32> = const { Cell::new(0) });

struct Till;

#[interop::hosted(Till, name = "shop.till")]
enum TillMsg {
    Add(u64),
    Total(RpcReplyPort<u64>),
}

#[cfg_attr(feature = "async-trait", starlings::interop::ractor::async_trait)]
impl Actor for Till {
    type Msg = TillMsg;
    type State = u64;
    type Arguments = u64;

    async fn pre_start(&self, myself: ActorRef<TillMsg>, start: u64) -> Done<u64> {
        // ractor handles this before any message from outside.
        myself.cast(TillMsg::Add(start))?;
        Ok(0)
    }

    async fn handle(&self, _: ActorRef<TillMsg>, message: TillMsg, total: &mut u64) -> Done {
        match message {
            TillMsg::Add(amount) => *total += amount,
            TillMsg::Total(reply) => reply.send(*total)?,
        }
        Ok(())
    }

    async fn post_stop(&self, _: ActorRef<TillMsg>, _: &mut u64) -> Done {
        STOPPED.set(STOPPED.get() + 1);
        Ok(())
    }
}

#[test]
fn a_keyed_actor_is_passivated_and_started_again() {
    World::seeds(2).run(async |world| {
        STOPPED.set(0);
        let [a, b] = mesh(&world, ["a", "b"], |builder| builder).await;
        let tills = Keyed::<HostedTill>::by(|key| key.len() as u64).idle(secs(5));
        supervise(&b, tills.into_child("tills")).await;
        let key = a.keyed::<HostedTill>("tills").get("abc");
        let till: ActorRef<TillMsg> = actor_ref(&a, None, key).await?;

        cast!(till, TillMsg::Add(1))?;
        assert_eq!(call!(till, TillMsg::Total)?, 4);
        until(secs(60), async || STOPPED.get() == 1).await?;
        assert_eq!(call!(till, TillMsg::Total)?, 3);
        Ok(())
    });
}
