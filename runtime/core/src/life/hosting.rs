//! Runs an actor as a task in tokio's pool, or on a thread of its own. Either can be killed at its next await point.

use std::future::{Future, poll_fn};
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;

use tokio::runtime::Handle;
use tokio::sync::Notify;
use tokio::task::{AbortHandle, JoinHandle};

use crate::platform::Platform;
use crate::remote::carrier::BoxFuture;

/// Kills a hosted future at its next await point, by dropping it.
#[derive(Debug)]
pub(crate) enum KillSwitch {
    Task(AbortHandle),
    Thread(Arc<Notify>),
}

impl KillSwitch {
    pub(crate) fn kill(&self) {
        match self {
            Self::Task(task) => task.abort(),
            Self::Thread(killed) => killed.notify_one(),
        }
    }
}

/// Runs a boxed future as a task. Boxing lets tokio's task code be compiled once for each output type, instead of once
/// for each future: see D77 in `docs/contributing/decisions.md`.
#[inline(never)]
pub fn spawn_boxed<T: Send + 'static>(
    runtime: &Handle,
    task: BoxFuture<'static, T>,
) -> JoinHandle<T> {
    runtime.spawn(task)
}

/// Runs `actor_task` as a task.
pub(crate) fn host(
    platform: &Platform,
    name: &'static str,
    actor_task: BoxFuture<'static, ()>,
) -> KillSwitch {
    KillSwitch::Task(platform.spawn_actor(name, actor_task).abort_handle())
}

/// Runs `actor_task` on a thread of its own, where it may block.
///
/// # Errors
/// Fails if the operating system cannot create a thread. `actor_task` is then dropped.
pub(crate) fn host_on_thread(
    runtime: &Handle,
    name: &str,
    actor_task: BoxFuture<'static, ()>,
) -> io::Result<KillSwitch> {
    let killed = Arc::new(Notify::new());
    let runtime = runtime.clone();
    let kill = Arc::clone(&killed);
    let run = move || {
        // This guard is dropped last, because the state of a killed actor is dropped here, and may spawn tasks.
        let _entered = runtime.enter();
        let mut kill = pin!(kill.notified());
        let mut actor_task = actor_task;
        runtime.block_on(poll_fn(|cx| match kill.as_mut().poll(cx) {
            Poll::Ready(()) => Poll::Ready(()),
            Poll::Pending => actor_task.as_mut().poll(cx),
        }));
    };
    std::thread::Builder::new().name(name.to_owned()).spawn(run)?;
    Ok(KillSwitch::Thread(killed))
}
