//! Requests to dial loops, and the callers that wait for their outcome. There is at most one dial loop per node.

use std::sync::Arc;

use starlings_runtime::{ConnectError, NodeId};
use tokio::sync::{oneshot, watch};

use super::Hub;
use crate::proto::peers::{Input, Output, SessionKey};
use crate::receiver::Receiver;

/// The outcome of a dial.
pub(crate) type Outcome = oneshot::Receiver<Result<(), ConnectError>>;

/// The maximum number of addresses that a dial loop is asked to try at once. Beyond that, the oldest is dropped.
const TARGETS_MAX: usize = 8;

/// The addresses that a dial loop is asked to try.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct DialTargets {
    /// The most recently requested address comes first.
    addresses: Vec<String>,
    /// Whether a caller asked to try all known addresses of the node.
    use_known: bool,
}

impl DialTargets {
    /// Adds the request of a caller. Returns whether it adds an address.
    fn add(&mut self, address: Option<&str>) -> bool {
        let Some(address) = address else {
            return !std::mem::replace(&mut self.use_known, true);
        };
        let is_new = !self.has(address);
        if is_new {
            self.addresses.insert(0, address.to_owned());
            self.addresses.truncate(TARGETS_MAX);
        }
        is_new
    }

    pub(super) fn has(&self, address: &str) -> bool {
        self.addresses.iter().any(|target| target == address)
    }

    /// All addresses to try, in order. `known` are the known addresses of the node.
    pub(crate) fn to_try(&self, known: Vec<String>) -> Vec<String> {
        let known = known.into_iter().filter(|known| self.use_known && !self.has(known));
        self.addresses.iter().cloned().chain(known).collect()
    }
}

/// The purpose of a dial.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// A caller wants to connect or to send a message.
    Caller,
    /// The node is kept connected. The dial is skipped if the node has been disconnected meanwhile.
    Keep,
}

/// The next step of a dial loop.
pub(crate) enum Step {
    /// Dial the node. The receiver completes if the attempt is abandoned.
    Dial(SessionKey, oneshot::Receiver<()>),
    /// Wait, because another session is being established.
    Wait,
    /// Exit, because nothing is left to do.
    Done,
}

impl<R: Receiver> Hub<R> {
    /// Registers a caller that waits for a session with `node`. Returns `None` if there already is a session. Otherwise
    /// returns the receiver of the outcome and, if no dial loop is running, the channel with which the caller must
    /// start one. If `address` is new, a running loop tries it first.
    pub(crate) fn wait(
        &self,
        node: &NodeId,
        address: Option<&str>,
        purpose: Purpose,
    ) -> Option<(Outcome, Option<watch::Receiver<DialTargets>>)> {
        let state = &mut *self.state.lock();
        let is_announced = state.live.get(node).is_some_and(|live| live.is_announced);
        if is_announced && state.peers.is_connected(node) {
            return None;
        }
        let (sender, receiver) = oneshot::channel();
        if *self.stopping.borrow() {
            let _ = sender.send(Err(ConnectError::NoTransport));
            return Some((receiver, None));
        }
        if purpose == Purpose::Keep && !state.book.is_kept(node) {
            let _ = sender.send(Err(ConnectError::Disconnected(node.clone())));
            return Some((receiver, None));
        }
        let waiters = state.waiters.entry(node.clone()).or_default();
        waiters.retain(|waiter| !waiter.is_closed());
        waiters.push(sender);
        let mut targets = None;
        let dial = state.dials.entry(node.clone()).or_insert_with(|| {
            let (dial, loop_targets) = watch::channel(DialTargets::default());
            targets = Some(loop_targets);
            state.book.on_dial(self.clock.now(), node);
            dial
        });
        let has_pending_lanes = state.pending.keys().any(|(peer, _)| peer == node);
        let known = || state.book.addresses(node);
        dial.send_if_modified(|targets| {
            let is_new = targets.add(address);
            // A dial in progress is restarted only if there is a new address to try.
            is_new
                && (address.is_some()
                    || !has_pending_lanes && known().iter().any(|at| !targets.has(at)))
        });
        Some((receiver, targets))
    }

    /// Called by a dial loop that has found a session and wants to exit. Returns `false` if the loop must continue,
    /// because that session has ended meanwhile and a caller waits for the next one.
    pub(crate) fn dial_done(
        &self,
        node: &NodeId,
        loop_targets: &watch::Receiver<DialTargets>,
    ) -> bool {
        let mut state = self.state.lock();
        if !state.is_dialled_by(node, loop_targets) {
            return true;
        }
        let is_wanted = state.waiters.contains_key(node) && !state.peers.is_connected(node);
        if !is_wanted {
            state.dials.remove(node);
        }
        !is_wanted
    }

    /// Called by a dial loop that has failed at all the addresses in `tried`. Sends the error to all waiting callers,
    /// unless another address was added meanwhile: then it returns `false`, and the loop must continue.
    pub(crate) fn dial_failed(
        &self,
        node: &NodeId,
        loop_targets: &watch::Receiver<DialTargets>,
        error: ConnectError,
        tried: Option<&DialTargets>,
    ) -> bool {
        let mut state = self.state.lock();
        if !state.is_dialled_by(node, loop_targets) {
            return true;
        }
        let is_over = tried.is_none_or(|tried| *loop_targets.borrow() == *tried);
        if is_over {
            if matches!(error, ConnectError::Timeout(_)) {
                state.book.on_silence(node);
            }
            state.dials.remove(node);
            state.resolve(node, &Err(error));
        }
        is_over
    }

    /// The next step of a dial loop. If the step is a dial, `id` becomes the id of the new session.
    pub(crate) fn next_step(self: &Arc<Self>, node: &NodeId, id: u64) -> Step {
        let lanes = self.settings.party.lanes;
        let connect = Input::Connect { node: node.clone(), id, lanes };
        match self.change(|_| connect) {
            (Some(Output::Dial { key, .. }), Some(abandoned)) => Step::Dial(key, abandoned),
            (Some(Output::Busy), _) => Step::Wait,
            _ => Step::Done,
        }
    }

    /// The id of the last session with the node, if that session has ended.
    pub(crate) fn last_ended(&self, node: &NodeId) -> Option<u64> {
        self.state.lock().peers.last_ended(node)
    }
}

#[cfg(test)]
mod tests {
    use super::{DialTargets, TARGETS_MAX};

    #[test]
    fn last_address_asked_for_comes_first_and_what_is_known_last() {
        let known = || vec!["x".to_owned(), "n1".to_owned()];
        let mut targets = DialTargets::default();
        assert!(targets.add(Some("n0")) && targets.add(Some("n1")));
        assert!(!targets.add(Some("n0")), "the address is already a target");
        assert_eq!(targets.to_try(known()), ["n1", "n0"]);
        assert!(targets.add(None) && !targets.add(None));
        assert_eq!(targets.to_try(known()), ["n1", "n0", "x"]);
        for n in 2..=TARGETS_MAX {
            assert!(targets.add(Some(&format!("n{n}"))));
        }
        assert!(!targets.has("n0") && targets.has("n1"));
    }
}
