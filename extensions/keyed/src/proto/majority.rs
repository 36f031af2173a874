//! Whether a host may tell a resident that it ends, which only one side of a partition may do.
//!
//! A host that has lost half of the hosts or more *lacks a majority*, until they return or an hour has passed. A new process with
//! the name of a lost host counts as that host. Any other newcomer does not, because the other side may gain newcomers too.
//! The newcomer has seen no loss, so it *inherits* the lack from the offer of a host that it has joined, and passes it on in its
//! own. It does so only once, so that hosts cannot keep each other's lack alive.
//!
//! Unlike a [side](super::side), this never decides where a resident runs.

use std::time::Duration;

use starlings_runtime::internal::ordered::OrdSet;
use starlings_runtime::{NodeId, NodeInstance};
use xxhash_rust::xxh3::xxh3_64;

use super::side::{DOUBT, LOST_FOR};
use super::wire::Lack;

/// The most lost hosts that an offer lists.
const LISTED_MAX: usize = 8;

#[derive(Debug, Clone, Default)]
pub(crate) struct Majority {
    /// The hosts that have vanished without withdrawing, and until when they count.
    lost: OrdSet<NodeId>,
    forget_at: Duration,
    is_outnumbered: bool,
    /// The hosts that have joined while this one was outnumbered.
    newcomers: OrdSet<NodeId>,
    /// Until when the conflicts with the hosts that have restored the majority may last.
    settled_at: Duration,
    inherited: Option<Inherited>,
    /// Counts the losses and returns of hosts.
    epoch: u64,
    /// When a host was last lost or met.
    changed_at: Duration,
}

#[derive(Debug, Clone)]
struct Inherited {
    from: NodeInstance,
    until: Duration,
    /// The listed hosts that have not returned.
    lost: Vec<u64>,
}

fn hash_of(host: &NodeId) -> u64 {
    xxh3_64(host.as_str().as_bytes())
}

/// What the rules for one resident need to know of a [`Majority`].
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Standing {
    pub(crate) lacks_majority: bool,
    /// A run that begins while hosts are lost is unknown to them until this changes.
    pub(crate) epoch: u64,
    /// Whether all older runs must have arrived by now, from whichever host.
    pub(crate) is_quiet: bool,
    /// How long ago the hosts of an inherited lack were lost, at least. It is zero once any host has been lost or has returned since.
    pub(crate) since_inherited_loss: Duration,
}

impl Majority {
    pub(crate) fn new(now: Duration) -> Self {
        Self { changed_at: now, ..Self::default() }
    }

    /// `present` lists the hosts that remain, including this one.
    pub(crate) fn on_lost(&mut self, now: Duration, host: &NodeId, present: &[&NodeId]) {
        self.on_change(now);
        if !self.newcomers.remove(host) {
            self.epoch += 1;
            self.lost.insert(host.clone());
            self.forget_at = now + LOST_FOR;
            self.judge(now, present);
        }
    }

    pub(crate) fn on_joined(&mut self, now: Duration, host: &NodeId, present: &[&NodeId]) {
        self.on_change(now);
        if let Some(Inherited { lost, .. }) = &self.inherited {
            let lost = lost.iter().copied().filter(|lost| *lost != hash_of(host)).collect();
            self.relist(now, lost);
        }

        if self.lost.remove(host) {
            self.epoch += 1;
            self.judge(now, present);
        } else if self.is_outnumbered {
            self.newcomers.retain(|newcomer| present.contains(&newcomer));
            self.newcomers.insert(host.clone());
        } else {
            // A majority may replace its hosts.
            self.lost.pop_first();
        }
    }

    /// Takes note of a host's offer. Returns whether this host's own offer must change.
    pub(super) fn on_offer(
        &mut self,
        now: Duration,
        host: &NodeInstance,
        lack: Option<&Lack>,
        present: &[&NodeId],
    ) -> bool {
        let listed = lack.map_or(&[][..], |lack| &lack.lost);
        let is_absent = |lost: &u64| present.iter().all(|host| hash_of(host) != *lost);
        let lost: Vec<_> = listed.iter().copied().filter(is_absent).collect();
        let until = now + Duration::from_millis(lack.map_or(0, |lack| lack.left_ms).into());

        match &mut self.inherited {
            None if self.epoch == 0 && !lost.is_empty() && lost.len() == listed.len() => {
                self.inherited = Some(Inherited { from: host.clone(), until, lost });
                true
            }
            Some(inherited) if inherited.from == *host && inherited.lost == lost => {
                // An offer may be old, so the earliest end counts.
                inherited.until = inherited.until.min(until);
                false
            }
            Some(inherited) if inherited.from == *host => {
                inherited.until = until;
                self.relist(now, lost);
                true
            }
            Some(_) | None => false,
        }
    }

    /// Replaces the hosts of the inherited lack, which ends with the last of them.
    fn relist(&mut self, now: Duration, lost: Vec<u64>) {
        let Some(inherited) = self.inherited.as_mut().filter(|it| it.lost != lost) else { return };
        self.epoch += 1;
        inherited.lost = lost;
        if inherited.lost.is_empty() {
            self.inherited = None;
            self.settled_at = now + DOUBT;
        }
    }

    /// What this host's offer says.
    pub(super) fn lack(&self, now: Duration) -> Option<Lack> {
        let (until, lost) = if self.is_outnumbered_at(now) {
            (self.forget_at, self.lost.iter().take(LISTED_MAX).map(hash_of).collect())
        } else {
            self.inherited_at(now).map(|inherited| (inherited.until, inherited.lost.clone()))?
        };
        let left_ms = u32::try_from(until.saturating_sub(now).as_millis()).unwrap_or(u32::MAX);
        Some(Lack { left_ms, lost })
    }

    pub(crate) fn standing(&self, now: Duration) -> Standing {
        let inherited = self.inherited_at(now);
        let since_inherited_loss = match inherited {
            Some(inherited) if self.epoch == 0 => (now + LOST_FOR).saturating_sub(inherited.until),
            Some(_) | None => Duration::ZERO,
        };
        Standing {
            lacks_majority: self.is_outnumbered_at(now)
                || now < self.settled_at
                || inherited.is_some(),
            epoch: self.epoch,
            is_quiet: self.changed_at + DOUBT <= now,
            since_inherited_loss,
        }
    }

    fn is_outnumbered_at(&self, now: Duration) -> bool {
        self.is_outnumbered && now < self.forget_at
    }

    fn inherited_at(&self, now: Duration) -> Option<&Inherited> {
        self.inherited.as_ref().filter(|inherited| now < inherited.until)
    }

    fn on_change(&mut self, now: Duration) {
        self.changed_at = now;
        if self.forget_at <= now {
            self.lost.clear();
            self.newcomers.clear();
            self.is_outnumbered = false;
        }
    }

    fn judge(&mut self, now: Duration, present: &[&NodeId]) {
        let counted = present.iter().filter(|host| !self.newcomers.contains(**host)).count();
        let is_outnumbered = !self.lost.is_empty() && self.lost.len() >= counted;
        if self.is_outnumbered && !is_outnumbered {
            self.newcomers.clear();
            self.settled_at = now + DOUBT;
        }
        self.is_outnumbered = is_outnumbered;
    }
}

#[cfg(test)]
mod tests {
    use starlings_runtime::Incarnation;

    use super::*;

    const MINUTE: Duration = Duration::from_secs(60);

    fn hosts() -> [NodeId; 4] {
        ["a@h", "b@h", "c@h", "d@h"].map(|name| name.parse().unwrap())
    }

    #[test]
    fn only_a_lost_host_restores_the_majority() {
        let [a, b, c, d] = &hosts();
        let mut majority = Majority::default();
        majority.on_lost(MINUTE, b, &[a]);
        majority.on_joined(2 * MINUTE, c, &[a, c]);
        majority.on_joined(2 * MINUTE, d, &[a, c, d]);
        assert!(majority.standing(3 * MINUTE).lacks_majority);
        assert!(!majority.standing(61 * MINUTE).lacks_majority);

        majority.on_joined(3 * MINUTE, b, &[a, b, c, d]);
        assert!(majority.standing(3 * MINUTE).lacks_majority);
        assert!(!majority.standing(3 * MINUTE + DOUBT).lacks_majority);
    }

    #[test]
    fn a_majority_may_replace_its_hosts_one_by_one() {
        let [a, b, c, d] = &hosts();
        let mut majority = Majority::default();
        majority.on_lost(MINUTE, b, &[a, c]);
        majority.on_joined(2 * MINUTE, d, &[a, c, d]);
        majority.on_lost(3 * MINUTE, c, &[a, d]);
        assert!(!majority.standing(3 * MINUTE).lacks_majority);
    }

    #[test]
    fn a_newcomer_inherits_a_lack_and_passes_it_on_until_the_lost_hosts_return() {
        let [a, b, c, d] = &hosts();
        let instance =
            |node: &NodeId| NodeInstance { node: node.clone(), incarnation: Incarnation(1) };
        let [mut old, mut second, mut third] = [(); 3].map(|()| Majority::default());
        old.on_lost(MINUTE, b, &[a]);
        let now = 2 * MINUTE;

        assert!(!second.on_offer(now, &instance(a), old.lack(now).as_ref(), &[a, b, c]));
        assert!(second.on_offer(now, &instance(a), old.lack(now).as_ref(), &[a, c]));
        assert!(third.on_offer(now, &instance(c), second.lack(now).as_ref(), &[c, d]));
        assert_eq!(third.standing(3 * MINUTE).since_inherited_loss, 2 * MINUTE);
        assert!(third.standing(60 * MINUTE).lacks_majority);
        assert!(!third.standing(61 * MINUTE).lacks_majority);

        second.on_joined(now, b, &[b, c, d]);
        assert!(!second.on_offer(now, &instance(d), third.lack(now).as_ref(), &[c, d]));
        assert!(third.on_offer(now, &instance(c), second.lack(now).as_ref(), &[c, d]));
        assert!(third.standing(now).lacks_majority);
        assert!(!third.standing(now + DOUBT).lacks_majority);
    }
}
