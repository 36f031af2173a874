//! Instances that share a database, but are not connected.

use starlings::until;
use starlings_fixtures::DEADLINE;
use starlings_jobs::prelude::*;

use crate::common::{Fallible, QUEUE, serve, serve_with, shown, start};
use crate::servers::PostgresServer;

/// The first byte of a head is its epoch.
const EPOCH: &str = "select get_byte(head, 0)::bigint from starlings.queues";

#[tokio::test(flavor = "multi_thread")]
async fn a_second_instance_of_one_name_waits_until_the_first_has_finished_its_jobs() -> Fallible {
    let Some(server) = PostgresServer::start().await else { return Ok(()) };
    let (old, new) = (start("a@test", &server).await?, start("a@test", &server).await?);
    // The job must outlast two renewals, which take 4 s of the default 5 s.
    let mut on_old = serve_with(&old, Worker::of(QUEUE).shutdown(DEADLINE)).await?;
    old.queue(QUEUE).add(shown, ()).await?;
    let running = on_old.next().await?;
    let mut on_new = serve(&new).await?;
    let client = server.client().await;
    let renewal = async || {
        let head = async || -> Vec<u8> {
            client.query_one("select head from starlings.queues", &[]).await.unwrap().get(0)
        };
        let before = head().await;
        until(DEADLINE, async || head().await != before).await
    };
    renewal().await?;
    let shutdown = tokio::spawn(async move { old.shutdown().await });
    renewal().await?;
    renewal().await?;
    assert_eq!(server.number(EPOCH).await, 1);
    drop(running);
    shutdown.await?;
    let next = new.queue(QUEUE).add(shown, ()).await?;
    assert_eq!(on_new.next().await?.job.id(), next);
    Ok(())
}
