//! Limits how long an actor handles messages before other tasks, timers and sockets get their turn.
//!
//! A turn begins when tokio polls the actor. Reading the clock takes as long as a small handler, so it is read around each
//! handler of a [slow](HANDLER_SLOW) method, and otherwise only after every [`MESSAGES_PER_CHECK`] messages.
//!
//! The clock is tokio's. Where it is paused, as in a simulation, only tokio's cooperative budget ends a turn, so runs repeat.
//!
//! A count of messages is fair only if all handlers are equally short, so an actor steps aside after 100 µs. Yielding
//! makes tokio poll timers sooner, but starves an actor beside tasks that are always ready, so an actor whose yield was
//! long requeues itself for its next turns.

use std::cell::Cell;
use std::future::poll_fn;
use std::task::Poll;
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::time::Instant;

/// The length of a turn. Stepping aside costs up to a tenth of this, if it wakes another thread.
const TURN: Duration = Duration::from_micros(100);

/// A method is slow if a sampled handler has taken this long without waiting.
const HANDLER_SLOW: Duration = TURN.checked_div(32).unwrap();

/// How many messages of fast methods an actor handles between two readings of the clock.
pub(super) const MESSAGES_PER_CHECK: u8 = 32;

/// A yield is too long if it lasts this many times as long as the turn before it. tokio resumes a task after at most 61
/// other tasks have run. See [`step_aside`].
const YIELD_TURNS_MAX: u32 = 32;

/// For how many turns an actor avoids yielding after a long yield. More would raise its share of the thread, but would
/// delay timers for longer.
const EAGER_TURNS: u8 = 16;

thread_local! {
    /// When the clock was first read in the current poll of an actor.
    static BEGAN: Cell<Option<Instant>> = const { Cell::new(None) };
}

/// Called before each poll of an actor.
#[inline]
pub(crate) fn reset() {
    BEGAN.set(None);
}

/// Starts the clock of the current turn, unless it is running.
pub(super) fn start_clock() {
    if BEGAN.get().is_none() {
        BEGAN.set(Some(Instant::now()));
    }
}

/// Returns for how many samples a method counts as slow after such a handler. The cost of a method may vary, so a handler
/// that fills a turn is remembered for longer. One that was polled more than once has ended its turn by itself.
pub(super) fn slow_for(handler: Duration) -> u8 {
    match BEGAN.get() {
        Some(_) if handler >= TURN => 16,
        Some(_) if handler >= HANDLER_SLOW => 1,
        _ => 0,
    }
}

/// Whether the turn has lasted so long that waking another thread is cheap in comparison.
#[inline]
pub(super) fn is_worth_a_thread() -> bool {
    BEGAN.get().is_some_and(|began| began.elapsed() >= TURN / 5)
}

/// Whether the turn is over. Starts its clock if necessary. Calls `on_overrun` if the clock was read far too late.
pub(super) fn is_over(on_overrun: impl FnOnce(Duration)) -> bool {
    let now = Instant::now();
    let began = BEGAN.get().unwrap_or(now);
    BEGAN.set(Some(began));
    if now - began >= 4 * TURN {
        on_overrun(now - began);
    }
    now - began >= TURN
}

/// Ends the turn of an actor that has more to do.
///
/// If a worker thread is idle, the actor wakes itself. That wakes the idle thread, which takes over the actor while this
/// thread runs the tasks that the actor has woken. Otherwise no thread is watching timers and sockets, so the actor yields:
/// tokio polls those once all ready tasks have had a turn, instead of after 61 turns.
///
/// Tasks that keep waking each other never yield, and would take nearly all the time. So after a yield that has lasted far
/// longer than its turn, the actor earns some `eager_turns`, at whose end it wakes itself.
pub(super) async fn step_aside(eager_turns: &mut u8) {
    if *eager_turns == 0 && !has_idle_worker() {
        let turn = BEGAN.get().map_or(TURN, |began| began.elapsed());
        let expected_by = Instant::now() + turn * YIELD_TURNS_MAX;
        tokio::task::yield_now().await;
        *eager_turns = if Instant::now() > expected_by { EAGER_TURNS } else { 0 };
        return;
    }
    *eager_turns = eager_turns.saturating_sub(1);
    let mut is_woken = false;
    poll_fn(|task| {
        if std::mem::replace(&mut is_woken, true) {
            return Poll::Ready(());
        }
        task.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}

fn has_idle_worker() -> bool {
    let Ok(metrics) = Handle::try_current().map(|runtime| runtime.metrics()) else { return false };
    // The count is odd while the worker is parked.
    (0..metrics.num_workers()).any(|worker| metrics.worker_park_unpark_count(worker) % 2 == 1)
}
