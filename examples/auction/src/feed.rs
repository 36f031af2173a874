//! The live updates for one watcher of an auction: its bids from a topic, and who is watching from presence.
//!
//! A feed does nothing until it is read, so a client that stops reading only falls behind, and later gets a gap.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use serde::Serialize;
use starlings::prelude::*;
use starlings_pubsub::{PresenceChanges, Subscription, Tracked, prelude::*};
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep_until};

use crate::auction::Auction;
use crate::error::{AuctionError, Error};
use crate::house::House;
use crate::lot::View;

/// Both limits apply to each node.
pub const FEEDS_MAX: usize = 500;
pub const FEEDS_PER_ACCOUNT_MAX: usize = 10;
/// A feed reloads the auction after this time without a bid. This retries a failed load, and reveals a client that has gone.
const RELOAD_INTERVAL: Duration = Duration::from_secs(5);
const NAMES_SHOWN: usize = 50;

#[derive(Debug, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Update {
    View(View),
    Watchers { count: usize, names: Vec<String> },
}

pub struct Feed {
    auction: Ref<Auction>,
    latest: View,
    reload_at: Instant,
    views: Subscription<View>,
    presence: Presence<()>,
    changes: PresenceChanges<()>,
    /// The watcher is listed until the feed is dropped.
    _entry: Tracked<()>,
    _permit: Arc<str>,
}

/// One entry for each open feed on this node, holding its user's name.
#[derive(Clone, Default)]
pub(crate) struct FeedLimits(Arc<Mutex<Vec<Arc<str>>>>);

impl Feed {
    /// Returns the current view, and the feed of what follows it.
    pub async fn open(house: &House, id: &str, name: &str) -> Result<(View, Self), Error> {
        let auction = house.existing_auction(id).await?;
        let _permit = house.feeds.admit(name).await?;
        // Subscribe before loading, so that no bid falls between the two.
        let views = house.node.topic(id)?.subscribe()?;
        views.ready().await;
        let latest = auction.view().await??;
        let presence = house.node.presence(id)?;
        let (_entry, changes) = (presence.track(name, &())?, presence.changes()?);
        let reload_at = Instant::now() + RELOAD_INTERVAL;
        let feed = Self { auction, latest, reload_at, views, presence, changes, _entry, _permit };
        Ok((feed.latest.clone(), feed))
    }

    /// Returns `None` when the auction has been removed, or the node is stopping.
    pub async fn next(&mut self) -> Option<Update> {
        loop {
            let published = tokio::select! {
                biased;
                () = sleep_until(self.reload_at) => None,
                change = self.changes.next() => return change.map(|_| self.watchers()),
                event = self.views.next() => match event? {
                    TopicEvent::Published(view) => Some(View::clone(&view)),
                    TopicEvent::Missed(_) => None,
                },
            };
            let loaded = match published {
                Some(view) => Ok(Ok(view)),
                None => self.auction.view().await,
            };
            self.reload_at = Instant::now() + RELOAD_INTERVAL;
            let view = match loaded {
                Ok(Ok(view)) => view,
                Ok(Err(AuctionError::NotFound)) => return None,
                Ok(Err(_)) | Err(_) => continue,
            };
            // Events that were published before a reload can arrive after it.
            if view.lot.version() >= self.latest.lot.version() {
                self.latest = view.clone();
                return Some(Update::View(view));
            }
        }
    }

    /// A watcher with several tabs counts once.
    fn watchers(&self) -> Update {
        let list = self.presence.list();
        let all: BTreeSet<&str> = list.iter().map(|entry| entry.key()).collect();
        let names = all.iter().take(NAMES_SHOWN).map(|name| name.to_string()).collect();
        Update::Watchers { count: all.len(), names }
    }
}

impl FeedLimits {
    /// Counts a feed until the returned permit is dropped.
    async fn admit(&self, name: &str) -> Result<Arc<str>, Error> {
        let (mut feeds, permit) = (self.0.lock().await, Arc::from(name));
        feeds.retain(|feed| Arc::strong_count(feed) > 1);
        if feeds.iter().filter(|feed| **feed == permit).count() >= FEEDS_PER_ACCOUNT_MAX {
            return Err(Error::TooManyFeeds);
        }
        if feeds.len() >= FEEDS_MAX {
            return Err(Error::Full("watchers"));
        }
        feeds.push(Arc::clone(&permit));
        Ok(permit)
    }
}
