//! The places that a node has for one actor type.
//!
//! A place that becomes free is offered to the waiting nodes round-robin, and is kept for the chosen node. If all of them were
//! told instead, the nearest would always win.

use std::collections::VecDeque;
use std::time::Duration;

use super::{Addressed, PlaceNotice};
use crate::identity::NodeId;

/// How long a place is kept for a node. It exceeds a round trip, and lets another node fill the place within a second if the
/// first is frozen.
pub(super) const OFFER_TIME: Duration = Duration::from_millis(500);

/// The most unanswered offers to one node, so that one waiting child does not cause an offer for each free place.
pub(super) const OFFERS_MAX: usize = 64;

/// Who asks for a place.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Claimant<'a> {
    /// A supervisor on this node, which may use a place that was offered to its node.
    Supervisor(&'a NodeId),
    PlainSpawn,
}

#[derive(Debug)]
pub(crate) enum OffersInput {
    Wanted(NodeId),
    Unwanted(NodeId),
    Declined(NodeId),
    /// The session with a node has ended.
    Lost(NodeId),
    /// An actor that had a place has exited, or has failed to start.
    Freed,
    Elapsed,
}

#[derive(Debug)]
struct Offer {
    to: NodeId,
    until: Duration,
}

#[derive(Debug)]
pub(crate) struct Offers {
    limit: usize,
    taken: usize,
    /// The nodes that want places. The first gets the next offer.
    waiting: VecDeque<NodeId>,
    /// The unanswered offers, oldest first.
    offers: VecDeque<Offer>,
}

impl Offers {
    pub(crate) const fn new(limit: usize) -> Self {
        Self { limit, taken: 0, waiting: VecDeque::new(), offers: VecDeque::new() }
    }

    /// Takes a place if there is one for this claimant. It must be returned with [`OffersInput::Freed`].
    pub(crate) fn try_take(
        &mut self,
        now: Duration,
        claimant: Claimant<'_>,
        outbox: &mut Vec<Addressed>,
    ) -> bool {
        let is_granted = match claimant {
            Claimant::Supervisor(node) => {
                self.remove_offer(node);
                self.has_free_place()
            }
            Claimant::PlainSpawn => self.has_free_place(),
        };

        self.taken += usize::from(is_granted);
        self.offer_free_places(now, outbox);
        is_granted
    }

    /// Handles one input. `now` must never decrease.
    pub(crate) fn handle(
        &mut self,
        now: Duration,
        input: OffersInput,
        outbox: &mut Vec<Addressed>,
    ) {
        match input {
            OffersInput::Wanted(node) => {
                if !self.waiting.contains(&node) {
                    self.waiting.push_back(node);
                }
            }
            // Its last waiting child may be about to use an offer, so the offers stay.
            OffersInput::Unwanted(node) => self.waiting.retain(|other| *other != node),
            OffersInput::Declined(node) => self.remove_offer(&node),
            OffersInput::Lost(node) => {
                self.waiting.retain(|other| *other != node);
                self.offers.retain(|offer| offer.to != node);
            }
            OffersInput::Freed => self.taken -= 1,
            OffersInput::Elapsed => self.on_elapsed(now, outbox),
        }
        self.offer_free_places(now, outbox);
    }

    /// When the driver must send `Elapsed`.
    pub(crate) fn deadline(&self) -> Option<Duration> {
        self.offers.front().map(|offer| offer.until)
    }

    fn has_free_place(&self) -> bool {
        self.taken + self.offers.len() < self.limit
    }

    fn remove_offer(&mut self, node: &NodeId) {
        if let Some(index) = self.offers.iter().position(|offer| offer.to == *node) {
            self.offers.remove(index);
        }
    }

    /// A node that has let an offer expire may be frozen, so it gets no more until it asks again.
    fn on_elapsed(&mut self, now: Duration, outbox: &mut Vec<Addressed>) {
        while self.deadline().is_some_and(|at| at <= now)
            && let Some(Offer { to, .. }) = self.offers.pop_front()
        {
            if self.waiting.contains(&to) {
                self.waiting.retain(|other| *other != to);
                outbox.push(Addressed { to, notice: PlaceNotice::Expired });
            }
        }
    }

    fn offer_free_places(&mut self, now: Duration, outbox: &mut Vec<Addressed>) {
        while self.has_free_place() {
            let unanswered =
                |node: &NodeId| self.offers.iter().filter(|offer| offer.to == *node).count();
            let next = self.waiting.iter().position(|node| unanswered(node) < OFFERS_MAX);
            let Some(to) = next.and_then(|index| self.waiting.remove(index)) else { return };

            self.waiting.push_back(to.clone());
            self.offers.push_back(Offer { to: to.clone(), until: now + OFFER_TIME });
            outbox.push(Addressed { to, notice: PlaceNotice::Offered });
        }
    }
}
