//! What watchers receive.

use std::time::Duration;

use auction::error::{AuctionError, Error};
use auction::feed::{FEEDS_MAX, FEEDS_PER_ACCOUNT_MAX, Feed, Update};
use auction::lot::{BIDS_KEPT, View};
use starlings_testing::World;
use tokio::time::sleep;

use crate::{MINUTE, bid, start_with_vase};

async fn next_view(feed: &mut Feed) -> View {
    loop {
        if let Update::View(view) = feed.next().await.unwrap() {
            return view;
        }
    }
}

#[test]
#[ignore = "very slow"]
fn a_feed_that_is_not_read_delays_no_other_and_later_skips_to_the_latest_bid() {
    // More than the 1,024 events by which a subscriber may fall behind.
    const BIDS: u32 = 1_100;
    // This is the slowest test, so it skips the second run that checks for determinism.
    World::seeds(1).allow_nondeterminism().run(async |world| {
        let [a, b, _] = start_with_vase(&world, 10 * MINUTE).await?;
        let (_, mut unread) = Feed::open(&b, "vase", "ada").await?;
        let (_, mut read) = Feed::open(&b, "vase", "bob").await?;
        let vase = a.auction("vase")?;
        for amount in 1..=BIDS {
            vase.bid(bid("ada", amount)).await??;
            assert_eq!(next_view(&mut read).await.lot.bid_count, amount);
        }
        // The second view shows that the older events in the subscription do not take the feed back.
        assert_eq!(next_view(&mut unread).await.lot.bid_count, BIDS);
        assert_eq!(next_view(&mut unread).await.lot.bid_count, BIDS);
        assert_eq!(vase.bids().await??.len(), BIDS_KEPT);
        assert!(matches!(vase.bid(bid("ada", 1)).await?, Err(AuctionError::BelowHistory(BIDS))));
        Ok(())
    });
}

#[test]
fn a_full_node_refuses_a_watcher_until_another_leaves() {
    World::seeds(1).run(async |world| {
        let [a, ..] = start_with_vase(&world, 10 * MINUTE).await?;
        let mut feeds = Vec::new();
        for index in 0..FEEDS_MAX {
            let name = (index / FEEDS_PER_ACCOUNT_MAX).to_string();
            feeds.push(Feed::open(&a, "vase", &name).await?);
        }
        assert!(matches!(Feed::open(&a, "vase", "0").await, Err(Error::TooManyFeeds)));
        assert!(matches!(Feed::open(&a, "vase", "bob").await, Err(Error::Full(_))));
        feeds.pop();
        Feed::open(&a, "vase", "bob").await?;
        Ok(())
    });
}

#[test]
fn a_feed_reloads_the_auction_although_watchers_keep_coming_and_going() {
    World::seeds(1).run(async |world| {
        let [a, ..] = start_with_vase(&world, 10 * MINUTE).await?;
        let (_, mut feed) = Feed::open(&a, "vase", "ada").await?;
        let visits = async {
            for _ in 0..10 {
                let _visitor = Feed::open(&a, "vase", "bob").await.unwrap();
                sleep(Duration::from_secs(1)).await;
            }
        };
        tokio::select! {
            biased;
            _ = next_view(&mut feed) => Ok(()),
            () = visits => Err("the feed has not reloaded the auction".into()),
        }
    });
}
