//! The durable actor of one auction. Its replies and published views leave only after its changes are stored.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use starlings::prelude::*;
use starlings_jobs::prelude::*;
use starlings_pubsub::prelude::*;

use crate::error::AuctionError;
use crate::lot::{Bid, Lot, View};
use crate::mail::{self, Win, mail_winner};

pub const KIND: &str = "auctions";
pub const KEPT_AFTER_CLOSING: Duration = Duration::from_secs(7 * 24 * 60 * 60);
/// Each job and reminder is retried through an outage of any length.
const FAILURES_MAX: u32 = u32::MAX;

/// The lot is `None` until the auction is opened.
#[derive(Default, Serialize, Deserialize)]
pub struct Auction(Option<Lot>);

#[actor(name = "auction.auction", durable = Strict)]
impl Auction {
    #[call]
    fn open(
        &mut self,
        title: String,
        time: Duration,
        cx: &mut Cx<Self>,
    ) -> Result<View, AuctionError> {
        if self.0.is_some() {
            return Err(AuctionError::Exists);
        }
        self.0 = Some(Lot::new(title, (cx.node().unix_time() + time).as_millis() as u64));
        cx.enqueue(cx.remind("close", time, &()).max_failures(FAILURES_MAX));
        self.publish(cx)
    }

    /// Repeating a bid changes nothing, so a client can retry after any failure. A repeated bid succeeds as long as
    /// it is among the kept bids.
    #[call]
    fn bid(&mut self, bid: Bid, cx: &mut Cx<Self>) -> Result<View, AuctionError> {
        let lot = self.lot(cx)?;
        if lot.bids.contains(&bid) {
            return self.view(cx);
        }
        self.0 = Some(lot.with_bid(bid, cx.node().unix_time().as_millis() as u64)?);
        self.publish(cx)
    }

    #[call]
    fn view(&self, cx: &mut Cx<Self>) -> Result<View, AuctionError> {
        Ok(View { lot: self.lot(cx)?.summary(), node: cx.node().name().to_string() })
    }

    #[call]
    fn bids(&self, cx: &mut Cx<Self>) -> Result<Vec<Bid>, AuctionError> {
        Ok(self.lot(cx)?.bids.clone())
    }

    /// Handles the reminder `close`.
    #[call]
    fn close(&mut self, cx: &mut Cx<Self>) -> Result<(), AuctionError> {
        let Some(lot) = self.0.as_mut().filter(|lot| !lot.is_closed) else { return Ok(()) };
        lot.is_closed = true;
        cx.enqueue(cx.remind("remove", KEPT_AFTER_CLOSING, &()).max_failures(FAILURES_MAX));
        if let Some(bid) = lot.bids.first().cloned() {
            let win = Win { auction: cx.key(), title: lot.title.clone(), bid };
            let job = cx.node().queue(mail::QUEUE).add(mail_winner, win);
            cx.enqueue(job.max_failures(FAILURES_MAX));
        }
        self.publish(cx).map(drop)
    }

    /// Handles the reminder `remove`.
    #[call]
    fn remove(&mut self, cx: &mut Cx<Self>) -> Result<(), AuctionError> {
        if self.0.as_ref().is_some_and(|lot| lot.is_closed) {
            cx.clear_state();
            cx.passivate();
        }
        Ok(())
    }
}

impl Auction {
    /// An actor without a lot exits at once, so that requests for unknown ids do not fill the node.
    fn lot(&self, cx: &Cx<Self>) -> Result<&Lot, AuctionError> {
        self.0.as_ref().ok_or(AuctionError::NotFound).inspect_err(|_| cx.passivate())
    }

    fn publish(&self, cx: &mut Cx<Self>) -> Result<View, AuctionError> {
        let view = self.view(cx)?;
        // The change is stored even if the node is too far into its shutdown to publish. Watchers then reload it.
        let _ = cx.node().topic(&cx.key()).and_then(|topic| topic.publish(view.clone()));
        Ok(view)
    }
}
