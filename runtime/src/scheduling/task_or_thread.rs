//! Runs an actor as a task in tokio's pool, or on a thread of its own. Either can be killed at its next await point.

use std::cell::OnceCell;
use std::io;
use std::sync::Arc;
use std::task::{Context, Wake, Waker};

use parking_lot::{Condvar, Mutex};
use tokio::runtime::Handle;
use tokio::task::{AbortHandle, JoinHandle};

use crate::platform::Platform;
use crate::scheduling::BoxFuture;

thread_local! {
    /// Set on an actor's own thread.
    static PARKER: OnceCell<Arc<Parker>> = const { OnceCell::new() };
}

/// Kills a hosted future at its next await point, by dropping it.
#[derive(Debug)]
pub(crate) enum KillSwitch {
    Task(AbortHandle),
    Thread(Arc<Parker>),
}

/// Suspends an actor's own thread between polls. `thread::park` would not do, because a handler that blocks could
/// consume the actor's wake-up.
#[derive(Debug, Default)]
pub(crate) struct Parker {
    state: Mutex<ThreadState>,
    changed: Condvar,
}

/// A later variant takes precedence over an earlier one.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum ThreadState {
    Waiting,
    #[default]
    Woken,
    Killed,
}

impl Parker {
    /// Waits until the actor is woken or killed, and returns which.
    fn park(&self) -> ThreadState {
        let mut state = self.state.lock();
        self.changed.wait_while(&mut state, |state| *state == ThreadState::Waiting);
        std::mem::replace(&mut state, ThreadState::Waiting)
    }

    fn unpark(&self, cause: ThreadState) {
        let mut state = self.state.lock();
        *state = cause.max(*state);
        drop(state);
        self.changed.notify_one();
    }
}

impl Wake for Parker {
    fn wake(self: Arc<Self>) {
        self.unpark(ThreadState::Woken);
    }
}

impl KillSwitch {
    pub(crate) fn kill(&self) {
        match self {
            Self::Task(task) => task.abort(),
            Self::Thread(parker) => parker.unpark(ThreadState::Killed),
        }
    }
}

/// Runs a boxed future as a task. Boxing lets tokio's task code be compiled once for each output type, instead of once
/// for each future: see D77 in `docs/contributing/decisions.md`.
#[inline(never)]
pub(crate) fn spawn_boxed<T: Send + 'static>(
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
/// The thread can use the runtime's timers and sockets, but does not run inside its `block_on`, where tokio's blocking
/// functions panic. It has no cooperative budget either, since a blocking client that used it up would spin forever.
///
/// # Errors
/// Fails if the operating system cannot create a thread. `actor_task` is then dropped.
pub(crate) fn host_on_thread(
    runtime: &Handle,
    name: &str,
    actor_task: BoxFuture<'static, ()>,
) -> io::Result<KillSwitch> {
    let parker = Arc::<Parker>::default();
    let switch = KillSwitch::Thread(Arc::clone(&parker));
    let runtime = runtime.clone();
    let run = move || {
        // This guard is dropped last, because the state of a killed actor is dropped here, and may spawn tasks.
        let _entered = runtime.enter();
        let mut actor_task = actor_task;
        let waker = Waker::from(Arc::clone(&parker));
        let _ = PARKER.try_with(|own| own.set(Arc::clone(&parker)));
        while parker.park() == ThreadState::Woken {
            if actor_task.as_mut().poll(&mut Context::from_waker(&waker)).is_ready() {
                break;
            }
        }
    };

    std::thread::Builder::new().name(name.to_owned()).spawn(run)?;
    Ok(switch)
}

/// Whether this is the thread of an actor that has been killed. Such a thread has no cooperative budget, so operations that a
/// handler may await in a loop without ever having to wait yield if this holds.
#[inline]
pub(crate) fn is_thread_killed() -> bool {
    let is_killed = |own: &OnceCell<Arc<Parker>>| {
        own.get().is_some_and(|parker| *parker.state.lock() == ThreadState::Killed)
    };
    // The thread may be exiting.
    PARKER.try_with(is_killed) == Ok(true)
}
