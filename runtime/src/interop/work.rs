//! Finds out when a ractor actor is *quiet*: it runs no handler, and its queue is empty.
//!
//! ractor does not tell the length of a queue, so the actor gets a [`Probe`] as a supervision event. After that event, ractor
//! takes the next message in the same poll of its task. If that poll ends and no handler has begun, there was none.
//!
//! A pause without a handler would prove nothing, because the actor may be waiting for a thread. The probe relies on tokio
//! calling the waker of `yield_now` after that poll.

use std::fmt;
use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::sync::{Arc, OnceLock};
use std::task::{Context, Wake, Waker};

use parking_lot::Mutex;
use ractor::{ActorCell, ActorStatus, SupervisionEvent};
use tokio::sync::{OwnedMutexGuard, oneshot};
use tokio::task::yield_now;
use tokio::time::sleep;

use super::courier;
use super::flush::PAUSE;

/// Counts the hooks and handlers of a ractor actor.
#[derive(Debug, Default)]
pub(super) struct Work {
    /// Set by `pre_start`. An adopted actor has none, because it would not understand a probe.
    actor: OnceLock<ActorCell>,
    begun: AtomicU64,
    finished: AtomicU64,
    /// Held by the one probe that is under way. Events overtake messages, so a second probe would hide them from the first.
    probing: Arc<tokio::sync::Mutex<()>>,
}

/// Asks whether an actor is quiet. It travels as the error of an `ActorFailed`.
#[derive(Debug)]
struct Probe {
    is_quiet: oneshot::Sender<bool>,
    _turn: OwnedMutexGuard<()>,
}

/// A waker that answers a probe.
struct Verdict {
    work: Arc<Work>,
    begun_before: u64,
    probe: Mutex<Option<Probe>>,
}

impl Work {
    pub(super) fn set_actor(&self, actor: ActorCell) {
        self.actor.get_or_init(|| actor);
    }

    pub(super) fn actor(&self) -> Option<&ActorCell> {
        self.actor.get()
    }

    pub(super) fn begin(&self) {
        self.begun.fetch_add(1, SeqCst);
    }

    pub(super) fn finish(&self) {
        self.finished.fetch_add(1, SeqCst);
    }

    pub(super) fn begun(&self) -> u64 {
        self.begun.load(SeqCst)
    }

    pub(super) fn finished(&self) -> u64 {
        self.finished.load(SeqCst)
    }

    /// Answers a probe, and returns any other event. After a probe, `handle_supervisor_evt` must return at once.
    pub(super) async fn filter_event(
        self: &Arc<Self>,
        event: SupervisionEvent,
    ) -> Option<SupervisionEvent> {
        let SupervisionEvent::ActorFailed(actor, error) = event else { return Some(event) };
        let probe = match error.downcast::<Probe>() {
            Ok(probe) => Mutex::new(Some(*probe)),
            Err(error) => return Some(SupervisionEvent::ActorFailed(actor, error)),
        };

        // This renews tokio's budget. Without one, the task would yield although it has messages.
        yield_now().await;

        // tokio calls the waker of `yield_now` after the current poll of the task has ended.
        let verdict = Verdict { work: Arc::clone(self), begun_before: self.begun(), probe };
        let waker = Waker::from(Arc::new(verdict));
        let _ = pin!(yield_now()).poll(&mut Context::from_waker(&waker));
        None
    }

    /// If the actor is exiting, waits until it has exited.
    pub(super) async fn finish_exit(&self) {
        if let Some(actor) = self.actor()
            && is_exiting(actor)
        {
            // Without a timeout, `wait` cannot fail.
            let _ = actor.wait(None).await;
        }
    }

    /// Sends a probe. An actor that is exiting drops it without an answer.
    async fn probe(&self) -> oneshot::Receiver<bool> {
        let (is_quiet, answer) = oneshot::channel();
        if let Some(actor) = self.actor()
            && !is_exiting(actor)
        {
            let probe = Probe { is_quiet, _turn: Arc::clone(&self.probing).lock_owned().await };
            let event = SupervisionEvent::ActorFailed(actor.clone(), Box::new(probe));
            courier::deliver(actor, event).await;
        }
        answer
    }
}

/// Waits until each of the actors has been quiet once, or is exiting. Many actors with timers would never be quiet at the
/// same time.
pub(super) async fn until_quiet(mut busy: Vec<Arc<Work>>) {
    while !busy.is_empty() {
        let mut answers = Vec::with_capacity(busy.len());
        for work in &busy {
            answers.push(work.probe().await);
        }

        for (work, is_quiet) in std::mem::take(&mut busy).into_iter().zip(answers) {
            if is_quiet.await == Ok(false) {
                busy.push(work);
            }
        }
    }
}

/// Waits until each of the actors has stayed quiet for a [`PAUSE`], in which a ractor child may give it more work.
pub(super) async fn until_idle(mut busy: Vec<Arc<Work>>) {
    until_quiet(busy.clone()).await;
    while !busy.is_empty() {
        let begun: Vec<_> = busy.iter().map(|work| work.begun()).collect();
        sleep(PAUSE).await;
        until_quiet(busy.clone()).await;

        let mut begun = begun.into_iter();
        busy.retain(|work| begun.next() != Some(work.begun()));
    }
}

pub(super) fn is_exiting(actor: &ActorCell) -> bool {
    actor.get_status() >= ActorStatus::Draining
}

impl Wake for Verdict {
    fn wake(self: Arc<Self>) {
        let probe = self.probe.lock().take();
        if let Some(probe) = probe {
            let _ = probe.is_quiet.send(self.work.begun() == self.begun_before);
        }
    }
}

impl fmt::Display for Probe {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a probe of the actor's queue")
    }
}

impl std::error::Error for Probe {}
