//! Crashes at the moments when they could lose a bid or repeat a mail.

use std::time::Duration;

use auction::house::House;
use starlings_testing::World;
use tokio::time::sleep;

use crate::{MINUTE, Outcome, bid, start, start_with_vase};

async fn power_cycle(world: &World) -> Outcome<[House; 3]> {
    world.nodes().iter().for_each(|node| world.power_off(node));
    start(world).await
}

#[test]
fn a_bid_survives_a_loss_of_power_right_after_it_is_acknowledged() {
    World::seeds(2).run(async |world| {
        let [a, ..] = start_with_vase(&world, MINUTE).await?;
        a.auction("vase")?.bid(bid("ada", 10)).await??;
        let [a, ..] = power_cycle(&world).await?;
        assert_eq!(a.auction("vase")?.bids().await??, [bid("ada", 10)]);
        Ok(())
    });
}

/// The power fails when the mail is recorded but its job is not yet done, so the job runs again.
#[test]
#[ignore = "very slow"]
fn a_repeated_job_and_a_repeated_reminder_send_no_second_mail() {
    World::seeds(2).run(async |world| {
        let [a, b, c] = start_with_vase(&world, Duration::from_secs(2)).await?;
        a.auction("vase")?.bid(bid("ada", 10)).await??;
        for house in [&a, &b, &c] {
            world.slow_disk(&house.node, Duration::from_millis(100)..=Duration::from_millis(200));
        }
        while a.mail_log("ada").mails().await?.is_empty() {
            sleep(Duration::from_millis(10)).await;
        }
        let [a, ..] = power_cycle(&world).await?;
        a.auction("vase")?.close().await??;
        sleep(MINUTE).await;
        assert_eq!(a.mail_log("ada").mails().await?.len(), 1);
        Ok(())
    });
}
