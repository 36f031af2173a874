//! Places: how a node limits the actors of a type that it runs for the cluster, and how children wait for room.
//!
//! | file | what it decides |
//! |---|---|
//! | `offers` | on the node with the limit: who gets a place |
//! | `queue` | on the node of the supervisors: which waiting child gets an offered place |
//! | `shortlist` | among which nodes a placement may choose, or for which it must wait |
//! | `streak` | when a node is avoided, because children keep failing there |
//!
//! Invariant: only the node with the limit counts its places, so no lost or late notice can make it exceed the limit.
//! `docs/contributing/protocol/places.md` says why every waiting child starts in the end.

mod offers;
mod queue;
mod shortlist;
mod streak;

use serde::{Deserialize, Serialize};

pub(crate) use offers::{Claimant, Offers, OffersInput};
pub(crate) use queue::{Queue, QueueInput, QueueOutput, Ticket};
pub(crate) use shortlist::{Host, Occasion, Shortlist, shortlist};
pub(crate) use streak::{Health, Streak};

use crate::identity::NodeId;

/// What two nodes tell each other about the places of one actor type. Its variants are sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum PlaceNotice {
    /// The sender has children that wait for a place on the receiver.
    Wanted,
    /// The sender has no more such children.
    Unwanted,
    /// The sender keeps one place for the receiver's next child.
    Offered,
    /// The sender will not use one of the places that it was offered.
    Declined,
    /// An offer was not answered in time, so the sender has forgotten that the receiver wants places.
    Expired,
}

/// A notice, and the node that must get it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Addressed {
    pub(crate) to: NodeId,
    pub(crate) notice: PlaceNotice,
}

#[cfg(test)]
mod tests;
