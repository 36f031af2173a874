//! The record of an actor, whatever its type: its bonds, and its end.

mod telling;

use std::fmt;
use std::sync::Arc;

use parking_lot::Mutex;
use telling::Outgoing;
use tokio::sync::oneshot;

use crate::actor::tasks::Gone;
use crate::life::handoff::{Busy, Handoff};
use crate::life::hosting::KillSwitch;
use crate::life::spawn::Options;
use crate::node::counters::Counters;
use crate::panics::hand_over;
use crate::pid::AnyPid;
use crate::proto::bonds::{Bonds, Farewell};
use crate::reason::ExitReason;
use crate::remote::carrier::LaneKey;
use crate::supervisor::handover::LentSlot;

/// Waiters for the end of an actor, above which those that gave up are removed. Count.
const END_WAITERS_SWEEP: usize = 64;

pub(crate) struct Core {
    pid: AnyPid,
    type_name: &'static str,
    supervised: bool,
    slot: Option<LentSlot>,
    /// The actor that spawned this one with a link. This actor ends with its parent, even if it traps exits.
    parent: Option<AnyPid>,
    life: Mutex<Life>,
}

/// Everything that changes when the actor ends, under one lock. So a bond is either made before the end, and
/// its other side is informed, or refused after the end.
struct Life {
    /// `None` for most actors: a table takes a twentieth of an actor's memory and time.
    bonds: Option<Box<Bonds>>,
    /// Signals about links that wait to be sent; `None` if there are none.
    outgoing: Option<Box<Outgoing>>,
    end_waiters: Vec<EndWaiter>,
    sweep_at: usize,
    fate: Fate,
    /// Set while the actor runs, unless it was killed.
    kill: Option<KillSwitch>,
    /// Tasks of the actor that are not gone yet.
    lingering: Option<Gone>,
    /// Whether the actor has given up everything that it held, so that those who wait for its end can be
    /// informed.
    is_torn_down: bool,
    /// See [`End::is_listed`].
    is_listed: bool,
    start_wait: StartWait,
    /// Set for an actor with a key or a cluster name.
    handoff: Option<Arc<Handoff>>,
}

/// Whether `init` waits in a queue of the node, which does not count towards its timeout.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum StartWait {
    None,
    Queued,
    /// It has left the queue since its timeout began.
    Over,
}

/// Whether an actor goes on.
enum Fate {
    Open,
    /// The end and its reason are decided, but the actor has not ended yet.
    Decided(ExitReason),
    Ended(ExitReason),
}

/// A waiter for the end of an actor.
struct EndWaiter {
    stage: Stage,
    tell: Box<dyn FnOnce(&ExitReason) + Send>,
    gave_up: Box<dyn Fn() -> bool + Send>,
}

/// When a waiter is called.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// When the actor is asked to stop, and in place of that.
    Asked,
    /// When it has ended, before all others.
    Ended,
    /// When it has given up everything that it held.
    TornDown,
}

impl Core {
    pub(crate) fn new(pid: AnyPid, type_name: &'static str, options: &Options) -> Self {
        let life = Life {
            bonds: None,
            outgoing: None,
            end_waiters: Vec::new(),
            sweep_at: END_WAITERS_SWEEP,
            fate: Fate::Open,
            kill: None,
            lingering: None,
            is_torn_down: false,
            is_listed: false,
            start_wait: StartWait::None,
            handoff: None,
        };
        Self {
            pid,
            type_name,
            supervised: options.supervised || options.handoff.is_some(),
            slot: options.slot.clone(),
            parent: options.parent.clone().filter(|_| options.link),
            life: Mutex::new(life),
        }
    }

    pub(crate) fn pid(&self) -> &AnyPid {
        &self.pid
    }

    pub(crate) fn type_name(&self) -> &'static str {
        self.type_name
    }

    /// The lane of the actor. Signals that others send on its behalf use it too, to stay behind what the
    /// actor has sent.
    pub(crate) fn lane(&self) -> LaneKey {
        LaneKey::of_actor(self.pid.serial())
    }

    /// The actor that spawned this one with a link.
    pub(crate) fn parent(&self) -> Option<&AnyPid> {
        self.parent.as_ref()
    }

    /// Whether a supervisor, or the host of its key, ends the actor.
    pub(crate) fn is_supervised(&self) -> bool {
        self.supervised
    }

    /// Where the actor leaves state for its next life, if its supervisor keeps some.
    pub(crate) fn slot(&self) -> Option<&LentSlot> {
        self.slot.as_ref()
    }

    pub(crate) fn set_handoff(&self, handoff: Arc<Handoff>) {
        self.life.lock().handoff = Some(handoff);
    }

    pub(crate) fn handoff(&self) -> Option<Arc<Handoff>> {
        self.life.lock().handoff.clone()
    }

    /// Keeps a keyed actor from being passivated until the result is dropped.
    pub(crate) fn busy(&self) -> Option<Busy> {
        self.handoff().map(|handoff| handoff.busy())
    }

    /// Changes a count of the actor's node.
    #[cold]
    pub(crate) fn count(&self, note: fn(&Counters)) {
        if let Some(node) = self.pid.home().owner() {
            note(node.counters());
        }
    }

    pub(crate) fn set_kill_switch(&self, switch: KillSwitch) {
        let mut life = self.life.lock();
        match life.fate {
            Fate::Open => life.kill = Some(switch),
            // A kill that came before the switch could only set the fate, so it is carried out here.
            Fate::Decided(_) => {
                drop(life);
                switch.kill();
            }
            Fate::Ended(_) => {}
        }
    }

    /// Ends the actor at its next await point. The reason counts unless another one came first.
    pub(crate) fn kill(&self, reason: ExitReason) {
        let mut life = self.life.lock();
        if matches!(life.fate, Fate::Open) {
            life.fate = Fate::Decided(reason);
            let switch = life.kill.take();
            // Without the lock: if the runtime is gone, the actor is dropped here.
            drop(life);
            if let Some(switch) = switch {
                switch.kill();
            }
        }
    }

    /// Runs `act` on the bonds, or gives the exit reason of an actor that has ended.
    pub(crate) fn with_bonds<T>(&self, act: impl FnOnce(&mut Bonds) -> T) -> Result<T, ExitReason> {
        let mut life = self.life.lock();
        match life.ended() {
            Some(reason) => Err(reason.clone()),
            None => Ok(act(life.bonds.get_or_insert_default())),
        }
    }

    /// Looks at the bonds of an actor that has not ended. One without a table of bonds gets none by this.
    pub(crate) fn read_bonds<T>(&self, look: impl FnOnce(&Bonds) -> T) -> Option<T> {
        let life = self.life.lock();
        let none = Bonds::default();
        life.ended().is_none().then(|| look(life.bonds.as_deref().unwrap_or(&none)))
    }

    /// Runs `enter`, which enters the actor into a table of its node, before the actor ends or not at all. So the end takes
    /// the actor out again.
    pub(crate) fn list<T>(&self, enter: impl FnOnce() -> T) -> Option<T> {
        let mut life = self.life.lock();
        life.is_listed = true;
        life.ended().is_none().then(enter)
    }

    pub(crate) fn ended(&self) -> Option<ExitReason> {
        self.life.lock().ended().cloned()
    }

    pub(crate) fn set_start_wait(&self, wait: StartWait) {
        self.life.lock().start_wait = wait;
    }

    /// The timeout of `init` has expired. Returns whether it begins again, because `init` has spent some of it in a queue.
    pub(crate) fn take_start_wait(&self) -> bool {
        let wait = &mut self.life.lock().start_wait;
        let has_waited = *wait != StartWait::None;
        if *wait == StartWait::Over {
            *wait = StartWait::None;
        }
        has_waited
    }

    /// Calls `tell` when the actor has ended and is torn down; at once, if it is already. `gave_up` says whether
    /// the waiter has given up, so that waiters do not pile up at a long-lived actor.
    pub(crate) fn on_end(
        &self,
        tell: Box<dyn FnOnce(&ExitReason) + Send>,
        gave_up: Box<dyn Fn() -> bool + Send>,
    ) {
        let ended = {
            let mut life = self.life.lock();
            match life.ended() {
                Some(reason) if life.is_torn_down => reason.clone(),
                Some(_) | None => {
                    life.add_waiter(EndWaiter { stage: Stage::TornDown, tell, gave_up });
                    return;
                }
            }
        };
        tell(&ended);
    }

    /// Calls `act` when the actor has ended, before the end is reported to others; at once, if it has ended
    /// already. `gave_up` is as in [`Core::on_end`].
    pub(crate) fn at_end(
        &self,
        act: Box<dyn FnOnce() + Send>,
        gave_up: Box<dyn Fn() -> bool + Send>,
    ) {
        let mut life = self.life.lock();
        if life.ended().is_some() {
            drop(life);
            return act();
        }
        let tell = Box::new(|_: &ExitReason| act());
        life.add_waiter(EndWaiter { stage: Stage::Ended, tell, gave_up });
    }

    /// Calls `act` in place of the first stop that the actor is asked for.
    pub(crate) fn at_stop(&self, act: Box<dyn FnOnce(&ExitReason) + Send>) {
        let mut life = self.life.lock();
        if life.ended().is_none() {
            let gave_up = Box::new(|| false);
            life.end_waiters.push(EndWaiter { stage: Stage::Asked, tell: act, gave_up });
        }
    }

    /// The actor is asked to stop. Whether that was left to those who wanted to be called first.
    pub(crate) fn tell_stop(&self, reason: &ExitReason) -> bool {
        let waiters = self.life.lock().take_waiters(Stage::Asked);
        let is_left = !waiters.is_empty();
        waiters.into_iter().for_each(|waiter| (waiter.tell)(reason));
        is_left
    }

    /// Resolves to the exit reason once the actor has ended.
    pub(crate) fn when_ended(&self) -> oneshot::Receiver<ExitReason> {
        let (sender, receiver) = oneshot::channel();
        let shared = Arc::new(Mutex::new(Some(sender)));
        let watched = Arc::clone(&shared);
        self.on_end(
            Box::new(move |reason| {
                if let Some(sender) = shared.lock().take() {
                    hand_over(sender, reason.clone());
                }
            }),
            Box::new(move || watched.lock().as_ref().is_none_or(oneshot::Sender::is_closed)),
        );
        receiver
    }

    /// Marks the actor as ended, once. Gives what follows from that.
    pub(crate) fn end(&self, reason: ExitReason) -> Option<End> {
        let mut life = self.life.lock();
        let reason = match std::mem::replace(&mut life.fate, Fate::Open) {
            Fate::Open => reason,
            Fate::Decided(earlier) => earlier,
            ended @ Fate::Ended(_) => {
                life.fate = ended;
                return None;
            }
        };
        let reason = reason.bounded();
        life.fate = Fate::Ended(reason.clone());
        let first = life.take_waiters(Stage::Ended);
        Some(End {
            reason,
            first,
            farewell: life.bonds.take().map(|mut bonds| bonds.take_all()),
            is_listed: life.is_listed,
        })
    }

    /// Keeps the tasks for which the end has to wait.
    pub(crate) fn linger(&self, gone: Gone) {
        self.life.lock().lingering = Some(gone);
    }

    /// Takes the tasks for which the end has to wait. The actor then ends for this reason, whatever comes
    /// meanwhile.
    pub(crate) fn take_lingering(&self, reason: &ExitReason) -> Option<Gone> {
        let mut life = self.life.lock();
        let gone = life.lingering.take()?;
        if matches!(life.fate, Fate::Open) {
            life.fate = Fate::Decided(reason.clone());
        }
        Some(gone)
    }

    /// Reports the end to those that wait for it, after everything that the actor held was given up.
    pub(crate) fn tell_end(&self, reason: &ExitReason) {
        let waiters = {
            let mut life = self.life.lock();
            life.is_torn_down = true;
            std::mem::take(&mut life.end_waiters)
        };
        let are_told = waiters.into_iter().filter(|waiter| waiter.stage != Stage::Asked);
        are_told.for_each(|waiter| (waiter.tell)(reason));
    }
}

impl Life {
    fn add_waiter(&mut self, waiter: EndWaiter) {
        if self.end_waiters.len() >= self.sweep_at {
            self.end_waiters.retain(|waiter| !(waiter.gave_up)());
            self.sweep_at = END_WAITERS_SWEEP.max(2 * self.end_waiters.len());
        }
        self.end_waiters.push(waiter);
    }

    fn take_waiters(&mut self, stage: Stage) -> Vec<EndWaiter> {
        if self.end_waiters.is_empty() {
            return Vec::new();
        }
        self.end_waiters.extract_if(.., |waiter| waiter.stage == stage).collect()
    }

    fn ended(&self) -> Option<&ExitReason> {
        match &self.fate {
            Fate::Ended(reason) => Some(reason),
            Fate::Open | Fate::Decided(_) => None,
        }
    }
}

/// What follows from the end of an actor.
pub(crate) struct End {
    pub(crate) reason: ExitReason,
    /// `None` if the actor never had a bond.
    pub(crate) farewell: Option<Farewell>,
    /// Whether the actor may have a name or get the events of nodes. All actors share the locks of these tables.
    pub(crate) is_listed: bool,
    first: Vec<EndWaiter>,
}

impl End {
    /// Reports the end to the node's services, before anybody else.
    pub(crate) fn tell_first(&mut self) {
        std::mem::take(&mut self.first).into_iter().for_each(|waiter| (waiter.tell)(&self.reason));
    }
}

impl fmt::Debug for Core {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Core").field("pid", &self.pid).finish_non_exhaustive()
    }
}
