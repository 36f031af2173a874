//! The check across a restart of the store, which runs alone.

use std::cell::Cell;
use std::time::Duration;

use starlings_jobs::prelude::*;
use tokio::time::sleep;

use crate::jobs::{Site, Task, gone, work};
use crate::locks::lock;
use crate::state::{note, save, stored};
use crate::{Checked, Fixture, Link, Suite, ensure};

pub(crate) async fn a_restart_loses_nothing_and_grants_no_lock_twice(
    suite: &Suite<'_, impl Fixture>,
) -> Checked {
    let (node, holder) = (suite.one.clone(), suite.start("restart2").await?);
    let (idle, busy) = (note(&node, "idle").await?, note(&node, "busy").await?);
    save(&idle, "kept").await??;
    let queue = node.queue("restart");
    let job = if suite.fixture.has_jobs() {
        Some(queue.add(work, (1, Task::Succeed)).await?)
    } else {
        None
    };
    let first = lock(&holder, &["restart"]).await?;

    let is_over = Cell::new(false);
    let restart = async {
        sleep(Duration::from_millis(200)).await;
        // The holder must not learn of the restart.
        suite.fixture.set_link(&holder, Link::Cut);
        let outcome = suite.fixture.restart().await;
        is_over.set(true);
        outcome
    };
    let saves = async {
        let mut acknowledged = 0_u64;
        for number in (1..).take_while(|_| !is_over.get()) {
            acknowledged =
                save(&busy, &number.to_string()).await?.map_or(acknowledged, |()| number);
            sleep(Duration::from_millis(5)).await;
        }
        Ok(acknowledged)
    };
    let (restarted, acknowledged): (Checked, Checked<u64>) = tokio::join!(restart, saves);
    restarted?;
    let second = lock(&node, &["restart"]).await?;
    ensure!(!first.is_held(), "two holders have the lock");
    ensure!(first.token() < second.token(), "{} follows {}", second.token(), first.token());

    let (acknowledged, found) =
        (acknowledged?, stored(&node, "busy").await?.ok_or("a state is lost")?.parse()?);
    ensure!(acknowledged <= found, "save {acknowledged} was acknowledged, but {found} is stored");
    ensure!(stored(&node, "idle").await?.as_deref() == Some("kept"), "a state is lost");
    save(&idle, "the owner is kept too").await??;
    if let Some(id) = job {
        let site = Site::serve(&node, "restart", Queue::new("restart"), 1).await?;
        gone(&queue, id).await?;
        ensure!(site.labels() == [1], "a job is lost");
    }
    Ok(())
}
