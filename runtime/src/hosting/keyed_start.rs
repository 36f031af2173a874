//! Starting an instance for the host of a keyed actor. The host gets the pid at once, so that the instance can accept
//! messages before its `init` is allowed to run.

use std::sync::Arc;
use std::time::Duration;

use crate::actor::Actor;
use crate::error::SpawnError;
use crate::hosting::handoff::Handoff;
use crate::node::Node;
use crate::panics::catch_panic;
use crate::pid::AnyPid;
use crate::reason::ExitReason;
use crate::remote::wire::DrainRequest;
use crate::scheduling::running::current_actor;
use crate::spawn::Options;
use crate::spawn::outcome::{Answer, SpawnReply};

/// Receives the outcome of `init`. On success it is called before the instance handles a message, and on failure after
/// the instance has exited.
pub type OnStart = Box<dyn FnOnce(Result<&AnyPid, SpawnError>) + Send>;

/// The event with which an instance informs its host. Each variant holds its key.
#[derive(Debug)]
pub enum Notice {
    /// The instance has stopped [settling](Handoff::is_settling), and accepts no more messages.
    Settled(Arc<str>),
    /// The instance passivates itself, and exits as soon as it owes no replies.
    Passivating(Arc<str>),
    /// The instance has got a child: see [`Handoff::report_next_child`].
    HasChildren(Arc<str>),
}

/// The settings of a hosted instance.
pub struct Hosted {
    /// Carries values and casts from the previous instance, and to the next one.
    pub handoff: Arc<Handoff>,
    /// How long `init` may take.
    pub start_timeout: Duration,
    /// Receives the outcome.
    pub on_start: OnStart,
}

impl Node {
    /// Creates the instance, whose `init` runs in its own task. Returns `None` if the start has already failed.
    pub(crate) fn start_hosted<A: Actor>(
        &self,
        args: impl FnOnce() -> A::Args,
        Hosted { handoff, start_timeout, on_start }: Hosted,
    ) -> Option<AnyPid> {
        let args = match catch_panic(args) {
            Ok(args) => args,
            Err(panic) => {
                self.platform().note_exit(std::any::type_name::<A>(), &panic);
                on_start(Err(SpawnError::InitFailed(panic)));
                return None;
            }
        };
        let options =
            Options { handoff: Some(handoff), timeout: start_timeout, ..Options::default() };
        let answer = Answer::Host(Box::new(on_start));
        let started = self.start_actor::<A>(args, SpawnReply { options: options.into(), answer });
        started.cell.map(|cell| cell.core().pid().clone())
    }

    /// Kills a local instance, and moves the casts in its mailbox to its [`Handoff`] before returning.
    pub(crate) fn kill_hosted(&self, pid: &AnyPid) {
        if let Some(cell) = self.cell_of(pid) {
            cell.close_mailbox();
            cell.core().kill(ExitReason::Killed);
        }
    }

    /// Makes a local instance exit when it has handled its mailbox and sent the replies that it owes. It stops accepting
    /// messages, unless it [settles](Handoff::is_settling). `terminate_time` is how long its `terminate` may take.
    pub(crate) fn drain_hosted(&self, pid: &AnyPid, terminate_time: Duration) {
        if let Some(cell) = self.cell_of(pid) {
            cell.hand_over(terminate_time);
        }
    }

    /// Makes an instance that is being drained accept no more messages, and exit after its current one.
    pub(crate) fn stop_hosted(&self, pid: &AnyPid) {
        if let Some(cell) = self.cell_of(pid)
            && let Some(handoff) = cell.core().handoff()
        {
            if let Some(time) = handoff.hosted_stop_time() {
                cell.core().limit_stop(time);
            }
            cell.stop(handoff.drain_reason().unwrap_or(ExitReason::Shutdown));
            cell.drain(DrainRequest::Begin(ExitReason::Shutdown));
            handoff.end_settling(self);
        }
    }

    /// If the calling actor is in `terminate` and has a time limit, returns how long it may wait for another actor to start.
    /// That actor may be waiting for its own predecessor, whose `terminate` waits for the caller's successor.
    #[must_use]
    pub(crate) fn start_wait_max(&self) -> Option<Duration> {
        self.cell(current_actor()?)?.core().handoff()?.start_wait_max()
    }
}

impl std::fmt::Debug for Hosted {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Hosted").field("start_timeout", &self.start_timeout).finish_non_exhaustive()
    }
}
