//! The life of an actor as others see it: it runs, gains links and monitors, may be killed, and exits.
//!
//! Each actor has one [`Core`], which holds that state. Other actors and the node use it without knowing the actor's type.
//!
//! Links and monitors are together called *bonds*. One lock covers them and the exit, so a bond is either created before the
//! exit, in which case its other side is notified, or refused after the exit.
//!
//! The actors that an actor spawns with a link are its *children*, which [`family`] records. Its exit waits for its tasks, and
//! for the children that exit with it. An exit only moves down this timeline, and keeps its first reason:
//!
//! ```text
//! Running ─────────────────────────────────────────────┐
//!    │  kill, or begin_exit with tasks or children     │ no tasks or children
//!    ▼                                                 │
//! Decided ─────────────────────────────────────────────┤
//!    │  begin_lingering with children                  │ no children
//!    ▼                                                 │
//! Lingering                                            │
//!    │  mark_exited                                    │ mark_exited
//!    ▼                                                 │
//! Exited ◄─────────────────────────────────────────────┘
//! ```
//!
//! When the actor's own code has ended, `report_once` in `actor/start_and_exit.rs` takes these steps:
//! 1. It calls `begin_exit`, and skips to step 4 if there is nothing to wait for.
//! 2. It waits for the actor's tasks.
//! 3. `Node::linger` calls `begin_lingering`, and waits for the children.
//! 4. `Node::tear_down` calls `mark_exited`, cleans up, and calls the [waiters], which are callbacks of code outside of actors.
//!
//! For an actor that needs no cleanup, `exit_if_plain` replaces all four steps.

mod extras;
mod family;
mod hosting;
mod outgoing_signals;
mod start;
mod supervision;
mod waiters;

use std::fmt;

use extras::Extras;
use outgoing_signals::Outgoing;
use parking_lot::Mutex;
pub(crate) use start::StartWait;
use supervision::Supervision;
use waiters::{ExitWaiter, NotifyAt};

use crate::actor::group_notice::GroupNotice;
use crate::drain::unit::Drained;
use crate::lazy::{LazyBox, Outlined, SmallReason};
use crate::pid::AnyPid;
use crate::proto::links::{Bonds, Children, ExitNotifications};
use crate::reason::ExitReason;
use crate::remote::carrier::LaneKey;
use crate::scheduling::task_or_thread::KillSwitch;
use crate::spawn::Options;

/// The part of an actor's record that does not depend on the actor's type.
pub(crate) struct Core {
    pid: AnyPid,
    type_name: fn() -> &'static str,

    /// The actor that spawned this one with a link. This actor exits with its parent, even if it traps exits.
    parent: Option<AnyPid>,
    /// Who stops, restarts and drains the actor.
    pub(crate) supervision: Supervision,

    /// Whether the actor's start has succeeded.
    start: start::Start,
    /// Tracks when to tell the actor's process groups that it has stopped taking messages.
    pub(super) group_notice: GroupNotice,
    lifecycle: Mutex<Lifecycle>,
}

/// The state under an actor's lock.
///
/// To save memory and code, `Outlined` stands in for `Option`, and `SmallReason` for `ExitReason`.
struct Lifecycle {
    /// Aborts the actor's task or thread. A kill takes it.
    kill: Option<KillSwitch>,
    /// `None` for most actors, because the table would account for about 5% of an actor's memory and time.
    bonds: Outlined<Box<Bonds>>,
    /// Whether the actor may have a name or a subscription, which its exit must remove from the node's tables.
    is_listed: bool,
    exit_state: ExitState,

    // The remaining fields belong to submodules, which share this lock.
    /// For [`start`]: whether `init` has waited in one of the node's queues, which extends its timeout.
    start_wait: StartWait,
    /// For [`outgoing_signals`]: the signals about links that wait to be sent.
    outgoing: Outlined<Box<Outgoing>>,
    /// For [`extras`]: what few actors need, such as waiters. It reads as the default value until the first write allocates it.
    extras: LazyBox<Extras>,
    /// For [`hosting`]: the outcome of draining the actor together with its children, once that has ended.
    drained: Option<Drained>,
    /// For [`waiters`]: set by [`Core::mark_torn_down`] when the cleanup is done. From then on, a new waiter is called at once.
    is_torn_down: bool,
}

/// An actor's position on the timeline at the top of this file.
enum ExitState {
    Running,
    /// The actor will exit with this reason, but has not done so yet.
    Decided(SmallReason),
    /// The actor has stopped, and is waiting for its [children](super::child_exits).
    Lingering {
        reason: SmallReason,
        /// Set by [`Core::release_callers`], which fails the actor's unanswered calls ahead of its exit. A child may be one
        /// of the callers, and the two would otherwise wait for each other.
        has_released_callers: bool,
    },
    /// New bonds and names are refused.
    Exited(SmallReason),
}

/// When an actor whose code has ended can exit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ExitTiming {
    Now,
    /// After its tasks and its children have ended.
    Delayed,
}

/// The result of [`Core::begin_lingering`].
pub(crate) enum Linger {
    /// The actor is now `Lingering`. The caller must send the reason to the children, and wait for them.
    Begun { reason: ExitReason, children: Children },
    /// The actor stays `Decided`, and can exit at once.
    NoChildren,
    /// The actor was not in the state `Decided`, so nothing has changed.
    OtherState,
}

impl Core {
    pub(crate) fn new(pid: AnyPid, type_name: fn() -> &'static str, options: &Options) -> Self {
        let mut lifecycle = Lifecycle {
            kill: None,
            bonds: Outlined::NONE,
            is_listed: false,
            exit_state: ExitState::Running,
            start_wait: StartWait::None,
            outgoing: Outlined::NONE,
            extras: LazyBox::default(),
            drained: None,
            is_torn_down: false,
        };
        // A supervisor may lend a slot, in which the actor leaves state for its next instance.
        if let Some(slot) = &options.slot {
            lifecycle.extras.get_or_allocate().slot = Some(slot.clone());
        }

        Self {
            pid,
            type_name,
            supervision: Supervision::new(options),
            group_notice: GroupNotice::default(),
            start: start::Start::default(),
            parent: options.linked_parent().cloned(),
            lifecycle: Mutex::new(lifecycle),
        }
    }

    pub(crate) fn pid(&self) -> &AnyPid {
        &self.pid
    }

    pub(crate) fn type_name(&self) -> &'static str {
        (self.type_name)()
    }

    /// Selects the ordered stream on which the actor sends to other nodes. Signals that others send on the actor's behalf use
    /// it too, so that they do not overtake the actor's own messages.
    pub(crate) fn lane(&self) -> LaneKey {
        LaneKey::of_actor(self.pid.serial())
    }

    /// The actor that spawned this one with a link.
    pub(crate) fn parent(&self) -> Option<&AnyPid> {
        self.parent.as_ref()
    }

    /// Stores the switch with which a kill aborts the actor's task or thread.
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

    /// Runs `act` on the bonds. If the actor has exited, returns its exit reason instead.
    pub(crate) fn with_bonds<T>(&self, act: impl FnOnce(&mut Bonds) -> T) -> Result<T, ExitReason> {
        let mut lifecycle = self.lifecycle.lock();
        match lifecycle.reason_if_exited() {
            Some(reason) => Err(reason.clone()),
            None => Ok(act(lifecycle.bonds.get_or_insert_default())),
        }
    }

    /// Reads the bonds without allocating a table for an actor that has none. Returns `None` if the actor has exited.
    pub(crate) fn read_bonds<T>(&self, read: impl FnOnce(&Bonds) -> T) -> Option<T> {
        let lifecycle = self.lifecycle.lock();
        if lifecycle.has_exited() {
            return None;
        }

        let no_bonds = Bonds::default();
        Some(read(lifecycle.bonds.as_deref().unwrap_or(&no_bonds)))
    }

    /// Runs `register`, which inserts the actor into one of its node's tables, unless the actor has exited. It runs under
    /// the lock, so a later exit always removes the entry again.
    pub(crate) fn register_if_alive<T>(&self, register: impl FnOnce() -> T) -> Option<T> {
        let mut lifecycle = self.lifecycle.lock();
        if lifecycle.has_exited() {
            return None;
        }

        lifecycle.is_listed = true;
        Some(register())
    }
}

/// The transitions of an exit, in order.
impl Core {
    /// Kills the actor at its next await point. `reason` becomes the exit reason, unless one is already decided.
    pub(crate) fn kill(&self, reason: ExitReason) {
        // Process groups stop picking the actor. This calls the registry, so it must precede the lock.
        self.note_closing();

        let mut lifecycle = self.lifecycle.lock();
        if !matches!(lifecycle.exit_state, ExitState::Running) {
            return;
        }

        lifecycle.exit_state = ExitState::Decided(reason.into());
        let switch = lifecycle.kill.take();

        // Release the lock first: if the runtime has shut down, the kill drops the actor on this thread.
        drop(lifecycle);
        if let Some(switch) = switch {
            switch.kill();
        }
    }

    /// Begins the exit of an actor whose own code has ended. If it can exit at once, its state stays as it is until `mark_exited`.
    pub(crate) fn begin_exit(&self, reason: &ExitReason) -> ExitTiming {
        let mut lifecycle = self.lifecycle.lock();
        let has_tasks = lifecycle.extras.stopping_tasks.is_some();
        if !has_tasks && !lifecycle.has_children() {
            lifecycle.refuse_new_children();
            return ExitTiming::Now;
        }

        // Fix the reason, so that a signal which arrives during the delay cannot change it.
        if matches!(lifecycle.exit_state, ExitState::Running) {
            lifecycle.exit_state = ExitState::Decided(reason.clone().into());
        }
        ExitTiming::Delayed
    }

    /// Continues a delayed exit once the tasks have ended.
    pub(crate) fn begin_lingering(&self) -> Linger {
        let mut lifecycle = self.lifecycle.lock();
        let ExitState::Decided(reason) = &lifecycle.exit_state else { return Linger::OtherState };
        // From here on the reason may go to other nodes, so its text is truncated to fit in a frame.
        let reason = reason.to_reason().bounded();

        lifecycle.refuse_new_children();
        let children = lifecycle.take_children();
        if children.is_empty() {
            return Linger::NoChildren;
        }

        lifecycle.exit_state =
            ExitState::Lingering { reason: reason.clone().into(), has_released_callers: false };
        Linger::Begun { reason, children }
    }

    /// Marks the actor as exited, and returns the cleanup that remains to be done. Returns `None` on any later call.
    pub(crate) fn mark_exited(&self, reason: ExitReason) -> Option<ExitCleanup> {
        let mut lifecycle = self.lifecycle.lock();
        let reason = match &lifecycle.exit_state {
            ExitState::Running => reason,
            ExitState::Decided(earlier) | ExitState::Lingering { reason: earlier, .. } => {
                earlier.to_reason()
            }
            ExitState::Exited(_) => return None,
        };

        let reason = reason.bounded();
        lifecycle.exit_state = ExitState::Exited(reason.clone().into());

        // The node's services, such as the registry, are the first waiters to learn of the exit.
        let services = lifecycle.take_waiters(NotifyAt::Exited);
        let notifications = lifecycle.bonds.take().map(|mut bonds| bonds.take_all());
        Some(ExitCleanup { reason, notifications, is_listed: lifecycle.is_listed, services })
    }

    /// The fast path of [`Core::mark_exited`], for an actor that needs no cleanup.
    ///
    /// Marks the actor as exited with `Normal`, if it has no parent, bond, name, task or waiter, and was not killed.
    /// Returns whether it did so. All of those are added under the same lock, so none can be missed.
    pub(crate) fn exit_if_plain(&self) -> bool {
        let mut lifecycle = self.lifecycle.lock();
        let is_plain = matches!(lifecycle.exit_state, ExitState::Running)
            && self.parent.is_none()
            && lifecycle.bonds.is_none()
            && !lifecycle.is_listed
            && !lifecycle.may_have_tasks_or_waiters();
        if is_plain {
            lifecycle.exit_state = ExitState::Exited(ExitReason::Normal.into());
        }
        is_plain
    }
}

/// How far the exit has come.
impl Core {
    /// Whether the state is `Decided` or later: the actor's code has ended, or will end at its next await point.
    pub(crate) fn is_exit_decided(&self) -> bool {
        !matches!(self.lifecycle.lock().exit_state, ExitState::Running)
    }

    /// Whether the state is `Lingering` or later: the actor's code and its tasks have ended.
    pub(crate) fn has_stopped(&self) -> bool {
        matches!(
            self.lifecycle.lock().exit_state,
            ExitState::Lingering { .. } | ExitState::Exited(_)
        )
    }

    /// The exit reason of an actor that is only waiting for its children.
    pub(crate) fn lingering_reason(&self) -> Option<ExitReason> {
        match &self.lifecycle.lock().exit_state {
            ExitState::Lingering { reason, .. } => Some(reason.to_reason()),
            ExitState::Running | ExitState::Decided(_) | ExitState::Exited(_) => None,
        }
    }

    pub(crate) fn has_exited(&self) -> bool {
        self.lifecycle.lock().has_exited()
    }

    /// The exit reason, if the actor has exited.
    pub(crate) fn exit_reason(&self) -> Option<ExitReason> {
        self.lifecycle.lock().reason_if_exited().cloned()
    }
}

impl Lifecycle {
    /// Tasks and exit waiters are recorded in `extras`, so an actor that has never allocated `extras` has none.
    #[inline]
    fn may_have_tasks_or_waiters(&self) -> bool {
        self.extras.is_allocated()
    }

    fn has_exited(&self) -> bool {
        matches!(self.exit_state, ExitState::Exited(_))
    }

    fn reason_if_exited(&self) -> Option<&ExitReason> {
        match &self.exit_state {
            ExitState::Exited(reason) => Some(reason),
            ExitState::Running | ExitState::Decided(_) | ExitState::Lingering { .. } => None,
        }
    }
}

/// The cleanup that remains to be done after an actor has exited.
pub(crate) struct ExitCleanup {
    pub(crate) reason: ExitReason,
    /// The signals for the actor's links and monitors. `None` if the actor never had a bond.
    pub(crate) notifications: Option<ExitNotifications>,
    /// Whether the actor may have a name or a subscription to node events. If not, the exit can skip those tables,
    /// whose locks all actors share.
    pub(crate) is_listed: bool,
    /// The node's services that wait for this exit.
    services: Vec<ExitWaiter>,
}

impl ExitCleanup {
    /// Reports the exit to the node's services, before anyone else is notified.
    pub(crate) fn notify_services(&mut self) {
        for waiter in std::mem::take(&mut self.services) {
            (waiter.notify)(&self.reason);
        }
    }
}

impl fmt::Debug for Core {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Core").field("pid", &self.pid).finish_non_exhaustive()
    }
}
