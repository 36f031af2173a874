//! The threads that a transport runs on. Its own threads run handshakes, heartbeats and everything else that keeps a
//! session alive. The service thread runs the service lanes, and the actors that those lanes deliver to. The program's
//! threads run the other lanes for messages. So each message reaches its actor without changing threads.
//!
//! A node whose actors block every thread of the program still looks alive to its peers, and still answers their
//! service requests. A slow service does not delay heartbeats. Neither does relaying for other nodes, which has its own thread.
//!
//! Sharing the thread of the heartbeats would let a slow service make its node look dead. The services' messages cannot use
//! the control lane, which is exempt from the closing of idle sessions and from the wait after a suspension.

use std::future::Future;
use std::io;

use starlings_runtime::BoxFuture;
use starlings_runtime::internal::services::Platform;
use tokio::runtime::{Builder, Runtime};
use tokio::task::JoinHandle;

use crate::clock::Clock;

/// The runtimes of the transport of one node. Dropping it ends the tasks on its own threads.
#[derive(Debug)]
pub(crate) struct Threads {
    program: Platform,
    own: Platform,
    services: Platform,
    relays: Platform,
    /// The runtimes of `own`, `services` and `relays`, unless those are the program's.
    runtimes: Vec<Runtime>,
}

impl Threads {
    /// Starts `count` network threads and the service thread. If `count` is 0, or in a simulator, the transport and the
    /// services share the program's threads instead. Under [a paused clock](Platform::has_paused_clock), only the
    /// services do. Only a node that `is_relaying` gets a thread for that.
    pub(crate) fn start(count: usize, is_relaying: bool, program: Platform) -> io::Result<Self> {
        let own = program.clone();
        let services = program.clone();
        let relays = program.clone();
        let mut threads = Self { program, own, services, relays, runtimes: Vec::new() };
        if count > 0 && threads.program.simulator().is_none() {
            threads.own = threads.add("starlings-net", count)?;
            if !threads.program.has_paused_clock() {
                threads.services = threads.add("starlings-serve", 1)?;
            }
            if is_relaying {
                threads.relays = threads.add("starlings-relay", 1)?;
            }
        }
        Ok(threads)
    }

    fn add(&mut self, name: &str, count: usize) -> io::Result<Platform> {
        let mut builder = Builder::new_multi_thread();
        let runtime = builder.worker_threads(count).thread_name(name).enable_all().build()?;
        let platform = self.program.on(runtime.handle().clone());
        self.runtimes.push(runtime);
        Ok(platform)
    }

    pub(crate) const fn has_own(&self) -> bool {
        !self.runtimes.is_empty()
    }

    /// The clock of the threads that run handshakes and heartbeats.
    pub(crate) fn clock(&self) -> Clock {
        let clock = if self.runtimes.is_empty() { Clock::start() } else { Clock::start_real() };
        clock.aligned(self.own.wall_clock())
    }

    pub(crate) fn services(&self) -> &Platform {
        &self.services
    }

    pub(crate) fn relays(&self) -> &Platform {
        &self.relays
    }

    pub(crate) fn own(&self) -> &Platform {
        &self.own
    }

    pub(crate) fn program(&self) -> &Platform {
        &self.program
    }

    pub(crate) fn blocking_pool(&self) -> BlockingPool {
        BlockingPool { own: self.own.clone(), program: self.program.clone() }
    }

    /// Runs a future on the transport's own threads, from the first poll until the result is dropped.
    pub(crate) fn run<T: Send + 'static>(
        &self,
        future: impl Future<Output = T> + Send + 'static,
    ) -> BoxFuture<'static, Option<T>> {
        let own = self.own.clone();
        Box::pin(async move { spawn_abortable(&own, future).await })
    }

    /// Like [`Threads::run`], but starts the future at once, before the first poll.
    pub(crate) fn run_now<T: Send + 'static>(
        &self,
        future: impl Future<Output = T> + Send + 'static,
    ) -> BoxFuture<'static, Option<T>> {
        spawn_abortable(&self.own, future)
    }
}

/// Runs the blocking work of a transport. It does not use the program's blocking pool, because all threads of that pool
/// may be waiting for the outcome.
#[derive(Debug, Clone)]
pub(crate) struct BlockingPool {
    own: Platform,
    program: Platform,
}

impl BlockingPool {
    /// Runs `work` in the context of the program's runtime.
    pub(crate) fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> JoinHandle<T> {
        let program = self.program.clone();
        self.own.spawn_blocking(move || {
            let _guard = program.runtime().enter();
            work()
        })
    }
}

fn spawn_abortable<T: Send + 'static>(
    own: &Platform,
    future: impl Future<Output = T> + Send + 'static,
) -> BoxFuture<'static, Option<T>> {
    let mut task = AbortOnDrop(own.spawn(Box::pin(future)));
    // The task fails only if it panics, which tokio has reported.
    Box::pin(async move { (&mut task.0).await.ok() })
}

impl Drop for Threads {
    fn drop(&mut self) {
        // The last owner may be a task, and a task must not wait for threads to end.
        for runtime in self.runtimes.drain(..) {
            runtime.shutdown_background();
        }
    }
}

/// Aborts its task when it is dropped.
struct AbortOnDrop<T>(JoinHandle<T>);

impl<T> Drop for AbortOnDrop<T> {
    fn drop(&mut self) {
        self.0.abort();
    }
}
