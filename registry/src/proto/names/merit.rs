//! The merit of a claim, which lets an actor that has changed beat one that has not.
//!
//! The *original* is the oldest claim, and the others are its *successors*. An original has changed once any handler with
//! `&mut self` has run, or if it has inherited state. For a successor, only a cast or a call from someone else counts, because its
//! timers and events merely repeat what the original does too. Age tells them apart because no node need remember the fault: it may
//! have restarted since.
//!
//! A claim begins with the lowest merit, so a cluster without faults never publishes one. A node appraises all its claims before
//! it sends them to a peer that it had lost, and a single claim whenever that has a rival.
//!
//! Invariant: while a rival can see a claim, its merit only rises. A node therefore never overestimates another node's claim, and
//! two claims never both lose.

use std::cmp::Reverse;
use std::time::Duration;

use starlings_runtime::internal::hosting::Changes;
use starlings_runtime::{AnyPid, NodeInstance};

use super::claims::{Claims, Owner, Rank};
use super::losses::Fault;
use super::wire::{Merit, Presence};
use super::{Fact, Outbox, State};
use crate::key::Key;

/// Returns the changes of a local actor, or `None` if they cannot be known.
pub type ChangesOf = fn(&AnyPid) -> Option<Changes>;

impl Merit {
    fn raised_to(self, other: Self) -> Self {
        Self {
            changes: self.changes.max(other.changes),
            presence: self.presence.max(other.presence),
            is_original: self.is_original || other.is_original,
        }
    }
}

/// Returns the index of the winner among claims that are sorted by rank, the greatest first.
pub(super) fn winner(claims: &[(Rank, Merit)]) -> usize {
    let [(first, _), (second, _), ..] = claims else { return 0 };
    let has_original = (first.level, first.is_original) > (second.level, second.is_original);

    let weight = |index: usize, (rank, merit): &(Rank, Merit)| {
        let least = if index == 0 && has_original { Changes::Own } else { Changes::Requested };
        let presence_if_changed = if merit.changes >= least { Some(merit.presence) } else { None };
        (rank.has_started, presence_if_changed, Reverse(index))
    };
    let winner = claims.iter().enumerate().max_by_key(|(index, claim)| weight(*index, claim));
    winner.map_or(0, |(index, _)| index)
}

impl State {
    /// Replaces the function that tells whether an actor has changed.
    #[must_use]
    pub fn with_changes_of(self, changes_of: ChangesOf) -> Self {
        Self { changes_of, ..self }
    }

    /// Returns the merit with which an actor's claim begins.
    pub(super) fn first_merit(&self, pid: &AnyPid) -> Option<Merit> {
        (self.changes_of)(pid).map(|_| Merit::default())
    }

    /// A peer has connected, and is about to get this node's claims.
    pub(super) fn appraise_all(&mut self, now: Duration, peer: &NodeInstance, outbox: &mut Outbox) {
        self.losses.on_met(peer);
        let Some(fault) = self.losses.fault_with(now, peer) else { return };

        let mut outdated = Vec::new();
        for (name, own) in self.names().filter(|(_, owner)| owner.pid.instance() == self.me()) {
            let merit = self.appraise(own, fault);
            if merit.is_some() && merit != own.claim.merit {
                outdated.push((name.clone(), merit));
            }
        }
        for (name, merit) in outdated {
            let _ = self.amend_claim(now, &name, outbox, |claim| claim.merit = merit);
        }
    }

    /// Raises the merit of this node's claim to a name, if another node claims that name too.
    pub(super) fn appraise_contested(&mut self, now: Duration, name: &Key, claims: &mut Claims) {
        let Some(mut own) = claims.contested_claim_of(self.me()).cloned() else { return };

        let first_meeting = Fault { began: Duration::ZERO, presence: Presence::Present };
        let fault = claims
            .nodes()
            .filter(|node| *node != self.me())
            .find_map(|rival| self.losses.fault_with(now, rival));
        let appraised = self.appraise(&own, fault.unwrap_or(first_meeting));
        let merit = own.claim.merit.map(|merit| merit.raised_to(appraised.unwrap_or(merit)));
        if merit == own.claim.merit {
            return;
        }

        own.claim.merit = merit;
        let fact = Fact::Claim(own.claim.clone());
        if self.facts.put((own.pid.serial(), name.clone()), Some(fact)).is_ok() {
            claims.insert(own);
        }
    }

    fn appraise(&self, own: &Owner, fault: Fault) -> Option<Merit> {
        own.claim.merit?;
        Some(Merit {
            changes: (self.changes_of)(&own.pid)?,
            presence: fault.presence,
            is_original: self.seniority.claimed_at(own.claim.order)? < fault.began,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    type Sample = (u8, Merit);

    fn sample(level: u8, changes: Changes, presence: Presence) -> Sample {
        (level, Merit { changes, presence, is_original: false })
    }

    /// The first claim has the greater order.
    fn does_first_win(samples: [Sample; 2]) -> bool {
        let mut claims = [1, 0].map(|order| {
            let (level, merit) = samples[1 - order];
            let Merit { is_original, .. } = merit;
            (Rank { has_started: true, level, is_original, order: order as u64 }, merit)
        });
        claims.sort_by(|(one, _), (other, _)| other.cmp(one));
        claims[winner(&claims)].0.order == 1
    }

    #[test]
    fn a_change_wins_then_presence_and_then_the_original() {
        use Changes::{None, Own, Requested};
        use Presence::{Paused, Present, SmallerSide};
        let does_original_win = |(changes, presence), (later_changes, later_presence)| {
            !does_first_win([
                sample(0, later_changes, later_presence),
                sample(3, changes, presence),
            ])
        };

        assert!(does_original_win((None, Paused), (Own, Present)));
        assert!(!does_original_win((None, Present), (Requested, Paused)));
        assert!(!does_original_win((Own, Paused), (Requested, SmallerSide)));
        assert!(!does_original_win((Requested, SmallerSide), (Requested, Present)));
        assert!(does_original_win((Own, Present), (Requested, Present)));
    }

    /// Goal: two claims never both lose, although each node may underestimate the other's.
    #[test]
    fn a_winner_that_rises_still_wins() {
        let mut all = Vec::new();
        for changes in [Changes::None, Changes::Own, Changes::Requested] {
            for presence in [Presence::Paused, Presence::SmallerSide, Presence::Present] {
                for (level, is_original) in [(0, false), (0, true), (1, false), (1, true)] {
                    all.push((level, Merit { changes, presence, is_original }));
                }
            }
        }

        for (one, other) in all.iter().flat_map(|one| all.iter().map(move |other| (*one, *other))) {
            for (level, merit) in &all {
                let raised = |own: Sample| (own.0.max(*level), own.1.raised_to(*merit));
                if does_first_win([one, other]) {
                    assert!(does_first_win([raised(one), other]));
                } else {
                    assert!(!does_first_win([one, raised(other)]));
                }
            }
        }
    }
}
