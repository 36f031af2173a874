//! Waiting until an actor has finished what it has: the messages in its mailbox, and the calls that it answers later.
//!
//! A mark goes through the mailbox, behind the messages. The actor then leaves it with the replies that it owes, and
//! the last of them drops it. So work that comes later is not waited for.

use std::convert::Infallible;
use std::sync::{Arc, OnceLock, Weak};

use tokio::sync::mpsc;

use crate::actor::info::Info;
use crate::life::cell::AnyCell;
use crate::life::core::Core;
use crate::reason::ExitReason;
use crate::remote::wire::Header;
use crate::supervisor::tell_drained;

/// The reason of a second drain signal, which says that replies are not waited for any more. For earlier builds only
/// the first signal counts.
pub(crate) const HURRY: ExitReason = ExitReason::Killed;

/// Is dropped when an actor has finished what it had when it got this, or has ended.
#[derive(Debug)]
pub(crate) enum Mark {
    /// The node leaves. It waits until the channel closes.
    Node(#[expect(dead_code, reason = "its drop counts")] mpsc::Sender<Infallible>),
    /// The actor is drained.
    Drain(Weak<dyn AnyCell>),
}

impl Drop for Mark {
    fn drop(&mut self) {
        if let Self::Drain(cell) = self
            && let Some(cell) = cell.upgrade()
        {
            cell.push_info(Info::new(MayEnd));
        }
    }
}

/// Has a drained actor look whether it may end.
#[derive(Debug)]
pub(crate) struct MayEnd;

/// Shared by the open replies of the calls that an actor began between two marks.
///
/// From the second mark on, it holds the debt that follows, and that mark: a later mark waits for these replies
/// too. They are dropped in this order, so that a drained actor finds that it owes nothing.
#[derive(Debug, Default)]
pub(crate) struct Debt(OnceLock<(Arc<Self>, Mark)>);

/// The replies that an actor owes.
#[derive(Debug, Default)]
pub(crate) struct Owed {
    debt: Option<Arc<Debt>>,
    /// Whether the actor is drained, and waits for them.
    pub(crate) is_awaited: bool,
}

impl Owed {
    /// One more reply is owed until this is dropped.
    pub(crate) fn add(&mut self) -> Arc<Debt> {
        Arc::clone(self.debt.get_or_insert_default())
    }

    pub(crate) fn has_any(&self) -> bool {
        self.debt.as_ref().is_some_and(|debt| Arc::strong_count(debt) > 1)
    }

    /// Keeps a mark until the replies that are owed at this moment are sent or dropped.
    pub(crate) fn keep(&mut self, mark: Mark) {
        if let Some(debt) = self.debt.take() {
            let _ = debt.0.set((self.add(), mark));
        }
    }
}

/// Tells the parent of a drained actor, ahead of its exit.
pub(super) fn tell_parent(core: &Core) {
    let Some(parent) = core.parent() else { return };
    if parent.is_local() {
        tell_drained(parent, core.pid().clone());
    } else {
        let header = Header::Drained { from: core.pid().serial(), to: parent.serial() };
        parent.home().give_notice(core.lane(), &header);
    }
}
