//! The lot, which is the item on sale with its bids and the saved state of its auction, and the rules of bidding.

use serde::{Deserialize, Serialize};

use crate::error::AuctionError;

/// Older bids are dropped, because each bid writes the whole state.
pub const BIDS_KEPT: usize = 200;
const BIDS_SHOWN: usize = 10;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Bid {
    pub bidder: String,
    pub amount: u32,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lot {
    pub title: String,
    /// Since the Unix epoch.
    pub closes_at_ms: u64,
    pub is_closed: bool,
    pub bid_count: u32,
    /// The latest bids, highest first.
    pub bids: Vec<Bid>,
}

/// What a watcher sees: the summary of the lot, and the node that runs its actor.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct View {
    pub lot: Lot,
    pub node: String,
}

impl Lot {
    pub fn new(title: String, closes_at_ms: u64) -> Self {
        Self { title, closes_at_ms, is_closed: false, bid_count: 0, bids: Vec::new() }
    }

    /// Returns the state after this bid. The deadline applies even if the reminder that closes the auction is late.
    pub fn with_bid(&self, bid: Bid, now_ms: u64) -> Result<Self, AuctionError> {
        let price = self.bids.first().map_or(0, |highest| highest.amount);
        let has_dropped_bids = self.bid_count as usize > self.bids.len();
        if has_dropped_bids && self.bids.last().is_some_and(|oldest| bid.amount < oldest.amount) {
            return Err(AuctionError::BelowHistory(price));
        }
        if self.is_closed || now_ms >= self.closes_at_ms {
            return Err(AuctionError::Closed);
        }
        if bid.amount <= price {
            return Err(AuctionError::TooLow(price));
        }
        let mut next = self.clone();
        next.bid_count += 1;
        next.bids.insert(0, bid);
        next.bids.truncate(BIDS_KEPT);
        Ok(next)
    }

    /// Returns a copy with only the bids that the page shows.
    pub fn summary(&self) -> Self {
        let bids = self.bids.iter().take(BIDS_SHOWN).cloned().collect();
        Self { title: self.title.clone(), bids, ..*self }
    }

    /// A value that rises with every change.
    pub fn version(&self) -> impl Ord + use<> {
        (self.closes_at_ms, self.bid_count, self.is_closed)
    }
}
