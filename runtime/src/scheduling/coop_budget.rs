//! Lets a waiting task give up the rest of its cooperative budget in tokio.
//!
//! A caller and the actor that it calls wake each other alternately, and so do the sender and the writer of long
//! messages. tokio runs the most recently woken task immediately, but only three times in a row. The next task goes
//! into the thread's queue, and tokio wakes another thread for it. That system call takes 6 to 9 us, longer than ten
//! calls, and the woken thread finds nothing to do. If the waking task has used up its budget, however, tokio queues the
//! woken task without waking another thread. This makes sequential calls twice as fast.
//!
//! The cost is that the woken task waits for the other tasks in its thread's queue, at worst for one long poll. An
//! actor keeps its budget after its first messages, because its spawner often continues immediately, while another
//! thread handles the actor's exit.
//!
//! tokio has no API for this, so the module relies on the documented behaviour of `RestoreOnPending`. If tokio behaved
//! differently, calls would be slower but still correct. Handling a call in the caller's own task would need no wake-up
//! at all, but a blocking handler would then keep the caller's timeout from firing.

use std::cell::Cell;
use std::future::Future;
use std::mem::ManuallyDrop;
use std::pin::Pin;
use std::task::{Context, Poll};

use pin_project_lite::pin_project;
use tokio::task::coop::{RestoreOnPending, has_budget_remaining, poll_proceed};

thread_local! {
    /// Dropping this value leaves the running task one unit of its budget. Spending all units one by one takes longer
    /// than a call, so it is done only once on each thread. It owns no memory, so it needs no destructor.
    static LAST_UNIT: ManuallyDrop<Cell<Option<RestoreOnPending>>> =
        const { ManuallyDrop::new(Cell::new(None)) };
}

/// An upper bound on a task's budget units. tokio gives a task 128 units, and stores the number in a byte.
const UNITS_MAX: u32 = 256;

pin_project! {
    /// Waits for a future as the last thing that a task does in its poll. A task that it has woken then runs on this
    /// thread, and no other thread is woken for it.
    ///
    /// # Cancel safety
    /// This is cancel safe if the wrapped future is.
    #[derive(Debug)]
    pub struct Last<F, G> {
        #[pin]
        future: F,
        gives_up: G,
    }
}

impl<F, G: FnMut() -> bool> Last<F, G> {
    /// `gives_up` is called whenever the future is not ready, and returns whether to give up the rest of the budget.
    pub fn new(future: F, gives_up: G) -> Self {
        Self { future, gives_up }
    }
}

impl<F: Future, G: FnMut() -> bool> Future for Last<F, G> {
    type Output = F::Output;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<F::Output> {
        let this = self.project();
        let polled = this.future.poll(cx);
        if polled.is_pending() && (this.gives_up)() {
            give_up(cx);
        }
        polled
    }
}

/// Spends what is left of the task's cooperative budget.
pub(crate) fn give_up(cx: &mut Context<'_>) {
    if !has_budget_remaining() {
        return;
    }

    LAST_UNIT.with(|last_unit| match last_unit.take() {
        Some(unit) => {
            // The drop sets the budget to one unit, which `poll_proceed` then spends.
            drop(unit);
            if let Poll::Ready(unit) = poll_proceed(cx) {
                last_unit.set(Some(unit));
            }
        }
        None => last_unit.set(spend_each_unit(cx)),
    });
}

/// Spends the budget unit by unit, and returns the last unit.
#[cold]
fn spend_each_unit(cx: &mut Context<'_>) -> Option<RestoreOnPending> {
    for _ in 0..UNITS_MAX {
        let Poll::Ready(unit) = poll_proceed(cx) else { return None };
        if !has_budget_remaining() {
            return Some(unit);
        }
        unit.made_progress();
    }
    None
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use super::*;

    /// Spends the budget of the running task, unit by unit.
    fn units(cx: &mut Context<'_>) -> u32 {
        let mut units = 0;
        while has_budget_remaining() {
            if let Poll::Ready(unit) = poll_proceed(cx) {
                unit.made_progress();
            }
            units += 1;
        }
        units
    }

    #[tokio::test(start_paused = true)]
    async fn task_that_gives_its_budget_up_has_a_whole_one_when_it_is_polled_again() {
        let mut polls = 0;
        let task = poll_fn(move |cx| {
            polls += 1;
            if polls % 2 == 0 {
                assert!(units(cx) > 1, "poll {polls}");
            } else {
                let mut waits = Last::new(std::future::pending::<()>(), || true);
                assert!(Pin::new(&mut waits).poll(cx).is_pending());
                assert!(!has_budget_remaining(), "poll {polls}");
            }
            cx.waker().wake_by_ref();
            if polls < 10 { Poll::Pending } else { Poll::Ready(()) }
        });
        tokio::spawn(task).await.unwrap();
    }

    #[tokio::test(start_paused = true)]
    async fn budget_is_kept_by_who_does_not_wait_or_not_give_it_up() {
        let task = poll_fn(|cx| {
            assert!(Pin::new(&mut Last::new(std::future::ready(()), || true)).poll(cx).is_ready());
            let mut waits = Last::new(std::future::pending::<()>(), || false);
            assert!(Pin::new(&mut waits).poll(cx).is_pending());
            assert!(units(cx) > 1);
            Poll::Ready(())
        });
        tokio::spawn(task).await.unwrap();
    }
}
