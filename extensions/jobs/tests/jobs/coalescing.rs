//! Keys that allow one running and one waiting job.

use starlings_fixtures::secs;
use tokio::time::sleep;

use crate::common::Task::{Fail, Sleep, Succeed};
use crate::common::{Cluster, DAY, most_at_once, simulate};

// promise: job.coalesce: Jobs with one `coalesce` key do not overlap unless a worker is lost, and the latest one runs last.
#[test]
#[ignore = "slow"]
fn the_latest_job_of_a_key_starts_after_the_running_one_even_across_a_failover() {
    simulate(async |world| {
        let cluster = Cluster::start(&world).await?;
        cluster.worker("w", 4).await?;
        cluster.add(1, Sleep(secs(60))).coalesce("key").await?;
        cluster.log.until(1).await;
        for label in [2, 3] {
            cluster.add(label, Sleep(secs(1))).coalesce("key").max_failures(1).await?;
            sleep(secs(5)).await;
        }
        world.kill(&cluster.dispatcher().await);
        cluster.until_empty().await;
        assert_eq!(cluster.log.labels(), [1, 3]);
        assert_eq!(most_at_once(&cluster.log.runs()), 1);
        Ok(())
    });
}

#[test]
fn a_key_holds_up_only_its_own_jobs_and_only_until_the_running_one_is_cancelled() {
    simulate(async |world| {
        let cluster = Cluster::small(&world).await?;
        cluster.worker("w", 2).await?;
        let first = cluster.add(1, Sleep(DAY)).coalesce("key").await?;
        cluster.log.until(1).await;
        cluster.queue().cancel(cluster.add(2, Succeed).coalesce("key").await?).await?;
        cluster.add(3, Succeed).coalesce("key").await?;
        cluster.add(4, Succeed).coalesce("other").await?;
        sleep(secs(30)).await;
        cluster.queue().cancel(first).await?;
        cluster.until_empty().await;
        assert_eq!(cluster.log.labels(), [1, 4, 3]);
        Ok(())
    });
}

#[test]
fn a_dead_job_is_not_retried_while_another_has_its_key() {
    simulate(async |world| {
        let cluster = Cluster::small(&world).await?;
        cluster.worker("w", 2).await?;
        let dead = cluster.add(1, Fail(1)).coalesce("key").max_failures(1).await?;
        cluster.until_empty().await;
        cluster.add(2, Sleep(secs(60))).coalesce("key").await?;
        assert!(!cluster.queue().retry(dead).await?);
        cluster.until_empty().await;
        assert!(cluster.queue().retry(dead).await?);
        Ok(())
    });
}
