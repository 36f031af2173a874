//! Clients that keep opening short auctions and bidding on them, and remember every answer.

use std::sync::atomic::{AtomicBool, AtomicU32, Ordering::Relaxed};
use std::time::Duration;

use auction::lot::Bid;
use parking_lot::Mutex;

use crate::client::Client;
use crate::until;

const AUCTION_SECONDS: u64 = 4;
const BIDS_PER_AUCTION: u32 = 20;

#[derive(Default)]
pub struct Load {
    pub clients: Vec<Client>,
    pub opened: Mutex<Vec<String>>,
    pub acknowledged: Mutex<Vec<(String, Bid)>>,
    pub refused: Mutex<Vec<(String, Bid)>>,
    /// Each request takes the next number, as its amount or its auction's id.
    counter: AtomicU32,
    is_over: AtomicBool,
}

/// Stops the load when it is dropped, even by a panic.
pub struct Running<'a>(pub &'a Load);

impl Load {
    pub fn new(address: &str) -> Self {
        let clients = (0..60).map(|index| Client::sign_up(address, &format!("bidder {index}")));
        Self { clients: clients.collect(), ..Self::default() }
    }

    /// Sends requests to one node until the load is stopped.
    pub fn run(&self, address: &str) {
        while !self.is_over.load(Relaxed) {
            let number = self.counter.fetch_add(1, Relaxed);
            let client = &self.clients[rand::random_range(..self.clients.len())];
            let recent = self.opened.lock().iter().rev().nth(rand::random_range(..6)).cloned();
            match recent {
                Some(id) if !number.is_multiple_of(BIDS_PER_AUCTION) => {
                    let bid = Bid { bidder: client.name.clone(), amount: number };
                    match client.bid(address, &id, number) {
                        200 => self.acknowledged.lock().push((id, bid)),
                        409 | 429 => self.refused.lock().push((id, bid)),
                        // The outcome is unknown.
                        0 | 503 => {}
                        status => panic!("{bid:?} for {id} was answered with {status}"),
                    }
                }
                _ => {
                    let id = format!("lot-{number}");
                    if client.open(address, &id, "a lot", AUCTION_SECONDS) == 200 {
                        self.opened.lock().push(id);
                    }
                }
            }
            // This keeps most clients within their rate limit.
            std::thread::park_timeout(Duration::from_millis(50));
        }
    }

    /// Waits until more bids are acknowledged.
    #[track_caller]
    pub fn wait_for_progress(&self) {
        let goal = self.acknowledged.lock().len() + 50;
        until(|| self.acknowledged.lock().len(), |count| *count >= goal);
    }
}

impl Drop for Running<'_> {
    fn drop(&mut self) {
        self.0.is_over.store(true, Relaxed);
    }
}
