//! The auction house on one node: its supervision tree, and the handles that requests use.

use std::sync::Arc;
use std::time::Duration;

use starlings::prelude::*;
use starlings_jobs::prelude::*;
use tokio::sync::Semaphore;

use crate::accounts::Accounts;
use crate::auction::{self, Auction};
use crate::error::{Error, check_text};
use crate::lot::Lot;
use crate::mail::{self, Postbox, mail_winner};

pub const WRITES_PER_MINUTE_MAX: i64 = 120;
/// On each node.
pub const FEEDS_MAX: usize = 500;
const LISTED_MAX: usize = 100;
/// Enough to balance a dozen nodes. All nodes must have the same number.
const SHARDS: u16 = 128;

#[derive(Clone)]
pub struct House {
    pub node: Node,
    pub accounts: Accounts,
    pub(crate) feeds: Arc<Semaphore>,
    writes: Cache,
}

impl House {
    /// Waits for the cluster and its store, and starts this node's actors and workers.
    pub async fn start(node: &Node) -> anyhow::Result<Pid<Supervisor>> {
        node.ready().await;
        node.tables().ready().await?;
        let reminders = Reminders::new().deliver(|auction: Ref<Auction>, reminder| async move {
            if reminder.name() == "close" { auction.close().await } else { auction.remove().await }
        });
        let supervisor = Supervisor::one_for_one()
            .name("house")
            .child(reminders.into_child())
            .child(Queue::new(mail::QUEUE).into_child())
            .child(Keyed::<Postbox>::by(|_name| ()).shards(SHARDS).into_child(mail::POSTBOXES))
            .child(Keyed::<Auction>::by(|id| id).shards(SHARDS).into_child(auction::KIND))
            .child(Worker::of(mail::QUEUE).job(mail_winner).into_child());
        Ok(supervisor.start(node).await?)
    }

    pub async fn open(node: &Node) -> anyhow::Result<Self> {
        Ok(Self {
            node: node.clone(),
            accounts: Accounts::open(node).await?,
            feeds: Arc::new(Semaphore::new(FEEDS_MAX)),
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

    pub fn postbox(&self, name: &str) -> Ref<Postbox> {
        self.node.keyed(mail::POSTBOXES).get(name)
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
