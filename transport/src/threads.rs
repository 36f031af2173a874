//! The threads that a transport runs on. Its own threads run handshakes, heartbeats and everything else that
//! keeps a session alive. The service thread runs the service lanes, and the actors that these lead to. The program's
//! threads run the other lanes for messages. So each message reaches its actor without changing threads.
//!
//! A node whose actors block every thread of the program still looks alive to its peers, and answers their questions.
//! A service that is slow delays no heartbeat.

use std::future::Future;
use std::io;

use starlings_runtime::{BoxFuture, Platform};
use tokio::runtime::{Builder, Runtime};
use tokio::task::JoinHandle;

use crate::clock::Clock;

/// The runtimes of the transport of one node. Dropping it ends the tasks on its own threads.
#[derive(Debug)]
pub(crate) struct Threads {
    program: Platform,
    own: Platform,
    services: Platform,
    /// The runtimes of `own` and `services`, unless those are the program's.
    runtimes: Vec<Runtime>,
}

impl Threads {
    /// Starts this many threads, and the service thread. With 0, or in a simulator, the transport and the
    /// services share the threads of the program. Under [a paused clock](Platform::has_paused_clock), the services do.
    pub(crate) fn start(count: usize, program: Platform) -> io::Result<Self> {
        let (own, services) = (program.clone(), program.clone());
        let mut threads = Self { program, own, services, runtimes: Vec::new() };
        if count > 0 && threads.program.simulator().is_none() {
            threads.own = threads.add("starlings-net", count)?;
            if !threads.program.has_paused_clock() {
                threads.services = threads.add("starlings-serve", 1)?;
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

    /// The clock of the threads that run handshakes and heartbeats.
    pub(crate) fn clock(&self) -> Clock {
        let clock = if self.runtimes.is_empty() { Clock::start() } else { Clock::start_real() };
        clock.aligned(self.own.wall_clock())
    }

    pub(crate) fn services(&self) -> &Platform {
        &self.services
    }

    pub(crate) fn own(&self) -> &Platform {
        &self.own
    }

    pub(crate) fn program(&self) -> &Platform {
        &self.program
    }

    pub(crate) fn aside(&self) -> Aside {
        Aside { own: self.own.clone(), program: self.program.clone() }
    }

    /// Runs a future on the transport's own threads, from the first poll until the result is dropped.
    pub(crate) fn run<T: Send + 'static>(
        &self,
        future: impl Future<Output = T> + Send + 'static,
    ) -> BoxFuture<'static, Option<T>> {
        let own = self.own.clone();
        Box::pin(async move { begin(&own, future).await })
    }

    /// Like [`Threads::run`], but starts the future at once, before the first poll.
    pub(crate) fn run_now<T: Send + 'static>(
        &self,
        future: impl Future<Output = T> + Send + 'static,
    ) -> BoxFuture<'static, Option<T>> {
        begin(&self.own, future)
    }
}

/// Runs the blocking work of a transport. It does not use the program's threads for blocking work: all of
/// them may be waiting for the outcome.
#[derive(Debug, Clone)]
pub(crate) struct Aside {
    own: Platform,
    program: Platform,
}

impl Aside {
    /// Runs `work` in the context of the program's runtime.
    pub(crate) fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> JoinHandle<T> {
        let program = self.program.clone();
        self.own.spawn_blocking(move || {
            let _there = program.runtime().enter();
            work()
        })
    }
}

fn begin<T: Send + 'static>(
    own: &Platform,
    future: impl Future<Output = T> + Send + 'static,
) -> BoxFuture<'static, Option<T>> {
    let mut task = Task(own.spawn(Box::pin(future)));
    // The task fails only if it panics, which tokio has reported.
    Box::pin(async move { (&mut task.0).await.ok() })
}

impl Drop for Threads {
    fn drop(&mut self) {
        // The last owner may be a task, and a task must not wait for threads to end.
        self.runtimes.drain(..).for_each(Runtime::shutdown_background);
    }
}

/// Aborts its task when it is dropped.
struct Task<T>(JoinHandle<T>);

impl<T> Drop for Task<T> {
    fn drop(&mut self) {
        self.0.abort();
    }
}
