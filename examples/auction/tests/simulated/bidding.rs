//! The life of an auction, and the rate limit.

use auction::auction::KEPT_AFTER_CLOSING;
use auction::error::{AuctionError, Error};
use auction::house::WRITES_PER_MINUTE_MAX;
use starlings::until;
use starlings_jobs::prelude::*;
use starlings_testing::World;
use tokio::time::sleep;

use crate::{MINUTE, bid, start, start_with_vase};

#[test]
fn the_highest_bidder_wins_and_the_auction_is_removed_a_week_later() {
    World::seeds(1).run(async |world| {
        let [a, b, c] = start_with_vase(&world, MINUTE / 6).await?;
        let vase = b.auction("vase")?;
        vase.bid(bid("ada", 10)).await??;
        assert!(matches!(vase.bid(bid("bob", 10)).await?, Err(AuctionError::TooLow(10))));
        vase.bid(bid("bob", 11)).await??;
        // A retry of an accepted bid.
        vase.bid(bid("ada", 10)).await??;
        assert_eq!(vase.bids().await??, [bid("bob", 11), bid("ada", 10)]);

        until(MINUTE, async || !c.mail_log("bob").mails().await.unwrap().is_empty()).await?;
        let mail = c.mail_log("bob").mails().await?.remove(0);
        assert_eq!(mail.to, "bob@example.org");
        assert_eq!(mail.text, "You have won a vase (vase) for €11.");
        assert!(c.mail_log("ada").mails().await?.is_empty());
        assert!(c.list("").await?[0].1.is_closed);

        for house in [&a, &b, &c] {
            world.set_clock(&house.node, world.now() + KEPT_AFTER_CLOSING);
        }
        until(MINUTE, async || c.list("").await.unwrap().is_empty()).await?;
        assert!(matches!(vase.view().await?, Err(AuctionError::NotFound)));
        Ok(())
    });
}

#[test]
fn a_bid_after_the_deadline_is_refused_even_if_the_reminder_is_late() {
    World::seeds(1).run(async |world| {
        let [a, ..] = start_with_vase(&world, MINUTE / 6).await?;
        a.node.queue(Reminders::QUEUE).pause().await?;
        sleep(MINUTE / 6).await;
        let vase = a.auction("vase")?;
        assert!(!vase.view().await??.lot.is_closed);
        assert!(matches!(vase.bid(bid("ada", 10)).await?, Err(AuctionError::Closed)));
        Ok(())
    });
}

#[test]
#[ignore = "very slow"]
fn the_rate_limit_applies_to_all_nodes_for_a_minute() {
    World::seeds(1).run(async |world| {
        let [a, b, _] = start(&world).await?;
        (0..WRITES_PER_MINUTE_MAX).try_for_each(|_| a.count_write("ada"))?;
        sleep(MINUTE / 2).await;
        assert!(matches!(b.count_write("ada"), Err(Error::RateLimited)));
        b.count_write("bob")?;
        sleep(MINUTE * 2 / 3).await;
        Ok(b.count_write("ada")?)
    });
}

#[test]
fn the_newest_auction_is_listed_first_and_no_id_can_stay_ahead_of_it() {
    World::seeds(1).allow_nondeterminism().run(async |world| {
        let [a, b, _] = start_with_vase(&world, MINUTE).await?;
        for _ in 0..3 {
            let id = a.new_id();
            b.check_new_id(&id)?;
            b.auction(&id)?.open("a jug".into(), MINUTE).await??;
            assert_eq!(b.list("").await?[0].0, id);
            sleep(MINUTE / 60).await;
        }
        assert!(matches!(b.check_new_id("-0"), Err(Error::EarlyId)));
        let unknown = b.existing_auction("jug").await;
        assert!(matches!(unknown, Err(Error::Auction(AuctionError::NotFound))));
        Ok(())
    });
}
