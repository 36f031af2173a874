//! The races between ractor's tasks and the host's, on several threads.

use starlings::interop::actor_ref;
use starlings::interop::ractor::{ActorRef, call, cast};
use starlings::prelude::*;

use super::actors::*;
use super::{Outcome, SECOND, far_till, with_types};

async fn two_nodes() -> Outcome<(Node, Node)> {
    let start = |name| {
        let builder = with_types(Node::builder(name)).port_mapper(None);
        builder.listen("127.0.0.1:0").cookie("the cookie of these tests").start()
    };
    let (a, b) = (start("a@localhost").await?, start("b@localhost").await?);
    a.connect(b.name(), b.address().as_deref()).await?;
    Ok((a, b))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_burst_arrives_whole_and_a_panic_has_its_reason() -> Outcome {
    let (a, b) = two_nodes().await?;
    let (pid, till) = far_till(&a, &b).await?;
    for _ in 0..20_000 {
        cast!(till, TillMsg::Add(1))?;
    }

    assert_eq!(call!(till, TillMsg::Total)?, 20_000);
    assert_eq!(pid.panic().await, Err(CallError::Down(ExitReason::Panic("jammed".to_owned()))));
    Ok(())
}

/// The mailbox fills up again and again, so some pauses arrive just as a call is being sent.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn calls_among_casts_keep_their_places_under_backpressure() -> Outcome {
    let (a, b) = two_nodes().await?;
    let (_, till) = far_till(&a, &b).await?;
    let mut totals = Vec::new();
    for _ in 0..10_000 {
        let (port, total) = tokio::sync::oneshot::channel();
        cast!(till, TillMsg::Add(1))?;
        cast!(till, TillMsg::Total(port.into()))?;
        totals.push(total);
    }

    for (expected, total) in (1..).zip(totals) {
        assert_eq!(total.await, Ok(expected));
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn one_address_answers_after_each_of_many_panics() -> Outcome {
    let (a, b) = two_nodes().await?;
    let child = spec::<HostedTill>(0).cluster_name("till");
    Supervisor::one_for_one().intensity(10_000, SECOND).child(child).start(&b).await?;
    let till: ActorRef<TillMsg> = actor_ref(&a, None, a.names().get("till")).await?;

    for _ in 0..200 {
        assert!(call!(till, TillMsg::Panic).is_err());
        assert_eq!(call!(till, TillMsg::Total)?, 0);
    }
    Ok(())
}
