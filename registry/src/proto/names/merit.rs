//! The merit of a claim, which lets an actor that has changed beat one that has not.
//!
//! An *original* had its name before the fault that separated the two nodes, and a *successor* took it afterwards. An original
//! has changed once any handler with `&mut self` has run. For a successor, only a cast or a call from someone else counts, because
//! its timers and events merely repeat what the original does too.
//!
//! A claim begins with the lowest merit, so a cluster without faults never publishes one. A node appraises all its claims before
//! it sends them to a peer that it had lost, and a single claim whenever that has a rival.
//!
//! Invariant: while a rival can see a claim, its merit only rises. A node therefore never overestimates another node's claim, and
//! two claims never both lose.

use std::time::Duration;

use starlings_runtime::service::Changes;
use starlings_runtime::{AnyPid, NodeInstance};

use super::claims::{Claims, Owner};
use super::losses::Fault;
use super::seniority::LEVEL_MIN;
use super::wire::{Merit, Presence};
use super::{Fact, Outbox, State};
use crate::key::Key;

/// Returns the changes of a local actor, or `None` if they cannot be known.
pub type ChangesOf = fn(&AnyPid) -> Option<Changes>;

impl Merit {
    fn of(changes: Changes, claimed_at: Duration, fault: Fault) -> Self {
        let is_original = claimed_at < fault.began;
        let least = if is_original { Changes::Own } else { Changes::Requested };
        let changed = if changes >= least { Some(fault.presence) } else { None };
        Self { changed, is_original }
    }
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

        // Between nodes that have never been connected, a claim that has only just been made counts as the successor.
        let first_meeting =
            Fault { began: now.saturating_sub(LEVEL_MIN), presence: Presence::Present };
        let fault = claims
            .nodes()
            .filter(|node| *node != self.me())
            .find_map(|rival| self.losses.fault_with(now, rival));
        let merit = self.appraise(&own, fault.unwrap_or(first_meeting));
        if merit <= own.claim.merit {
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
        let claimed_at = self.seniority.claimed_at(own.claim.order)?;
        Some(Merit::of((self.changes_of)(&own.pid)?, claimed_at, fault))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_wins_then_presence_and_then_the_original() {
        let merit = |changes, is_original: bool, presence| {
            let began = Duration::from_secs(1);
            let claimed_at = if is_original { Duration::ZERO } else { began };
            Merit::of(changes, claimed_at, Fault { began, presence })
        };

        let ascending = [
            merit(Changes::Own, false, Presence::Present),
            merit(Changes::None, true, Presence::Paused),
            merit(Changes::Own, true, Presence::Paused),
            merit(Changes::Requested, false, Presence::SmallerSide),
            merit(Changes::Own, true, Presence::SmallerSide),
            merit(Changes::Requested, false, Presence::Present),
            merit(Changes::Own, true, Presence::Present),
        ];
        assert_eq!(ascending[0], Merit::default());
        assert!(ascending.is_sorted_by(|lower, higher| lower < higher));
        assert_eq!(merit(Changes::None, true, Presence::Present), ascending[1]);
    }
}
