//! Operations between two nodes of this process, over TCP. The counts are the sums of both nodes.

use std::time::Duration;

use bytes::Bytes;
use starlings::prelude::*;
use tokio::task::JoinSet;

use crate::actors::{Counter, CounterMessage, CounterMethods as _};
use crate::hosted::HostedSink;
use crate::{Outcome, count, count_once};

/// Long enough for the services of two nodes to exchange their state.
const SETTLING_TIME: Duration = Duration::from_millis(200);

/// A task sends a stream of casts of 64 bytes.
pub(crate) async fn cast() -> Outcome {
    let [client, server] = connected_nodes().await?;
    let counter = &client.on(server.name()).spawn::<Counter>(()).await?;
    count(16_000, |repeats| async move {
        for _ in 0..repeats {
            let payload = Bytes::from_static(&[1; 64]);
            counter.cast_wait(CounterMessage::Put { payload }).await?;
        }
        counter.total().await?;
        Ok(())
    })
    .await
}

/// Each caller makes one call after another.
pub(crate) async fn call(callers_len: u64) -> Outcome {
    let [client, server] = connected_nodes().await?;
    let counter = &client.on(server.name()).spawn::<Counter>(()).await?;
    count(2048, |repeats| async move {
        let calling = |_| call_often(counter.clone(), repeats / callers_len);
        let callers: JoinSet<_> = (0..callers_len).map(calling).collect();
        callers.join_all().await.into_iter().collect()
    })
    .await
}

/// An actor is spawned, handles one cast, and exits.
pub(crate) async fn spawn() -> Outcome {
    let [client, server] = &connected_nodes().await?;
    count(400, |repeats| async move {
        for _ in 0..repeats {
            client
                .on(server.name())
                .spawn::<Counter>(())
                .await?
                .quit()?;
        }
        Ok(())
    })
    .await
}

/// Two new nodes connect, and their services exchange their state.
///
/// Several threads take part, so the count varies by almost a twentieth. Save a high one.
pub(crate) async fn handshake() -> Outcome {
    const REPEATS: u64 = 4;
    // The first connection of a process also initializes what all later ones share.
    for node in connected_nodes().await? {
        node.shutdown().await;
    }
    let mut pairs = Vec::new();
    for _ in 0..REPEATS {
        pairs.push(listening_nodes().await?);
    }
    tokio::time::sleep(SETTLING_TIME).await;

    count_once(REPEATS, async {
        for pair in &pairs {
            connect(pair).await?;
        }
        tokio::time::sleep(SETTLING_TIME).await;
        Ok(())
    })
    .await
}

pub(crate) async fn connected_nodes() -> Outcome<[Node; 2]> {
    let nodes = listening_nodes().await?;
    connect(&nodes).await?;
    tokio::time::sleep(SETTLING_TIME).await;
    Ok(nodes)
}

async fn listening_nodes() -> Outcome<[Node; 2]> {
    let builder = |name| {
        Node::builder(name)
            .listen("127.0.0.1:0")
            .cookie("counts")
            .spawnable::<Counter>()
            .spawnable::<HostedSink>()
    };
    Ok([
        builder("client@localhost").start().await?,
        builder("server@localhost").start().await?,
    ])
}

async fn connect([client, server]: &[Node; 2]) -> Outcome {
    let address = server.address().ok_or("the server does not listen")?;
    client
        .connect_to(server.name())
        .at(address.to_string())
        .await?;
    Ok(())
}

async fn call_often(counter: Pid<Counter>, repeats: u64) -> Outcome {
    for _ in 0..repeats {
        counter.total().await?;
    }
    Ok(())
}
