//! Draining: waiting until an actor has handled the messages in its mailbox, and has sent its deferred replies.
//!
//! A [`DrainMarker`] is queued in the mailbox, behind the messages. When the actor reaches the mark, it attaches the mark to
//! its pending replies, and the last of those replies drops it. The drain therefore does not wait for work that arrives
//! later.
//!
//! A drain usually shuts the mailbox first. A keyed or named actor that may owe replies *settles* instead: its tasks may be
//! waiting for another stopping actor whose tasks wait for it, so its mailbox stays open until it owes none. From the mark
//! on, it leaves calls with deferred replies to its successor, so it comes to owe no more.

use std::convert::Infallible;
use std::sync::{Arc, OnceLock, Weak};

use tokio::sync::mpsc;

use crate::actor::info::Info;
use crate::life::cell::AnyCell;
use crate::life::core::Core;
use crate::reason::ExitReason;
use crate::remote::wire::Header;
use crate::supervisor::report_drained;

/// The reason in a second drain signal, which tells the actor to stop waiting for its pending replies.
pub(crate) const SKIP_PENDING_REPLIES: ExitReason = ExitReason::Killed;

/// A drain marker. It is dropped when the actor has finished the work that preceded it, or has exited.
#[derive(Debug)]
pub(crate) enum DrainMarker {
    /// The node is leaving, and waits until the channel closes.
    Node(#[expect(dead_code, reason = "its drop counts")] mpsc::Sender<Infallible>),
    /// The actor itself is being drained.
    Drain(Weak<dyn AnyCell>),
}

impl Drop for DrainMarker {
    fn drop(&mut self) {
        if let Self::Drain(cell) = self
            && let Some(cell) = cell.upgrade()
        {
            cell.push_info(Info::new(CheckDrained));
        }
    }
}

/// Makes a draining actor check whether it may exit.
#[derive(Debug)]
pub(crate) struct CheckDrained;

/// Shared by the pending replies of the calls that an actor started between two marks.
///
/// When the second mark arrives, this takes ownership of the next group of replies and of that mark, so that later
/// marks wait for these replies too. The next group is dropped before the mark, so that a draining actor which the mark
/// wakes finds no pending replies.
#[derive(Debug, Default)]
pub(crate) struct PendingReplies(OnceLock<(Arc<Self>, DrainMarker)>);

/// The deferred replies that an actor has not sent yet.
#[derive(Debug, Default)]
pub(crate) struct DeferredReplies {
    pending: Option<Arc<PendingReplies>>,
    /// Whether the actor is draining, and is waiting for these replies.
    pub(crate) is_awaited: bool,
}

impl DeferredReplies {
    /// Counts one more pending reply, until the result is dropped.
    pub(crate) fn add(&mut self) -> Arc<PendingReplies> {
        Arc::clone(self.pending.get_or_insert_default())
    }

    pub(crate) fn has_any(&self) -> bool {
        self.pending.as_ref().is_some_and(|pending| Arc::strong_count(pending) > 1)
    }

    /// Keeps a mark until all replies that are currently pending have been sent or dropped.
    pub(crate) fn keep(&mut self, mark: DrainMarker) {
        if let Some(pending) = self.pending.take() {
            let _ = pending.0.set((self.add(), mark));
        }
    }
}

/// Tells an actor's parent that the actor is being drained, ahead of its exit.
pub(super) fn notify_parent(core: &Core) {
    let Some(parent) = core.parent() else { return };
    if parent.is_local() {
        report_drained(parent, core.pid().clone());
    } else {
        let header = Header::Drained { from: core.pid().serial(), to: parent.serial() };
        parent.home().send_notice(core.lane(), &header);
    }
}
