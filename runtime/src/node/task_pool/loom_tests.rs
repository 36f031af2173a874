//! Model checks the pool with loom, with a thread in place of each tokio task: no actor is lost or run twice, and no task
//! outlives a closed pool. A lost wake-up shows as a deadlock.

use std::future::poll_fn;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use loom::future::block_on;
use loom::thread;

use super::*;
use crate::sync::bounded_model;

/// The pool, and the threads of its tasks.
struct Model {
    pool: Arc<Pool>,
    threads: Arc<std::sync::Mutex<Vec<thread::JoinHandle<()>>>>,
    runs: Arc<AtomicUsize>,
}

impl Model {
    fn new() -> Arc<Self> {
        let threads = Arc::<std::sync::Mutex<Vec<_>>>::default();
        let started = Arc::clone(&threads);
        let pool = Pool::new(move |task| {
            let thread = thread::spawn(|| block_on(task));
            started.lock().unwrap().push(thread);
        });
        Arc::new(Self { pool, threads, runs: Arc::default() })
    }

    /// Spawns an actor that exits in its first poll, and passes its waker to `on_run`.
    fn spawn(&self, on_run: impl FnOnce(Waker) + Send + 'static) {
        let runs = Arc::clone(&self.runs);
        let actor = async move {
            runs.fetch_add(1, Relaxed);
            on_run(poll_fn(|task| Poll::Ready(task.waker().clone())).await);
        };
        self.pool.push(Box::pin(actor), "", None);
    }

    /// Waits for all tasks to end, and returns how many actors have run.
    fn join(&self) -> usize {
        let next = || self.threads.lock().unwrap().pop();
        std::iter::from_fn(next).for_each(|thread| thread.join().unwrap());

        let state = self.pool.state.lock();
        assert_eq!((state.queue.len(), state.idle.len()), (0, 0));
        self.runs.load(Relaxed)
    }
}

#[test]
fn actors_that_are_spawned_while_a_task_goes_idle_or_the_pool_closes_run_once() {
    bounded_model().check(|| {
        let model = Model::new();
        let other = Arc::clone(&model);
        let spawner = thread::spawn(move || {
            other.spawn(drop);
            other.spawn(drop);
        });

        model.pool.close();
        spawner.join().unwrap();
        assert_eq!(model.join(), 2);
    });
}

#[test]
fn the_waker_of_an_actor_that_has_exited_loses_no_later_actor() {
    bounded_model().check(|| {
        let model = Model::new();
        let (sender, wakers) = loom::sync::mpsc::channel();
        let first = sender.clone();
        model.spawn(move |waker| first.send(waker).unwrap());
        let stale = wakers.recv().unwrap();
        let waking = thread::spawn(move || stale.wake());

        // The pool closes only after the second actor has run, because that would wake a forgotten task.
        model.spawn(move |waker| sender.send(waker).unwrap());
        wakers.recv().unwrap();
        waking.join().unwrap();
        model.pool.close();
        assert_eq!(model.join(), 2);
    });
}

#[test]
fn a_runtime_that_drops_its_tasks_drops_every_queued_actor() {
    bounded_model().check(|| {
        let pool = Pool::new(drop);
        let alive = Arc::new(());
        let spawn = |pool: &Arc<Pool>, alive: Arc<()>| {
            pool.push(Box::pin(async move { drop(alive) }), "", None);
        };

        let (other, held) = (Arc::clone(&pool), Arc::clone(&alive));
        let spawner = thread::spawn(move || spawn(&other, held));
        spawn(&pool, Arc::clone(&alive));
        spawner.join().unwrap();
        assert_eq!(Arc::strong_count(&alive), 1);
    });
}
