//! Claims that hold only once the connected nodes have seen them.
//!
//! ```text
//!   propose ──▶ a round trip to all peers ──▶ grant, unless a rival has won meanwhile
//! ```
//!
//! A proposal is a [starting](crate::proto::names::Claim::is_starting) claim, so senders wait until it is granted. Concurrent
//! proposals travel in the same batches, and so share their round trips.

use std::pin::pin;
use std::sync::atomic::Ordering::Relaxed;

use starlings_replication::Services;
use starlings_runtime::AnyPid;
use starlings_runtime::internal::services::ANSWER_WAIT_MAX;
use tokio::time::timeout;

use super::claim::Terms;
use super::conflict::Policy;
use super::{Names, NamesError};
use crate::DEFAULT_SCOPE;
use crate::key::Key;
use crate::proto::names::{NameError, Registration};

/// A claim that this node has published.
pub(super) struct Proposal {
    /// Its position among this node's changes.
    position: u64,
    /// Whether it has taken the name from an owner. It then holds at once, and a concurrent takeover counts as a later one.
    is_takeover: bool,
}

/// Ends the proposal of a caller that has stopped waiting. Granting it could beat a rival that has already been granted.
struct Abandonment<'a> {
    names: &'a Names,
    name: &'a Key,
    pid: &'a AnyPid,
    /// `None` once the wait is over.
    policy: Option<&'a Policy>,
}

impl Names {
    /// Gives a name to a running local actor, unless another node's claim wins.
    pub(super) async fn claim_among_peers(
        &self,
        name: &Key,
        pid: &AnyPid,
        terms: &Terms,
    ) -> Result<(), NamesError> {
        loop {
            let proposal = match self.propose(name, pid, terms) {
                Ok(proposal) => proposal,
                // The owner may be a proposal that is going to lose, or an actor whose `init` is going to fail.
                Err(NamesError::Refused(NameError::Taken { owner })) if owner != *pid => {
                    let started = timeout(ANSWER_WAIT_MAX, self.started_owner(name.as_str())).await;
                    match started.unwrap_or(Some(owner)) {
                        Some(owner) => return Err(NameError::Taken { owner }.into()),
                        None => continue,
                    }
                }
                // The actor's own earlier claim may be such a proposal. If the actor is in `init`, it must not wait for itself.
                Err(taken @ NamesError::Refused(NameError::Taken { .. })) => {
                    let position =
                        self.0.apply(|state, now, _| state.facts_mut().begin_round_trip(now));
                    self.until_seen_by_peers(&Proposal { position, is_takeover: false }).await;
                    if self.whereis(name.as_str()).as_ref() == Some(pid) {
                        return Err(taken);
                    }
                    continue;
                }
                Err(error) => return Err(error),
            };

            let mut abandonment =
                Abandonment { names: self, name, pid, policy: Some(&terms.policy) };
            self.until_seen_by_peers(&proposal).await;
            abandonment.policy = None;
            if self.grant(name, pid, terms.policy.clone()) || proposal.is_takeover {
                return Ok(());
            }
        }
    }

    /// Publishes a local actor's claim. If it loses before it is granted, the actor is not affected.
    pub(super) fn propose(
        &self,
        name: &Key,
        pid: &AnyPid,
        terms: &Terms,
    ) -> Result<Proposal, NamesError> {
        let pid = self.follow_claimant(pid)?;
        let proposal = self.0.apply(|state, now, outbox| {
            if !self.0.node().is_alive(&pid) {
                return Err(NamesError::NoProc);
            }

            let metadata = terms.metadata.clone();
            let is_takeover = terms.takes_over && state.whereis(name).is_some();
            if is_takeover {
                let has_own_policy = !terms.policy.is_default();
                let options = Registration { metadata, takes_over: true, has_own_policy };
                state.register_with(now, name.clone(), &pid, options, outbox)?;
            } else {
                state.register_starting(now, name.clone(), &pid, metadata, outbox)?;
            }

            self.0.effects().replace_policy(name, Policy::Proposed);
            Ok(Proposal { position: state.facts_mut().begin_round_trip(now), is_takeover })
        })?;
        self.0.hurry_server();
        Ok(proposal)
    }

    /// Waits until the peers have seen a proposal, and their own earlier claims have arrived. Silent peers are skipped.
    pub(super) async fn until_seen_by_peers(&self, proposal: &Proposal) {
        // A peer that has only just connected, or that such a peer has named, does not read this node's claims yet.
        let services = Services::of(self.0.node());
        services.until_met().await;

        // Neither does one that runs a scope which this node has only just opened.
        let effects = self.0.effects();
        if effects.scope != DEFAULT_SCOPE && !effects.is_announced.load(Relaxed) {
            services.until_announced().await;
            effects.is_announced.store(true, Relaxed);
        }

        loop {
            let mut answered = pin!(effects.answered.notified());
            answered.as_mut().enable();
            if self.0.read(|state| state.facts().is_round_trip_over(proposal.position)) {
                return;
            }

            // Only a running server gives up on a silent peer.
            if timeout(ANSWER_WAIT_MAX, answered).await.is_err() && self.0.check_open().is_err() {
                return;
            }
        }
    }

    /// Makes an actor's claim final. Returns `false` if the actor does not have the name.
    pub(super) fn grant(&self, name: &Key, pid: &AnyPid, policy: Policy) -> bool {
        self.0.apply(|state, now, outbox| {
            if state.whereis(name).is_none_or(|owner| owner.pid != *pid) {
                return false;
            }

            // The actor may have claimed the name once more, and then keeps the policy of that claim.
            let effects = self.0.effects();
            if matches!(effects.policies.lock().get(name), Some(Policy::Proposed)) {
                effects.replace_policy(name, policy);
            }

            let has_own_policy = effects.policies.lock().contains_key(name);
            state.confirm_start(now, name, pid, has_own_policy, outbox);
            true
        })
    }
}

impl Drop for Abandonment<'_> {
    fn drop(&mut self) {
        let Self { names, name, pid, policy: Some(policy) } = *self else { return };
        let is_withdrawn = names.0.apply(|state, now, outbox| {
            state.is_starting(name, pid) && state.unregister(now, name, outbox).is_ok()
        });

        // A takeover cannot be undone.
        if !is_withdrawn {
            names.grant(name, pid, policy.clone());
        }
    }
}
