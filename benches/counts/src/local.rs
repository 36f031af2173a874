//! Operations of actors on one node.

use tokio::sync::oneshot;

use crate::actors::{
    Counter, CounterMessage, CounterMethods as _, Driver, DriverMethods as _, Relay,
    RelayMethods as _,
};
use crate::{Outcome, count, count_once, node};

/// An actor is spawned, handles one cast, and exits.
pub(crate) async fn spawn() -> Outcome {
    let node = &node().await?;
    count(2000, |repeats| async move {
        for _ in 0..repeats {
            node.spawn::<Counter>(()).await?.quit()?;
        }
        // Tasks run in order, so this waits for the others.
        Ok(tokio::spawn(async {}).await?)
    })
    .await
}

/// A cast wakes an idle actor.
pub(crate) async fn hop() -> Outcome {
    const CHAIN_LEN: u64 = 100;
    let node = node().await?;
    let mut first = node.spawn::<Relay>(None).await?;
    for _ in 1..CHAIN_LEN {
        first = node.spawn::<Relay>(Some(first)).await?;
    }

    let first = &first;
    count(10_000, |repeats| async move {
        for _ in 0..repeats / CHAIN_LEN {
            let (token, arrived) = oneshot::channel();
            first.pass(token)?;
            arrived.await?;
        }
        Ok(())
    })
    .await
}

/// A task sends a stream of waiting casts to one actor.
pub(crate) async fn counting() -> Outcome {
    let node = node().await?;
    let counter = &node.spawn::<Counter>(()).await?;
    count(20_000, |repeats| async move {
        for _ in 0..repeats {
            counter.cast_wait(CounterMessage::Increment {}).await?;
        }
        counter.total().await?;
        Ok(())
    })
    .await
}

pub(crate) async fn call_from_task() -> Outcome {
    let node = node().await?;
    let counter = &node.spawn::<Counter>(()).await?;
    count(4000, |repeats| async move {
        for _ in 0..repeats {
            counter.total().await?;
        }
        Ok(())
    })
    .await
}

pub(crate) async fn call_from_actor() -> Outcome {
    let node = node().await?;
    let driver = &node.spawn::<Driver>(()).await?;
    let counter = &node.spawn::<Counter>(()).await?;
    count(4000, |repeats| async move {
        Ok(driver.call_often(counter.clone(), repeats).await?)
    })
    .await
}

/// An actor sets a timer, and cancels it.
pub(crate) async fn timer() -> Outcome {
    let node = node().await?;
    let driver = &node.spawn::<Driver>(()).await?;
    count(4000, |repeats| async move {
        Ok(driver.set_and_cancel(repeats).await?)
    })
    .await
}

/// An actor sets the first monitor on each of many others.
pub(crate) async fn monitor() -> Outcome {
    const REPEATS: u64 = 1000;
    let node = node().await?;
    let mut targets = Vec::new();
    for _ in 0..REPEATS {
        targets.push(node.spawn::<Counter>(()).await?);
    }

    let driver = node.spawn::<Driver>(()).await?;
    driver.watch_all(Vec::new()).await?;
    count_once(REPEATS, async { Ok(driver.watch_all(targets).await?) }).await
}

/// The whole life of an actor that sets a timer, is monitored, answers one call and exits.
pub(crate) async fn session() -> Outcome {
    const BATCH_LEN: u64 = 50;
    let node = node().await?;
    let driver = &node.spawn::<Driver>(()).await?;
    count(1000, |repeats| async move {
        for _ in 0..repeats / BATCH_LEN {
            driver.open_sessions(BATCH_LEN).await?;
        }
        Ok(())
    })
    .await
}
