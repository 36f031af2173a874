//! The part of an actor's record that does not depend on its type: its links and monitors, which are together called
//! *bonds*, and its exit state.

mod lingering;
mod outgoing_signals;
mod start;

use std::fmt;
use std::sync::Arc;

use outgoing_signals::Outgoing;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use crate::actor::group_notice::Closing;
use crate::actor::tasks::TasksStopped;
use crate::drain::unit::Drained;
use crate::hosting::handoff::{Busy, BusyCount, Handoff};
use crate::lazy::Outlined;
use crate::lazy::{LazyBox, SmallReason, Unset};
use crate::panics::send_answer;
use crate::pid::AnyPid;
use crate::proto::links::{Bonds, ExitNotifications};
use crate::proto::supervision::Restart;
use crate::reason::ExitReason;
use crate::remote::carrier::LaneKey;
use crate::scheduling::task_or_thread::KillSwitch;
use crate::spawn::Options;
use crate::supervisor::restart_state::LentSlot;

/// Waiters that have given up are removed only once the list of exit waiters has at least this many entries.
const END_WAITERS_SWEEP: usize = 64;

pub(crate) struct Core {
    pid: AnyPid,
    type_name: fn() -> &'static str,
    supervised: bool,
    will_be_restarted: bool,
    /// Whether the actor is below the owner of a [unit](crate::drain::unit), or below a supervisor on another node, which may be in one.
    pub(crate) may_be_owned: bool,
    /// See `Cx::serve_until_stopped`.
    pub(crate) is_exempt_from_drain: std::sync::atomic::AtomicBool,
    pub(super) closing: Closing,
    start: start::Start,
    /// The actor that spawned this one with a link. This actor exits with its parent, even if it traps exits.
    parent: Option<AnyPid>,
    lifecycle: Mutex<Lifecycle>,
}

/// Everything that changes when the actor exits, under one lock. A bond is therefore either created before the exit, in
/// which case its other side is notified, or refused after the exit.
struct Lifecycle {
    /// `None` for most actors, because the table would account for about 5% of an actor's memory and time.
    bonds: Outlined<Box<Bonds>>,
    /// Signals about links that wait to be sent; `None` if there are none.
    outgoing: Outlined<Box<Outgoing>>,
    exit_state: ExitState,
    /// Set while the actor runs, unless it was killed.
    kill: Option<KillSwitch>,
    /// Whether the actor has released everything that it held, so that its exit waiters can be notified.
    is_torn_down: bool,
    /// See [`ExitCleanup::is_listed`].
    is_listed: bool,
    start_wait: StartWait,
    drained: Option<Drained>,
    extras: LazyBox<Extras>,
}

/// The parts of the lifecycle that a plain actor does not have.
#[derive(Default)]
struct Extras {
    exit_waiters: Vec<ExitWaiter>,
    /// The length of `exit_waiters` after the last sweep.
    swept_len: usize,
    /// The actor's cancelled tasks that have not stopped yet.
    stopping_tasks: Option<TasksStopped>,
    /// Set for an actor with a key or a cluster name.
    handoff: Option<Arc<Handoff>>,
    slot: Option<LentSlot>,
    /// The tasks, one-shot timers and deferred replies of a member of a unit.
    work: BusyCount,
}

impl Unset for Extras {
    const UNSET: &'static Self = &Self {
        exit_waiters: Vec::new(),
        swept_len: 0,
        stopping_tasks: None,
        handoff: None,
        slot: None,
        work: BusyCount::ZERO,
    };
}

/// Whether `init` is waiting in one of the node's queues. If so, its timeout starts again when it expires.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum StartWait {
    None,
    Queued,
    /// `init` has left the queue since its timeout began.
    Over,
}

/// Whether an actor is running, is about to exit, or has exited.
enum ExitState {
    Running,
    /// The actor will exit with this reason, but has not done so yet.
    Decided(SmallReason),
    /// The actor has stopped, and is waiting for its [children](super::child_exits).
    Lingering {
        reason: SmallReason,
        has_released_callers: bool,
    },
    Exited(SmallReason),
}

/// A callback that waits for an actor to stop or exit.
struct ExitWaiter {
    at: NotifyAt,
    notify: Box<dyn FnOnce(&ExitReason) + Send>,
    gave_up: Box<dyn Fn() -> bool + Send>,
}

/// When a waiter is called.
#[derive(Clone, Copy, PartialEq, Eq)]
enum NotifyAt {
    /// When the actor has started, or like `TornDown` if its start fails.
    Started,
    /// When the actor is asked to stop. The callback runs instead of the stop.
    StopRequested,
    /// When the actor has exited, before anyone else is notified.
    Exited,
    /// When the actor has released everything that it held.
    TornDown,
    /// Like `TornDown`, or earlier if the actor is waiting for a child that may be the waiter.
    Unanswerable,
}

impl Core {
    pub(crate) fn new(pid: AnyPid, type_name: fn() -> &'static str, options: &Options) -> Self {
        let mut lifecycle = Lifecycle {
            bonds: Outlined::NONE,
            outgoing: Outlined::NONE,
            exit_state: ExitState::Running,
            kill: None,
            is_torn_down: false,
            is_listed: false,
            start_wait: StartWait::None,
            drained: None,
            extras: LazyBox::default(),
        };
        if let Some(slot) = &options.slot {
            lifecycle.extras.slot = Some(slot.clone());
        }
        Self {
            pid,
            type_name,
            supervised: options.supervised
                || options.is_stopped_by_owner
                || options.handoff.is_some(),
            will_be_restarted: options.handoff.is_some()
                || (options.supervised && options.restart != Restart::Temporary),
            may_be_owned: options.is_stopped_by_owner
                || (options.shutdown.is_some() && may_be_owned(options)),
            is_exempt_from_drain: false.into(),
            closing: Closing::default(),
            start: start::Start::default(),
            parent: options.parent.as_ref().filter(|_| options.link).cloned(),
            lifecycle: Mutex::new(lifecycle),
        }
    }

    pub(crate) fn pid(&self) -> &AnyPid {
        &self.pid
    }

    pub(crate) fn type_name(&self) -> &'static str {
        (self.type_name)()
    }

    /// The actor's lane. Signals that others send on the actor's behalf use it too, so that they do not overtake the
    /// actor's own messages.
    pub(crate) fn lane(&self) -> LaneKey {
        LaneKey::of_actor(self.pid.serial())
    }

    /// The actor that spawned this one with a link.
    pub(crate) fn parent(&self) -> Option<&AnyPid> {
        self.parent.as_ref()
    }

    /// Whether a supervisor, or the host of the actor's key, is responsible for stopping the actor.
    pub(crate) fn is_supervised(&self) -> bool {
        self.supervised
    }

    /// Whether another instance follows if this one exits abnormally.
    pub(crate) fn will_be_restarted(&self) -> bool {
        self.will_be_restarted
    }

    /// The slot in which the actor leaves state for its next instance, if its supervisor provides one.
    pub(crate) fn slot(&self) -> Option<LentSlot> {
        self.lifecycle.lock().extras.slot.clone()
    }

    pub(crate) fn set_handoff(&self, handoff: Arc<Handoff>) {
        self.lifecycle.lock().extras.handoff = Some(handoff);
    }

    pub(crate) fn handoff(&self) -> Option<Arc<Handoff>> {
        self.lifecycle.lock().extras.handoff.clone()
    }

    /// Keeps a keyed actor, or the keyed owner of this actor, from being passivated until the result is dropped.
    pub(crate) fn busy(&self) -> Option<Busy> {
        self.handoff().map(|handoff| handoff.busy()).or_else(|| self.busy_as_member())
    }

    #[inline]
    pub(crate) fn busy_as_member(&self) -> Option<Busy> {
        self.may_be_owned.then(|| self.lifecycle.lock().extras.work.add())
    }

    /// Whether a member of a unit has tasks or one-shot timers, or owes replies.
    pub(crate) fn is_busy(&self) -> bool {
        self.handoff().is_some_and(|handoff| handoff.is_busy())
            || !self.lifecycle.lock().extras.work.is_zero()
    }

    /// How the drain of the actor's unit has ended, if there has been one.
    pub(crate) fn drained(&self) -> Option<Drained> {
        self.lifecycle.lock().drained
    }

    pub(crate) fn note_drained(&self, outcome: Drained) {
        self.lifecycle.lock().drained = Some(outcome);
    }

    pub(crate) fn set_kill_switch(&self, switch: KillSwitch) {
        let mut lifecycle = self.lifecycle.lock();
        match lifecycle.exit_state {
            ExitState::Running => lifecycle.kill = Some(switch),
            // A kill that arrived before the switch was set could only record its reason, so it is carried out here.
            ExitState::Decided(_) => {
                drop(lifecycle);
                switch.kill();
            }
            ExitState::Lingering { .. } | ExitState::Exited(_) => {}
        }
    }

    /// Kills the actor at its next await point. `reason` becomes the exit reason, unless one is already decided.
    pub(crate) fn kill(&self, reason: ExitReason) {
        self.note_closing();
        let mut lifecycle = self.lifecycle.lock();
        if matches!(lifecycle.exit_state, ExitState::Running) {
            lifecycle.exit_state = ExitState::Decided(reason.into());
            let switch = lifecycle.kill.take();
            // Release the lock first: if the runtime has shut down, the kill drops the actor on this thread.
            drop(lifecycle);
            if let Some(switch) = switch {
                switch.kill();
            }
        }
    }

    /// Runs `act` on the bonds. If the actor has exited, returns its exit reason instead.
    pub(crate) fn with_bonds<T>(&self, act: impl FnOnce(&mut Bonds) -> T) -> Result<T, ExitReason> {
        let mut lifecycle = self.lifecycle.lock();
        match lifecycle.ended() {
            Some(reason) => Err(reason.clone()),
            None => Ok(act(lifecycle.bonds.get_or_insert_default())),
        }
    }

    /// Reads the bonds without allocating a table for an actor that has none. Returns `None` if the actor has exited.
    pub(crate) fn read_bonds<T>(&self, read: impl FnOnce(&Bonds) -> T) -> Option<T> {
        let lifecycle = self.lifecycle.lock();
        let none = Bonds::default();
        lifecycle.ended().is_none().then(|| read(lifecycle.bonds.as_deref().unwrap_or(&none)))
    }

    /// Runs `enter`, which inserts the actor into one of its node's tables, unless the actor has exited. It runs under
    /// the lock, so a later exit always removes the entry again.
    pub(crate) fn list<T>(&self, enter: impl FnOnce() -> T) -> Option<T> {
        let mut lifecycle = self.lifecycle.lock();
        lifecycle.is_listed = true;
        lifecycle.ended().is_none().then(enter)
    }

    pub(crate) fn ended(&self) -> Option<ExitReason> {
        self.lifecycle.lock().ended().cloned()
    }

    pub(crate) fn set_start_wait(&self, wait: StartWait) {
        self.lifecycle.lock().start_wait = wait;
    }

    /// Called when the timeout of `init` has expired. Returns whether the timeout restarts, which it does if `init` has
    /// spent part of it in a queue.
    pub(crate) fn take_start_wait(&self) -> bool {
        let wait = &mut self.lifecycle.lock().start_wait;
        let has_waited = *wait != StartWait::None;
        if *wait == StartWait::Over {
            *wait = StartWait::None;
        }
        has_waited
    }

    /// Calls `notify` when the actor has exited and is torn down, or immediately if that has already happened.
    /// `gave_up` returns whether the waiter has given up, so that waiters do not accumulate on a long-lived actor.
    pub(crate) fn on_end(
        &self,
        notify: Box<dyn FnOnce(&ExitReason) + Send>,
        gave_up: Box<dyn Fn() -> bool + Send>,
    ) {
        self.wait(ExitWaiter { at: NotifyAt::TornDown, notify, gave_up });
    }

    /// Like [`Core::on_end`], for a call whose `Reply` was dropped. The caller may be a child that the actor waits for.
    pub(crate) fn on_unanswerable(
        &self,
        notify: Box<dyn FnOnce(&ExitReason) + Send>,
        gave_up: Box<dyn Fn() -> bool + Send>,
    ) {
        self.wait(ExitWaiter { at: NotifyAt::Unanswerable, notify, gave_up });
    }

    fn wait(&self, waiter: ExitWaiter) {
        let mut lifecycle = self.lifecycle.lock();
        let reason = match &lifecycle.exit_state {
            ExitState::Exited(reason) if lifecycle.is_torn_down => reason.to_reason(),
            ExitState::Lingering { reason, has_released_callers: true }
                if waiter.at == NotifyAt::Unanswerable =>
            {
                reason.to_reason()
            }
            ExitState::Running
            | ExitState::Decided(_)
            | ExitState::Lingering { .. }
            | ExitState::Exited(_) => return lifecycle.add_waiter(waiter),
        };
        drop(lifecycle);
        (waiter.notify)(&reason);
    }

    /// Calls `act` when the actor has exited, before the exit is reported to others, or immediately if it has already
    /// exited. `gave_up` is as in [`Core::on_end`].
    pub(crate) fn at_end(
        &self,
        act: Box<dyn FnOnce() + Send>,
        gave_up: Box<dyn Fn() -> bool + Send>,
    ) {
        let mut lifecycle = self.lifecycle.lock();
        if lifecycle.ended().is_some() {
            drop(lifecycle);
            return act();
        }
        let notify = Box::new(|_: &ExitReason| act());
        lifecycle.add_waiter(ExitWaiter { at: NotifyAt::Exited, notify, gave_up });
    }

    /// Intercepts the actor's first stop request: `act` is called instead of stopping the actor.
    pub(crate) fn at_stop(&self, act: Box<dyn FnOnce(&ExitReason) + Send>) {
        let mut lifecycle = self.lifecycle.lock();
        if lifecycle.ended().is_none() {
            let gave_up = Box::new(|| false);
            lifecycle.extras.exit_waiters.push(ExitWaiter {
                at: NotifyAt::StopRequested,
                notify: act,
                gave_up,
            });
        }
    }

    /// Passes a stop request to the callbacks of [`Core::at_stop`]. Returns `true` if there were any, in which case
    /// they have taken over the request.
    pub(crate) fn intercept_stop(&self, reason: &ExitReason) -> bool {
        let waiters = self.lifecycle.lock().take_waiters(NotifyAt::StopRequested);
        let is_intercepted = !waiters.is_empty();
        for waiter in waiters {
            (waiter.notify)(reason);
        }
        is_intercepted
    }

    /// Resolves to the exit reason once the actor has exited and has been torn down.
    pub(crate) fn when_exited(&self) -> oneshot::Receiver<ExitReason> {
        self.when(NotifyAt::TornDown)
    }

    /// See [`Core::on_unanswerable`].
    pub(crate) fn when_unanswerable(&self) -> oneshot::Receiver<ExitReason> {
        self.when(NotifyAt::Unanswerable)
    }

    fn when(&self, at: NotifyAt) -> oneshot::Receiver<ExitReason> {
        let (sender, receiver) = oneshot::channel();
        let shared = Arc::new(Mutex::new(Some(sender)));
        let watched = Arc::clone(&shared);
        self.wait(ExitWaiter {
            at,
            notify: Box::new(move |reason| {
                if let Some(sender) = shared.lock().take() {
                    send_answer(sender, reason.clone());
                }
            }),
            gave_up: Box::new(move || {
                watched.lock().as_ref().is_none_or(oneshot::Sender::is_closed)
            }),
        });
        receiver
    }

    /// Marks the actor as exited with `Normal`, if it has no parent, bond, name, task or waiter, and was not killed.
    /// Returns whether it did so. All of those are added under the same lock, so none can be missed.
    pub(crate) fn end_if_plain(&self) -> bool {
        let mut lifecycle = self.lifecycle.lock();
        let is_plain = matches!(lifecycle.exit_state, ExitState::Running)
            && self.parent.is_none()
            && lifecycle.bonds.is_none()
            && !lifecycle.is_listed
            && !lifecycle.extras.is_set();
        if is_plain {
            lifecycle.exit_state = ExitState::Exited(ExitReason::Normal.into());
        }
        is_plain
    }

    /// Marks the actor as exited, and returns the cleanup that remains to be done. Returns `None` on any later call.
    pub(crate) fn end(&self, reason: ExitReason) -> Option<ExitCleanup> {
        let mut lifecycle = self.lifecycle.lock();
        let reason = match std::mem::replace(&mut lifecycle.exit_state, ExitState::Running) {
            ExitState::Running => reason,
            ExitState::Decided(earlier) | ExitState::Lingering { reason: earlier, .. } => {
                earlier.to_reason()
            }
            ended @ ExitState::Exited(_) => {
                lifecycle.exit_state = ended;
                return None;
            }
        };
        let reason = reason.bounded();
        lifecycle.exit_state = ExitState::Exited(reason.clone().into());
        let first = lifecycle.take_waiters(NotifyAt::Exited);
        Some(ExitCleanup {
            reason,
            first,
            farewell: lifecycle.bonds.take().map(|mut bonds| bonds.take_all()),
            is_listed: lifecycle.is_listed,
        })
    }

    /// Notifies the exit waiters. Called after the actor has released everything that it held.
    pub(crate) fn notify_exit_waiters(&self, reason: &ExitReason) {
        let waiters = {
            let mut lifecycle = self.lifecycle.lock();
            lifecycle.is_torn_down = true;
            let Some(extras) = lifecycle.extras.if_set() else { return };
            std::mem::take(&mut extras.exit_waiters)
        };
        for waiter in waiters.into_iter().filter(|waiter| waiter.at != NotifyAt::StopRequested) {
            (waiter.notify)(reason);
        }
    }
}

fn may_be_owned(options: &Options) -> bool {
    options.parent.as_ref().is_some_and(|parent| {
        parent.home().local_cell(parent.serial()).is_none_or(|parent| parent.core().may_be_owned)
    })
}

impl Lifecycle {
    fn add_waiter(&mut self, waiter: ExitWaiter) {
        let Extras { exit_waiters, swept_len, .. } = &mut *self.extras;
        if exit_waiters.len() >= END_WAITERS_SWEEP.max(2 * *swept_len) {
            exit_waiters.retain(|waiter| !(waiter.gave_up)());
            *swept_len = exit_waiters.len();
        }
        exit_waiters.push(waiter);
    }

    #[inline]
    fn take_waiters(&mut self, at: NotifyAt) -> Vec<ExitWaiter> {
        let Some(extras) = self.extras.if_set() else { return Vec::new() };
        extras.exit_waiters.extract_if(.., |waiter| waiter.at == at).collect()
    }

    fn ended(&self) -> Option<&ExitReason> {
        match &self.exit_state {
            ExitState::Exited(reason) => Some(reason),
            ExitState::Running | ExitState::Decided(_) | ExitState::Lingering { .. } => None,
        }
    }
}

/// The cleanup that remains to be done after an actor has exited.
pub(crate) struct ExitCleanup {
    pub(crate) reason: ExitReason,
    /// `None` if the actor never had a bond.
    pub(crate) farewell: Option<ExitNotifications>,
    /// Whether the actor may have a name or a subscription to node events. If not, the exit can skip those tables,
    /// whose locks all actors share.
    pub(crate) is_listed: bool,
    first: Vec<ExitWaiter>,
}

impl ExitCleanup {
    /// Reports the exit to the node's services, before anyone else is notified.
    pub(crate) fn notify_services(&mut self) {
        for waiter in std::mem::take(&mut self.first) {
            (waiter.notify)(&self.reason);
        }
    }
}

impl fmt::Debug for Core {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Core").field("pid", &self.pid).finish_non_exhaustive()
    }
}
