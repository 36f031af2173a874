//! A spawn as a task of the parent. The reply goes into the parent's mailbox when the child is born, so that
//! everything that the running child sends comes after it.

use std::sync::Arc;

use parking_lot::Mutex;

use super::{Finished, TaskDone, TaskRef};
use crate::actor::Actor;
use crate::actor::info::Info;
use crate::error::SpawnError;
use crate::life::cell::AnyCell;
use crate::life::spawn_reply::PendingChild;
use crate::pid::{AnyPid, Pid};

/// Allows one reply: that of the birth or that of the task, whichever comes first.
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
    Born(PendingChild),
    /// The parent has seen the reply, there is no child, or the parent has given up.
    Over,
}

impl Request {
    pub(super) fn of<A: Actor>(task: TaskRef) -> Self {
        let done = |task, child: &AnyPid| {
            let result = Ok(Ok::<Pid<A>, SpawnError>(Pid::typed(child.clone())));
            Info::new(TaskDone { task, result })
        };
        Self { task, done, reply: Arc::new(Mutex::new(Reply::Awaited)) }
    }

    /// Sends the parent its child. If the parent has given up, the child is killed.
    pub(crate) fn born(&self, parent: &dyn AnyCell, child: &AnyPid, newborn: PendingChild) {
        let mut reply = self.reply.lock();
        if !matches!(*reply, Reply::Awaited) {
            return;
        }
        *reply = Reply::Born(newborn);
        drop(reply);
        let done = (self.done)(self.task, child);
        parent.push_info(Info::new(Finished { task: self.task, done }));
    }

    /// Notes that there will be no child; `false` if there is one.
    pub(super) fn fail(&self) -> bool {
        let mut reply = self.reply.lock();
        let is_awaited = matches!(*reply, Reply::Awaited);
        if is_awaited {
            *reply = Reply::Over;
        }
        is_awaited
    }

    /// Ends the request: a child that is born from now on is killed. Gives the child that was born before.
    pub(super) fn close(&self) -> Option<PendingChild> {
        match std::mem::replace(&mut *self.reply.lock(), Reply::Over) {
            Reply::Born(newborn) => Some(newborn),
            Reply::Awaited | Reply::Over => None,
        }
    }
}
