//! Draining: waiting until an actor has handled the messages in its mailbox, and has sent its deferred replies.
//!
//! A [`DrainMarker`] is queued in the mailbox, behind the messages. When the actor reaches the mark, it attaches the mark to
//! its pending replies, and the last of those replies drops it. The drain therefore does not wait for work that arrives
//! later.
//!
//! A drain usually shuts the mailbox first. A keyed or named actor that may owe replies *settles* instead: its tasks may be
//! waiting for another stopping actor whose tasks wait for it, so its mailbox stays open until it owes none. From the mark
//! on, it leaves calls with deferred replies to its successor, so it comes to owe no more.
//!
//! It also settles for the continuations of `Cx::then`. Any message may start one of those, so the first that does so after
//! the mark ends that wait, and the continuations finish behind a shut mailbox.

mod awaited_shutdown;
pub(crate) mod following;
pub(crate) mod groups;
mod owed_reply;
pub(crate) mod quiescence;
pub(crate) mod unit;
pub(crate) mod work_tracking;

use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use tokio::time::Instant;

use crate::actor::cell::AnyCell;
use crate::actor::events::Info;
use crate::actor::exit_notices::report_drained;
use crate::actor::lifecycle::Core;
use crate::call::stream::flow::{Flow, OwedStream};
use crate::proto::retry::RECHECK_INTERVAL;
use crate::remote::wire::Header;
use following::WorkToken;
use owed_reply::OwedReply;
use work_tracking::{Hold, Marker, Watch};

/// A drain marker. It is dropped when the actor has finished the work that preceded it, or has exited.
#[derive(Debug, Clone)]
pub(crate) enum DrainMarker {
    /// A [watch](work_tracking) asks whether the actor has work.
    Round(Arc<Marker>),
    /// The actor itself is being drained.
    Drain(Weak<dyn AnyCell>),
    /// A drain [follows](following) the casts that another node has sent.
    Followed { _token: Arc<WorkToken> },
    /// The actor checks again whether the callers of its pending replies still wait.
    ReviewReplies,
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

/// The deferred replies that an actor has not sent yet, and its open streams.
#[derive(Debug, Default)]
pub(crate) struct DeferredReplies {
    pub(crate) calls: Owed,
    pub(crate) streams: Owed,
    /// The closures of `Cx::then` that have not run yet.
    pub(crate) continuations: Owed,
    /// Whether a handler has started a continuation while the actor settled.
    pub(crate) has_late_continuation: bool,
    /// Whether the actor is draining, and has had only continuations left.
    pub(crate) awaits_continuations: bool,
    /// Holds back the timers and streams of such an actor, so that they cannot start one continuation after another.
    pub(crate) hold: Hold,
    /// Until when a draining actor reads the ready items of its streams. It is set when the drain first finds any.
    pub(crate) reads_items_until: Option<Instant>,
    open_streams: Vec<Weak<OwedStream>>,
    open_calls: Vec<Weak<OwedReply>>,
    /// Whether a [`DrainMarker::ReviewReplies`] is on its way.
    pub(crate) is_review_due: bool,
    /// Whether the actor is draining, and is waiting for these replies.
    pub(crate) is_awaited: bool,
    /// The watch of the latest stop whose marker the actor has reached.
    pub(crate) watch: Weak<Watch>,
}

/// The latest group of [`PendingReplies`].
#[derive(Debug, Default)]
pub(crate) struct Owed {
    pending: Option<Arc<PendingReplies>>,
}

impl DeferredReplies {
    /// Counts one more open stream, until the result is dropped.
    pub(crate) fn add_stream(&mut self, flow: &Arc<Flow>) -> Arc<OwedStream> {
        let stream = Arc::new(OwedStream::new(flow, self.streams.add()));
        push_weak(&mut self.open_streams, &stream);
        stream
    }

    /// See [`OwedStream::is_work`]. Every stream is asked, so that their silences run at the same time.
    pub(crate) fn has_working_streams(&self, has_background_work: bool) -> bool {
        let streams = self.open_streams.iter().filter_map(Weak::upgrade);
        streams.filter(|stream| stream.is_work(has_background_work)).count() > 0
    }
}

impl Owed {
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

/// Appends to a list whose dropped entries are removed only when it is full. Leaving room for as many again amortizes that.
fn push_weak<T>(list: &mut Vec<Weak<T>>, entry: &Arc<T>) {
    if list.len() == list.capacity() {
        list.retain(|entry| entry.strong_count() > 0);
        list.reserve(list.len());
    }
    list.push(Arc::downgrade(entry));
}

/// The part of a stop's time in which the actor may finish its work. A tenth stays for its `terminate`.
pub(crate) fn time_before_terminate(stop_time: Duration) -> Duration {
    stop_time - stop_time / 10
}

/// Makes a draining actor check repeatedly whether it may exit, because nothing reports that a stream has become idle.
pub(crate) async fn recheck_until_exit(cell: Arc<dyn AnyCell>) {
    let mut exited = cell.core().when_exited();
    while tokio::time::timeout(RECHECK_INTERVAL, &mut exited).await.is_err() {
        cell.push_info(Info::new(CheckDrained));
    }
}

/// Tells an actor's parent that the actor is being drained, ahead of its exit.
pub(crate) fn notify_parent(core: &Core) {
    let Some(parent) = core.parent() else { return };
    if parent.is_local() {
        report_drained(parent, core.pid().clone());
    } else {
        let header = Header::Drained { from: core.pid().serial(), to: parent.serial() };
        parent.home().send_notice(core.lane(), &header);
    }
}
