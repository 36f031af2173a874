//! The state of an actor that other actors and the node use without knowing its type. Each actor has one [`Core`].
//!
//! Links and monitors are together called *bonds*. One lock covers them and the exit, so a bond is either created before the
//! exit, in which case its other side is notified, or refused after the exit.
//!
//! An actor is `Running`, then `Decided` once its exit reason is fixed, `Lingering` while it waits for its children, and finally
//! `Exited`. Only the last state refuses bonds. The transitions are in [`exit`].

mod exit;
mod exit_state;
mod extras;
mod family;
mod hosting;
mod outgoing_signals;
mod start;
mod supervision;
mod waiters;

use std::fmt;

pub(crate) use exit::{ExitCleanup, ExitTiming, Linger};
use exit_state::ExitState;
use extras::Extras;
use outgoing_signals::Outgoing;
use parking_lot::Mutex;
pub(crate) use start::StartWait;
use supervision::Supervision;
use waiters::{ExitWaiter, NotifyAt};

use crate::actor::group_notice::GroupNotice;
use crate::drain::unit::Drained;
use crate::lazy::{LazyBox, Outlined};
use crate::pid::AnyPid;
use crate::proto::links::Bonds;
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
struct Lifecycle {
    /// Aborts the actor's task or thread. A kill takes it.
    kill: Option<KillSwitch>,
    /// Allocated with the first bond, because most actors have none. `Outlined` is an `Option` that compiles to less code.
    bonds: Outlined<Box<Bonds>>,
    /// Whether the actor may have a name or a subscription, which its exit must remove from the node.
    is_listed: bool,
    exit_state: ExitState,
    /// Whether the cleanup after the exit is done.
    is_torn_down: bool,

    /// Whether `init` has waited in one of the node's queues, which extends its timeout.
    start_wait: StartWait,
    /// Signals about links that wait to be sent.
    outgoing: Outlined<Box<Outgoing>>,
    /// What few actors need, such as callbacks for the exit. It reads as the default value, and is allocated by the first write.
    extras: LazyBox<Extras>,
    /// The outcome of draining the actor together with its children, once that has ended.
    drained: Option<Drained>,
}

impl Core {
    pub(crate) fn new(pid: AnyPid, type_name: fn() -> &'static str, options: &Options) -> Self {
        let mut lifecycle = Lifecycle {
            kill: None,
            bonds: Outlined::NONE,
            is_listed: false,
            exit_state: ExitState::Running,
            is_torn_down: false,
            start_wait: StartWait::None,
            outgoing: Outlined::NONE,
            extras: LazyBox::default(),
            drained: None,
        };
        // A supervisor may lend a slot, in which the actor leaves state for its next instance.
        lifecycle.borrow_slot(options);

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
        match lifecycle.exit_state.reason_if_exited() {
            Some(reason) => Err(reason.clone()),
            None => Ok(act(lifecycle.bonds.get_or_insert_default())),
        }
    }

    /// Reads the bonds without allocating them for an actor that has none. Returns `None` if the actor has exited.
    pub(crate) fn read_bonds<T>(&self, read: impl FnOnce(&Bonds) -> T) -> Option<T> {
        let lifecycle = self.lifecycle.lock();
        if lifecycle.exit_state.has_exited() {
            return None;
        }

        let no_bonds = Bonds::default();
        Some(read(lifecycle.bonds.as_deref().unwrap_or(&no_bonds)))
    }

    /// Runs `register`, which gives the actor a name or a subscription on its node, unless the actor has exited. It runs under
    /// the lock, so a later exit always removes the entry again.
    pub(crate) fn register_if_alive<T>(&self, register: impl FnOnce() -> T) -> Option<T> {
        let mut lifecycle = self.lifecycle.lock();
        if lifecycle.exit_state.has_exited() {
            return None;
        }

        lifecycle.is_listed = true;
        Some(register())
    }
}

impl fmt::Debug for Core {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Core").field("pid", &self.pid).finish_non_exhaustive()
    }
}
