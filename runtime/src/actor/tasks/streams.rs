//! The streams that one actor reads.
//!
//! A stream has no task of its own. Its waker puts a marker into the mailbox, and at that marker the actor polls one item
//! and queues the marker again. A busy actor would then take only one item for each pass through its mailbox, so it queues a
//! batch of markers: one for each message that it has handled since the previous batch. The mailbox never holds an item.
//!
//! Polling cannot tell a backlog from an interval whose reader is slow, since both are always ready. A stop waits for both,
//! because a delay within its deadline is better than a loss.
//!
//! `cx.stream` is a Cargo feature, because local actors do not otherwise need `futures-core`.

use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use futures_core::Stream;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::{StreamMarker, TaskDone, TaskRef, Tasks};
use crate::actor::cell::AnyCell;
use crate::actor::events::Info;
use crate::drain::work_tracking::Incoming;
use crate::mailbox::AnyMailbox;
use crate::node::Node;
use crate::ordered::OrdMap;
use crate::panics::catch_panic;

/// The most items that an actor takes from a stream in one batch.
const BATCH_LEN_MAX: u64 = 64;

/// After this time, the actor skips the rest of a batch except its last item, so that slow items do not hold up messages.
const BATCH_TIME_MAX: Duration = Duration::from_millis(10);

/// This many items in a row are a backlog. A single one may be periodic.
const BACKLOG_LEN_MIN: u64 = 2;

/// The streams of one actor.
#[derive(Default)]
pub(super) struct Streams(Mutex<OrdMap<TaskRef, Attached>>);

type PollItem = dyn FnMut(&mut Context<'_>) -> Poll<Option<Info>> + Send;

struct Attached {
    poll_item: Box<PollItem>,
    markers: Arc<MailboxWaker>,
    /// `markers` as a waker.
    waker: Waker,
    /// The number of messages that the actor had handled when it queued the latest batch.
    handled: u64,
    /// When the actor reached the first marker of the batch that it is working on.
    batch_began: Option<Instant>,
    /// How many items the stream has yielded since it last had none.
    ready_count: u64,
}

struct MailboxWaker {
    task: TaskRef,
    cell: Weak<dyn AnyCell>,
    /// Whether the last marker of a batch is in the mailbox.
    is_queued: AtomicBool,
}

impl Attached {
    fn may_have_work(&self) -> bool {
        self.markers.is_queued.load(Ordering::Acquire)
    }

    /// Tells a stop what the item that the stream has just yielded means for it.
    fn note_item(&mut self) {
        self.ready_count += 1;
        if self.ready_count == BACKLOG_LEN_MIN {
            self.markers.report_backlog();
        }
    }
}

impl MailboxWaker {
    fn report_backlog(&self) {
        if let Some(record) = self.cell.upgrade().and_then(AnyCell::into_record) {
            record.mailbox().report(Incoming::Work);
        }
    }

    fn push_marker(&self, is_last: bool) {
        if let Some(cell) = self.cell.upgrade() {
            let marker = StreamMarker { task: self.task, is_last };
            cell.push_info(Info::new(marker));
        }
    }
}

impl Wake for MailboxWaker {
    fn wake(self: Arc<Self>) {
        if !self.is_queued.swap(true, Ordering::AcqRel) {
            self.push_marker(true);
        }
    }
}

impl Streams {
    /// Drops a stream. Returns `false` if it has already ended.
    pub(super) fn cancel(&self, task: TaskRef) -> bool {
        let stream = self.0.lock().remove(&task);
        stream.is_some()
    }

    pub(super) fn has_any(&self) -> bool {
        !self.0.lock().is_empty()
    }

    pub(super) fn has_ready(&self) -> bool {
        self.0.lock().values().any(Attached::may_have_work)
    }

    pub(super) fn count_backlogs(&self) -> usize {
        let streams = self.0.lock();
        streams
            .values()
            .filter(|stream| stream.may_have_work() && stream.ready_count >= BACKLOG_LEN_MIN)
            .count()
    }

    /// Polls a stream once, and returns its item or the event for its end.
    fn poll(&mut self, node: &Node, marker: Info, mailbox: &AnyMailbox) -> Option<Info> {
        let StreamMarker { task, is_last } = *marker.get()?;
        let streams = self.0.get_mut();
        let stream = streams.get_mut(&task)?;
        if is_last {
            // Cleared before the poll, so that a wake-up during the poll queues a new marker.
            stream.markers.is_queued.swap(false, Ordering::AcqRel);
            stream.batch_began = None;
        } else if stream.batch_began.get_or_insert_with(Instant::now).elapsed() >= BATCH_TIME_MAX {
            return None;
        }

        let polled = catch_panic(|| (stream.poll_item)(&mut Context::from_waker(&stream.waker)));
        let result = match polled {
            Ok(Poll::Pending) => {
                if tokio::task::coop::has_budget_remaining() {
                    stream.ready_count = 0;
                } else {
                    // tokio delays this wake-up, and meanwhile a drain would take the stream for idle.
                    stream.waker.wake_by_ref();
                }
                return None;
            }
            Ok(Poll::Ready(Some(item))) => {
                stream.note_item();
                if is_last {
                    let handled = mailbox.handled();
                    let messages = handled - std::mem::replace(&mut stream.handled, handled);
                    for _ in 1..messages.min(BATCH_LEN_MAX) {
                        stream.markers.push_marker(false);
                    }
                    if !stream.markers.is_queued.swap(true, Ordering::AcqRel) {
                        mailbox.push_info(marker);
                    }
                }
                return Some(item);
            }
            Ok(Poll::Ready(None)) => Ok(()),
            Err(panic) => Err(panic),
        };

        if let Err(reason) = &result
            && let Some(cell) = stream.markers.cell.upgrade()
        {
            node.platform().note_exit(cell.core().type_name(), reason);
        }
        streams.remove(&task);
        Some(Info::end_of_stream(TaskDone { task, result }))
    }
}

impl Tasks {
    pub(crate) fn start_stream(
        &self,
        node: &Node,
        cell: &Arc<dyn AnyCell>,
        stream: impl Stream<Item: Send + fmt::Debug + 'static> + Send + 'static,
    ) -> TaskRef {
        let task = TaskRef(node.next_ref());
        let mut stream = Box::pin(stream);
        let mut is_first = true;
        let poll_item = Box::new(move |context: &mut Context<'_>| {
            let wrap = |item| Info::item(item, std::mem::take(&mut is_first));
            stream.as_mut().poll_next(context).map(|item| item.map(wrap))
        });

        let cell = Arc::downgrade(cell);
        let markers = Arc::new(MailboxWaker { task, cell, is_queued: AtomicBool::new(false) });
        let waker = Waker::from(Arc::clone(&markers));
        let stream = Attached {
            poll_item,
            markers,
            waker: waker.clone(),
            handled: 0,
            batch_began: None,
            ready_count: 0,
        };
        self.set().streams.0.lock().insert(task, stream);
        waker.wake();
        task
    }

    /// Turns a stream's marker into the stream's next event, if it has one. Any other event is returned as the error.
    pub(crate) fn unwrap_item(
        &mut self,
        node: &Node,
        info: Info,
        mailbox: &AnyMailbox,
    ) -> Result<Option<Info>, Info> {
        if !info.is::<StreamMarker>() {
            return Err(info);
        }
        Ok(self.0.get_mut().and_then(|set| set.streams.poll(node, info, mailbox)))
    }
}
