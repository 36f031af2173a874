//! The auction house on one node: its supervision tree, and the handles that requests use.

use std::time::Duration;

use starlings::{prelude::*, supervision::SupervisorSpec};
use starlings_jobs::prelude::*;
use starlings_runner::Runner;

use crate::accounts::Accounts;
use crate::auction::{self, Auction};
use crate::error::{AuctionError, Error, check_text};
use crate::feed::FeedLimits;
use crate::lot::Lot;
use crate::mail::{self, MailLog, mail_winner};

pub const WRITES_PER_MINUTE_MAX: i64 = 120;
const LISTED_MAX: usize = 100;
/// How far the clock of the node that made an id may be ahead.
const CLOCK_SKEW_MAX: Duration = Duration::from_secs(5);
/// Enough to balance a dozen nodes. All nodes must have the same number.
const SHARDS: u16 = 128;

#[derive(Clone)]
pub struct House {
    pub node: Node,
    pub accounts: Accounts,
    pub(crate) feeds: FeedLimits,
    writes: Cache,
}

impl House {
    /// Defines the service, for its processes and for simulated tests.
    pub fn runner() -> Runner {
        Runner::new("auction").jobs_in_postgres().tree_with(async |node| {
            crate::pairing::check(&node).await?;
            Ok(Self::tree())
        })
    }

    fn tree() -> SupervisorSpec {
        let reminders = Reminders::new().deliver(|auction: Ref<Auction>, reminder| async move {
            if reminder.name() == "close" { auction.close().await } else { auction.remove().await }
        });
        Supervisor::one_for_one()
            .name("house")
            .child(reminders.into_child())
            .child(Queue::new(mail::QUEUE).into_child())
            .child(Keyed::<MailLog>::default().shards(SHARDS).into_child(mail::MAIL_LOGS))
            .child(Keyed::<Auction>::default().shards(SHARDS).into_child(auction::KIND))
            .child(Worker::of(mail::QUEUE).job(mail_winner).into_child())
    }

    /// Returns the handles for requests. The tree must have started.
    pub async fn new(node: &Node) -> anyhow::Result<Self> {
        Ok(Self {
            node: node.clone(),
            accounts: Accounts::open(node).await?,
            feeds: FeedLimits::default(),
            writes: node.open_cache("writes").max_entries(100_000).await?,
        })
    }

    pub fn auction(&self, id: &str) -> Result<Ref<Auction>, Error> {
        check_text("an auction's id", id, 80)?;
        if !id.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-')) {
            return Err(Error::BadId);
        }
        Ok(self.node.keyed(auction::KIND).get(id))
    }

    /// Reads the saved state first, because starting an actor for an unknown id would write to the store.
    pub async fn existing_auction(&self, id: &str) -> Result<Ref<Auction>, Error> {
        let auction = self.auction(id)?;
        let lot = self.node.keyed::<Auction>(auction::KIND).saved::<Lot>().get(id).await?;
        Ok(lot.map(|_| auction).ok_or(AuctionError::NotFound)?)
    }

    /// Returns an id that sorts before all older ones, so that a list begins with the newest auction.
    pub fn new_id(&self) -> String {
        format!("{}-{:08x}", countdown(self.node.unix_time()), rand::random::<u32>())
    }

    /// Refuses an id that sorts before those from `new_id`, with which a client could keep its auction at the top.
    pub fn check_new_id(&self, id: &str) -> Result<(), Error> {
        let first = countdown(self.node.unix_time() + CLOCK_SKEW_MAX);
        if id < first.as_str() { Err(Error::EarlyId) } else { Ok(()) }
    }

    pub fn mail_log(&self, name: &str) -> Ref<MailLog> {
        self.node.keyed(mail::MAIL_LOGS).get(name)
    }

    /// Lists auctions from this id on. It reads their saved states, and so starts no actor.
    pub async fn list(&self, from: &str) -> Result<Vec<(String, Lot)>, Error> {
        let saved = self.node.keyed::<Auction>(auction::KIND).saved::<Lot>();
        let lots = saved.first(from.., LISTED_MAX).await?;
        Ok(lots.into_iter().map(|(id, lot)| (id, lot.summary())).collect())
    }

    /// Counts a write against a client's rate limit. The counter is replicated, so the limit applies to the whole cluster.
    pub fn count_write(&self, client: &str) -> Result<(), Error> {
        let count = self.writes.increment_with_ttl(client, 1, Duration::from_secs(60))?;
        if count <= WRITES_PER_MINUTE_MAX { Ok(()) } else { Err(Error::RateLimited) }
    }
}

fn countdown(unix_time: Duration) -> String {
    format!("{:013}", 9_999_999_999_999 - unix_time.as_millis())
}
