//! The streams that one actor reads.
//!
//! A stream has no task of its own. Its waker puts a marker into the mailbox, and at that marker the actor polls one item
//! and queues the marker again. The mailbox therefore holds at most one marker for each stream, and never an item.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, Wake, Waker};

use futures_core::Stream;
use parking_lot::Mutex;

use super::{TaskDone, TaskRef, Tasks};
use crate::actor::info::Info;
use crate::life::cell::AnyCell;
use crate::node::Node;
use crate::panics::catch_panic;

/// The streams of one actor.
#[derive(Default)]
pub(super) struct Streams(Mutex<BTreeMap<TaskRef, Attached>>);

type PollItem = dyn FnMut(&mut Context<'_>) -> Poll<Option<Info>> + Send;

struct Attached {
    poll_item: Box<PollItem>,
    waker: Arc<MailboxWaker>,
}

struct MailboxWaker {
    task: TaskRef,
    cell: Weak<dyn AnyCell>,
    /// Whether the stream's marker is in the mailbox.
    is_queued: AtomicBool,
}

/// The mailbox entry for a stream that may have an item.
#[derive(Debug)]
struct StreamMarker(TaskRef);

impl Wake for MailboxWaker {
    fn wake(self: Arc<Self>) {
        if !self.is_queued.swap(true, Ordering::AcqRel)
            && let Some(cell) = self.cell.upgrade()
        {
            cell.push_info(Info::new(StreamMarker(self.task)));
        }
    }
}

impl Streams {
    /// Drops a stream. Returns `false` if it has already ended.
    pub(super) fn cancel(&self, task: TaskRef) -> bool {
        let stream = self.0.lock().remove(&task);
        stream.is_some()
    }

    /// Polls a stream once, and returns its item or the event for its end.
    fn poll(&mut self, node: &Node, task: TaskRef) -> Option<Info> {
        let streams = self.0.get_mut();
        let stream = streams.get_mut(&task)?;
        // Cleared before the poll, so that a wake-up during the poll queues a new marker.
        stream.waker.is_queued.swap(false, Ordering::AcqRel);
        let waker = Waker::from(Arc::clone(&stream.waker));
        let result = match catch_panic(|| (stream.poll_item)(&mut Context::from_waker(&waker))) {
            Ok(Poll::Pending) => return None,
            Ok(Poll::Ready(Some(item))) => {
                waker.wake();
                return Some(item);
            }
            Ok(Poll::Ready(None)) => Ok(()),
            Err(panic) => Err(panic),
        };
        if let Err(reason) = &result
            && let Some(cell) = stream.waker.cell.upgrade()
        {
            node.platform().note_exit(cell.core().type_name(), reason);
        }
        streams.remove(&task);
        Some(Info::new(TaskDone { task, result }))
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
        let poll_item = Box::new(move |context: &mut Context<'_>| {
            stream.as_mut().poll_next(context).map(|item| item.map(Info::new))
        });
        let cell = Arc::downgrade(cell);
        let waker = Arc::new(MailboxWaker { task, cell, is_queued: AtomicBool::new(false) });
        self.set().streams.0.lock().insert(task, Attached { poll_item, waker: Arc::clone(&waker) });
        waker.wake();
        task
    }

    /// Turns a stream's marker into the stream's next event, if it has one. Any other event is returned as the error.
    pub(crate) fn unwrap_item(&mut self, node: &Node, info: Info) -> Result<Option<Info>, Info> {
        let StreamMarker(task) = info.downcast()?;
        Ok(self.0.get_mut().and_then(|set| set.streams.poll(node, task)))
    }
}
