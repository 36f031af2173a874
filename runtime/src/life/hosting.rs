//! Runs an actor as a task of tokio's pool, or on a thread of its own. Either can be ended at its next await
//! point.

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

/// Ends a hosted future at its next await point, by dropping it.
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

/// Runs a future as a task. tokio's code for a task is compiled once for each type of output, and not for each future: see
/// D77 in `docs/contributing/decisions.md`.
#[inline(never)]
pub fn spawn_boxed<T: Send + 'static>(
    runtime: &Handle,
    task: BoxFuture<'static, T>,
) -> JoinHandle<T> {
    runtime.spawn(task)
}

/// Runs `resident` as a task.
pub(crate) fn host(
    platform: &Platform,
    name: &'static str,
    resident: BoxFuture<'static, ()>,
) -> KillSwitch {
    KillSwitch::Task(platform.spawn_actor(name, resident).abort_handle())
}

/// Runs `resident` on a thread of its own, where it may block.
///
/// # Errors
/// The system has no thread to give: `resident` is then dropped.
pub(crate) fn host_on_thread(
    runtime: &Handle,
    name: &str,
    resident: BoxFuture<'static, ()>,
) -> io::Result<KillSwitch> {
    let killed = Arc::new(Notify::new());
    let (runtime, kill) = (runtime.clone(), Arc::clone(&killed));
    let life = move || {
        // Left last: the state of a killed actor is dropped here, and may start tasks.
        let _entered = runtime.enter();
        let (mut kill, mut resident) = (pin!(kill.notified()), resident);
        runtime.block_on(poll_fn(|cx| match kill.as_mut().poll(cx) {
            Poll::Ready(()) => Poll::Ready(()),
            Poll::Pending => resident.as_mut().poll(cx),
        }));
    };
    std::thread::Builder::new().name(name.to_owned()).spawn(life)?;
    Ok(KillSwitch::Thread(killed))
}
