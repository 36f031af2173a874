//! A spawn that runs as a task of the parent. The reply is put into the parent's mailbox when the child starts, so that
//! it precedes everything that the running child sends.

use std::sync::Arc;

use parking_lot::Mutex;

use super::{Finished, TaskDone, TaskRef};
use crate::actor::Actor;
use crate::actor::cell::AnyCell;
use crate::actor::events::Info;
use crate::error::SpawnError;
use crate::pid::{AnyPid, Pid};
use crate::spawn::outcome::PendingChild;

/// Ensures that only one reply is sent: either when the child starts or when the task finishes, whichever comes first.
#[derive(Debug, Clone)]
pub(crate) struct Request {
    task: TaskRef,
    done: fn(TaskRef, &AnyPid) -> Info,
    reply: Arc<Mutex<Reply>>,
}

#[derive(Debug)]
enum Reply {
    Awaited,
    /// The reply waits in the parent's mailbox. If the parent never takes it, the child is killed.
    Started(PendingChild),
    /// The parent has seen the reply, there is no child, or the parent has given up.
    Closed,
}

impl Request {
    pub(super) fn of<A: Actor>(task: TaskRef) -> Self {
        let done = |task, child: &AnyPid| {
            let result = Ok(Ok::<Pid<A>, SpawnError>(Pid::typed(child.clone())));
            Info::new(TaskDone { task, result })
        };
        Self { task, done, reply: Arc::new(Mutex::new(Reply::Awaited)) }
    }

    /// Sends the child's pid to the parent. If the parent has given up, the child is killed.
    pub(crate) fn on_started(
        &self,
        parent: &dyn AnyCell,
        child: &AnyPid,
        pending_child: PendingChild,
    ) {
        let mut reply = self.reply.lock();
        if !matches!(*reply, Reply::Awaited) {
            return;
        }
        *reply = Reply::Started(pending_child);
        drop(reply);
        let done = (self.done)(self.task, child);
        parent.push_info(Info::new(Finished { task: self.task, done }));
    }

    /// Records that the spawn has failed. Returns `false` if the child has already started, or if the request is
    /// closed.
    pub(super) fn fail(&self) -> bool {
        let mut reply = self.reply.lock();
        let is_awaited = matches!(*reply, Reply::Awaited);
        if is_awaited {
            *reply = Reply::Closed;
        }
        is_awaited
    }

    /// Closes the request, so that a child which starts later is killed. Returns the child if it has already started.
    pub(super) fn close(&self) -> Option<PendingChild> {
        match std::mem::replace(&mut *self.reply.lock(), Reply::Closed) {
            Reply::Started(pending_child) => Some(pending_child),
            Reply::Awaited | Reply::Closed => None,
        }
    }
}
