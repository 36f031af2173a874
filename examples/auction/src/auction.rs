//! The keyed actor of one auction. It saves each change before it answers or tells the watchers.

use std::time::Duration;

use starlings::prelude::*;
use starlings_jobs::{NewJob, prelude::*};
use starlings_pubsub::prelude::*;

use crate::error::{AuctionError, Error};
use crate::lot::{Bid, Lot, View};
use crate::mail::{self, Win, mail_winner};

pub const KIND: &str = "auctions";
pub const KEPT_AFTER_CLOSING: Duration = Duration::from_secs(7 * 24 * 60 * 60);

pub struct Auction {
    id: String,
    /// `None` until the auction is opened.
    lot: Option<Lot>,
    topic: Topic<View>,
}

#[actor(name = "auction.auction")]
impl Auction {
    async fn init(id: String, cx: &mut Cx<Self>) -> Result<Self, Error> {
        Ok(Self { lot: cx.saved().await?, topic: cx.node().topic(&id)?, id })
    }

    #[call]
    async fn open(
        &mut self,
        title: String,
        time: Duration,
        cx: &mut Cx<Self>,
    ) -> Result<View, AuctionError> {
        if self.lot.is_some() {
            return Err(AuctionError::Exists);
        }
        let lot = Lot::new(title, (cx.node().unix_time() + time).as_millis() as u64);
        self.commit(lot, &[cx.remind("close", time, &())], cx).await
    }

    /// Repeating a bid changes nothing, so a client can retry after any failure. A repeated bid succeeds as long as
    /// it is among the kept bids.
    #[call]
    async fn bid(&mut self, bid: Bid, cx: &mut Cx<Self>) -> Result<View, AuctionError> {
        let lot = self.lot(cx)?;
        if lot.bids.contains(&bid) {
            return self.view(cx);
        }
        let next = lot.with_bid(bid, cx.node().unix_time().as_millis() as u64)?;
        self.commit(next, &[], cx).await
    }

    #[call]
    fn view(&self, cx: &mut Cx<Self>) -> Result<View, AuctionError> {
        Ok(View { lot: self.lot(cx)?.summary(), node: cx.node().name().to_string() })
    }

    #[call]
    fn bids(&self, cx: &mut Cx<Self>) -> Result<Vec<Bid>, AuctionError> {
        Ok(self.lot(cx)?.bids.clone())
    }

    /// Handles the reminder `close`. A reminder can arrive twice, so a closed auction ignores it.
    #[call]
    async fn close(&mut self, cx: &mut Cx<Self>) -> Result<(), AuctionError> {
        let Some(lot) = self.lot.as_ref().filter(|lot| !lot.is_closed) else { return Ok(()) };
        let mut jobs = vec![cx.remind("remove", KEPT_AFTER_CLOSING, &())];
        if let Some(bid) = lot.bids.first().cloned() {
            let win = Win { auction: self.id.clone(), title: lot.title.clone(), bid };
            jobs.push(cx.node().queue(mail::QUEUE).add(mail_winner, win));
        }
        self.commit(Lot { is_closed: true, ..lot.clone() }, &jobs, cx).await.map(drop)
    }

    /// Handles the reminder `remove`.
    #[call]
    async fn remove(&mut self, cx: &mut Cx<Self>) -> Result<(), AuctionError> {
        if self.lot.as_ref().is_some_and(|lot| lot.is_closed) {
            cx.passivate();
            cx.remove_saved().await?;
        }
        Ok(())
    }
}

impl Auction {
    /// An actor without a lot exits at once, so that requests for unknown ids do not fill the node.
    fn lot(&self, cx: &mut Cx<Self>) -> Result<&Lot, AuctionError> {
        self.lot.as_ref().ok_or(AuctionError::NotFound).inspect_err(|_| cx.passivate())
    }

    /// Writes the state together with its jobs and reminders, and then publishes it.
    async fn commit(
        &mut self,
        lot: Lot,
        jobs: &[NewJob],
        cx: &mut Cx<Self>,
    ) -> Result<View, AuctionError> {
        let writing = cx.transaction(|tx| {
            for job in jobs {
                // Each job and reminder is retried through an outage of any length.
                tx.enqueue(job.clone().max_failures(u32::MAX))?;
            }
            tx.save(&lot)
        });
        // A failed write may have been committed, so let the next instance load whichever state is stored.
        writing.await.inspect_err(|error| cx.stop(ExitReason::error(error)))?;
        self.lot = Some(lot);
        let view = self.view(cx)?;
        // The change is saved even if the node is too far into its shutdown to publish. Watchers then reload it.
        let _ = self.topic.publish(view.clone());
        Ok(view)
    }
}
