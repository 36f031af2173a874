//! Time slices, which limit how long an actor handles messages before other tasks, timers and sockets are polled.
//!
//! A time slice begins when tokio polls the actor. Reading the clock takes as long as a small handler, so it is read around each
//! handler of a [slow](HANDLER_SLOW) method, and otherwise only after every [`MESSAGES_PER_CHECK`] messages.
//!
//! The clock is tokio's. Where it is paused, as in a simulation, only tokio's cooperative budget ends a slice, so runs repeat.
//!
//! A count of messages is fair only if all handlers are equally short, so an actor steps aside after 100 µs. Yielding
//! makes tokio poll timers sooner, but starves an actor beside tasks that are always ready, so an actor whose yield was
//! long requeues itself for its next slices.
//!
//! Actors that pass single messages never have a backlog, and tokio runs up to 244 of them between two looks at its timers.
//! So the thread has a slice too, which is the sum of its slow polls. Once that is over, each actor steps aside before it
//! runs, so the thread's queue empties and tokio polls timers and sockets. The first actor to return begins the next slice.
//!
//! We rejected a run queue of our own, although a prototype was about a tenth faster on one thread. Its actors shared one
//! task's slice, so they starved beside busy tasks, and a handler that blocked held up every actor that it had woken. A call
//! from a task passed through two schedulers and became slower, and simulations would have tested another scheduler than
//! programs use.

use std::cell::Cell;
use std::future::poll_fn;
use std::pin::pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::time::Instant;

/// The length of a slice. Stepping aside costs up to a tenth of this, if it wakes another thread.
const SLICE: Duration = Duration::from_micros(100);

/// A method is slow if a sampled handler has taken this long without waiting.
const HANDLER_SLOW: Duration = SLICE.checked_div(32).unwrap();

/// How many messages of fast methods an actor handles between two readings of the clock.
pub(crate) const MESSAGES_PER_CHECK: u8 = 32;

/// A yield is too long if it lasts this many times as long as the slice before it. tokio resumes a task after at most 61
/// other tasks have run. See [`step_aside`].
const YIELD_SLICES_MAX: u32 = 32;

/// For how many slices an actor avoids yielding after a long yield. More would raise its share of the thread, but would
/// delay timers for longer.
const EAGER_SLICES: u8 = 16;

/// The length of a thread's slice, which is the resolution of tokio's timers.
const THREAD_SLICE: Duration = Duration::from_millis(1);

/// A poll is slow from this length on. Reading the clock around it, or waking another thread, is then cheap in comparison.
const POLL_SLOW: Duration = SLICE.checked_div(5).unwrap();

/// A thread times one in this many polls, and this many in a row after a slow one. It is a prime, so that the samples
/// reach every actor of a ring.
const POLLS_PER_SAMPLE: u8 = 127;

/// The slow polls of a thread.
#[derive(Clone, Copy)]
struct ThreadSlice {
    spent: Duration,
    /// How many more fast polls are timed. After those, tokio has polled its timers by itself, or is about to.
    timed_polls_left: u8,
}

impl ThreadSlice {
    const UNUSED: Self = Self { spent: Duration::ZERO, timed_polls_left: 0 };
}

thread_local! {
    static THREAD: Cell<ThreadSlice> = const { Cell::new(ThreadSlice::UNUSED) };
    /// Counts down the polls, and reaches zero at the next one that is timed.
    static UNTIL_TIMED: Cell<u8> = const { Cell::new(POLLS_PER_SAMPLE) };
    /// When the clock was first read in the current poll of an actor.
    static BEGAN: Cell<Option<Instant>> = const { Cell::new(None) };
}

/// Called before each poll of an actor. Returns `Pending` if the actor must step aside first, which it never does twice in
/// a row.
#[inline]
pub(crate) fn begin_poll(has_stepped_aside: &mut bool, task: &mut Context<'_>) -> Poll<()> {
    let until_timed = UNTIL_TIMED.get().wrapping_sub(1);
    UNTIL_TIMED.set(until_timed);
    if until_timed == 0 { begin_timed_poll(has_stepped_aside, task) } else { Poll::Ready(()) }
}

#[cold]
#[inline(never)]
fn begin_timed_poll(has_stepped_aside: &mut bool, task: &mut Context<'_>) -> Poll<()> {
    UNTIL_TIMED.set(if THREAD.get().timed_polls_left > 0 { 1 } else { POLLS_PER_SAMPLE });
    ready!(poll_thread_slice(has_stepped_aside, task));
    BEGAN.set(Some(Instant::now()));
    Poll::Ready(())
}

/// Makes a task step aside if its thread's slice is over. If the task returns from that, the next slice begins.
#[inline]
pub(crate) fn poll_thread_slice(has_stepped_aside: &mut bool, task: &mut Context<'_>) -> Poll<()> {
    let next_slice = ThreadSlice { spent: Duration::ZERO, ..THREAD.get() };
    if std::mem::take(has_stepped_aside) {
        THREAD.set(next_slice);
    } else if THREAD.get().spent >= THREAD_SLICE {
        *has_stepped_aside = true;
        if !has_idle_worker() {
            return pin!(tokio::task::yield_now()).poll(task);
        }
        // As in `step_aside`, this wakes the idle thread, and one of the two then watches the timers.
        THREAD.set(next_slice);
        task.waker().wake_by_ref();
        return Poll::Pending;
    }
    Poll::Ready(())
}

/// Called after each poll of an actor.
#[inline]
pub(crate) fn end_poll() {
    if BEGAN.get().is_some() {
        end_timed_poll();
    }
}

#[cold]
#[inline(never)]
fn end_timed_poll() {
    let poll = match BEGAN.take() {
        Some(began) => began.elapsed(),
        None => Duration::ZERO,
    };

    let ThreadSlice { spent, timed_polls_left } = THREAD.get();
    if poll >= POLL_SLOW {
        THREAD.set(ThreadSlice { spent: spent + poll, timed_polls_left: POLLS_PER_SAMPLE });
        UNTIL_TIMED.set(1);
    } else if timed_polls_left > 1 {
        THREAD.set(ThreadSlice { spent, timed_polls_left: timed_polls_left - 1 });
    } else {
        THREAD.set(ThreadSlice::UNUSED);
    }
}

/// Forgets this thread's earlier polls, so that they cannot influence a simulation.
pub(crate) fn restart() {
    THREAD.set(ThreadSlice::UNUSED);
    UNTIL_TIMED.set(POLLS_PER_SAMPLE);
}

/// Starts the clock of the current slice, unless it is running.
pub(crate) fn start_clock() {
    if BEGAN.get().is_none() {
        BEGAN.set(Some(Instant::now()));
    }
}

/// For how many samples a method counts as slow after one of its handlers has filled a whole slice.
const SLOW_SAMPLES_MAX: u8 = 16;

/// Returns for how many samples a method counts as slow after such a handler. The cost of a method may vary, so a handler
/// that fills a slice is remembered for longer. Only its time in the current poll counts.
pub(crate) fn slow_for(handler: Duration) -> u8 {
    if handler < HANDLER_SLOW {
        return 0;
    }

    let Some(began) = BEGAN.get() else { return 0 };
    let busy = handler.min(began.elapsed());
    if busy >= SLICE {
        SLOW_SAMPLES_MAX
    } else if busy >= HANDLER_SLOW {
        1
    } else {
        0
    }
}

/// Whether the slice has lasted so long that waking another thread is cheap in comparison.
#[inline]
pub(crate) fn is_worth_a_thread() -> bool {
    BEGAN.get().is_some_and(|began| began.elapsed() >= POLL_SLOW)
}

/// Whether the slice is over. Starts its clock if necessary. Calls `on_overrun` if the clock was read far too late.
pub(crate) fn is_over(on_overrun: impl FnOnce(Duration)) -> bool {
    let now = Instant::now();
    let began = BEGAN.get().unwrap_or(now);
    BEGAN.set(Some(began));

    let elapsed = now - began;
    if elapsed >= 4 * SLICE {
        on_overrun(elapsed);
    }
    elapsed >= SLICE
}

/// Ends the slice of an actor that has more to do.
///
/// If a worker thread is idle, the actor wakes itself. That wakes the idle thread, which takes over the actor while this
/// thread runs the tasks that the actor has woken. Otherwise no thread is watching timers and sockets, so the actor yields:
/// tokio polls those once all ready tasks have run, instead of after 61 polls.
///
/// Tasks that keep waking each other never yield, and would take nearly all the time. So after a yield that has lasted far
/// longer than its slice, the actor earns some `eager_slices`, at whose end it wakes itself.
pub(crate) async fn step_aside(eager_slices: &mut u8) {
    // Taking the clock keeps this poll out of the thread's slice, or the actor would step aside twice.
    if *eager_slices == 0 && !has_idle_worker() {
        let slice = match BEGAN.take() {
            Some(began) => began.elapsed(),
            None => SLICE,
        };
        let expected_by = Instant::now() + slice * YIELD_SLICES_MAX;
        tokio::task::yield_now().await;
        *eager_slices = if Instant::now() > expected_by { EAGER_SLICES } else { 0 };
        return;
    }

    BEGAN.set(None);
    *eager_slices = eager_slices.saturating_sub(1);

    let mut is_woken = false;
    poll_fn(|task| {
        if is_woken {
            return Poll::Ready(());
        }
        is_woken = true;
        task.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}

fn has_idle_worker() -> bool {
    let Ok(runtime) = Handle::try_current() else { return false };
    let metrics = runtime.metrics();

    // The count is odd while the worker is parked.
    (0..metrics.num_workers()).any(|worker| metrics.worker_park_unpark_count(worker) % 2 == 1)
}
