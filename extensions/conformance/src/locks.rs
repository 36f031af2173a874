//! Checks of locks and strong names.

use std::cell::RefCell;
use std::time::Duration;

use starlings::prelude::*;
use starlings::tables::Lock;
use tokio::time::{sleep, timeout};

use crate::{Checked, DEADLINE, Fixture, Link, Suite, ensure, eventually};

#[derive(Debug)]
struct Owner;

#[actor]
impl Owner {
    fn init() -> Self {
        Self
    }
}

pub(crate) async fn lock(node: &Node, keys: &[&str]) -> Checked<Lock> {
    Ok(node.lock(keys.iter().copied()).timeout(DEADLINE).await?)
}

async fn try_lock(node: &Node, keys: &[&str]) -> Result<Lock, TableError> {
    node.lock(keys.iter().copied()).timeout(Duration::ZERO).await
}

pub(crate) async fn holders_alternate_with_rising_tokens(
    suite: &Suite<'_, impl Fixture>,
) -> Checked {
    let (one, other) = (suite.one.clone(), suite.other.clone());
    let last = RefCell::new(None::<Lock>);
    let contend = async |node: &Node, keys: [&str; 2]| -> Checked {
        for _ in 0..20 {
            let lock = lock(node, &keys).await?;
            if let Some(earlier) = last.replace(Some(lock.clone())) {
                ensure!(!earlier.is_held(), "two holders have the lock");
                ensure!(
                    earlier.token() < lock.token(),
                    "{} follows {}",
                    lock.token(),
                    earlier.token()
                );
            }
            sleep(Duration::from_millis(2)).await;
            lock.unlock().await?;
        }
        Ok(())
    };
    let (left, right) = ("turns/\0'", "turns/\"");
    let (first, second, third) = tokio::join!(
        contend(&one, [left, right]),
        contend(&one, [left, left]),
        contend(&other, [right, left])
    );
    first.and(second).and(third)
}

pub(crate) async fn a_holder_that_is_cut_off_loses_its_lock_first(
    suite: &Suite<'_, impl Fixture>,
) -> Checked {
    let (holder, waiter) = (suite.start("holder").await?, suite.other.clone());
    let first = lock(&holder, &["cut"]).await?;
    let kept = lock(&waiter, &["kept"]).await?;
    // The lease is renewed meanwhile.
    sleep(Duration::from_secs(2)).await;
    suite.fixture.set_link(&holder, Link::Cut);
    let second = lock(&waiter, &["cut"]).await?;
    ensure!(!first.is_held(), "two holders have the lock");
    ensure!(
        timeout(Duration::from_secs(1), first.lost()).await.is_ok(),
        "the first holder was not told"
    );
    ensure!(first.token() < second.token(), "{} follows {}", second.token(), first.token());
    suite.fixture.set_link(&holder, Link::Open);
    drop(lock(&holder, &["after the cut"]).await?);
    ensure!(!first.is_held(), "a lost lock has come back");
    ensure!(kept.is_held() && second.is_held(), "a lock was lost without a fault");
    ensure!(
        try_lock(&holder, &["kept"]).await.is_err(),
        "a lock that is renewed was granted again"
    );
    Ok(())
}

pub(crate) async fn several_keys_are_taken_together_or_not_at_all(
    suite: &Suite<'_, impl Fixture>,
) -> Checked {
    let (one, other) = (suite.one.clone(), suite.other.clone());
    let middle = lock(&one, &["m"]).await?;
    let refused = try_lock(&other, &["z", "m", "a"]).await;
    let names_holder =
        matches!(&refused, Err(TableError::Busy { key, node }) if key == "m" && node == one.name());
    ensure!(names_holder, "a claim of a key that is held gave {refused:?}");
    let _ends = try_lock(&one, &["a", "z"]).await?;
    drop(middle);
    drop(try_lock(&one, &["m"]).await?);
    let lease = one.tables().lease(["leased"], Duration::from_millis(200)).await?;
    drop(lock(&other, &["leased"]).await?);
    ensure!(!lease.is_held(), "a lease has outlasted its time");
    Ok(())
}

pub(crate) async fn an_unanswered_claim_leaves_nothing(suite: &Suite<'_, impl Fixture>) -> Checked {
    let (one, other) = (suite.start("claim1").await?, suite.other.clone());
    drop(lock(&one, &["claimed"]).await?);
    for link in [Link::DropsReplies, Link::Stalled] {
        // This leaves the node a connection that works.
        lock(&one, &["claimed"]).await?.unlock().await?;
        suite.fixture.set_link(&one, link);
        drop(one.lock(["claimed"]).timeout(Duration::from_millis(300)).await);
        sleep(Duration::from_millis(300)).await;
        suite.fixture.set_link(&one, Link::Open);
        sleep(Duration::from_millis(300)).await;
        lock(&other, &["claimed"]).await?.unlock().await?;
    }
    Ok(())
}

pub(crate) async fn a_strong_name_has_one_owner(suite: &Suite<'_, impl Fixture>) -> Checked {
    let (one, other) = (suite.one.clone(), suite.start("name2").await?);
    let (first, second) = (one.spawn::<Owner>(()).await?, other.spawn::<Owner>(()).await?);
    let _same_key = lock(&other, &["strong"]).await?;
    let _ = one.tables().register_strong("strong", &first).await?;
    let refused = other.tables().register_strong("strong", &second).await;
    ensure!(
        matches!(refused, Err(TableError::Busy { .. })),
        "a name that is taken gave {refused:?}"
    );
    let is_found =
        async || other.tables().whereis_strong("strong").await.ok()?.filter(|it| it == first.any());
    eventually("the owner of a name", is_found).await?;
    one.kill(&first);
    let _ = eventually("a name whose owner has exited", async || {
        other.tables().register_strong("strong", &second).await.ok()
    })
    .await?;

    suite.fixture.set_link(&other, Link::Cut);
    let third = one.spawn::<Owner>(()).await?;
    let _ = eventually("a name whose owner is cut off", async || {
        one.tables().register_strong("strong", &third).await.ok()
    })
    .await?;
    ensure!(!other.is_alive(second.any()), "two actors have the name");
    suite.fixture.set_link(&other, Link::Open);
    Ok(())
}
