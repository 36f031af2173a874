//! A local spawn that returns its pid before `init` has run.

use std::sync::Arc;

use super::{Destination, Options, Spawn};
use crate::actor::Actor;
use crate::actor::cell::{ActorCell, type_name};
use crate::actor::lifecycle::Core;
use crate::actor::start_and_exit::{ExitReporter, FailedStart};
use crate::error::SpawnError;
use crate::node::Node;
use crate::panics::discard;
use crate::pid::Pid;
use crate::reason::ExitReason;
use crate::spawn::outcome::{Answer, SpawnReply, bind_parent};

impl<A: Actor> Spawn<A> {
    /// Starts the actor on this node, and returns its pid at once, without waiting for `init`.
    ///
    /// Use it in a synchronous handler, or to start many actors whose `init`s run concurrently. Messages are queued until
    /// `init` has returned. The actor has its link, monitor and names when this method returns, and joins its groups after
    /// `init`.
    ///
    /// A failed start is an exit, which links and monitors report, and which fails the queued calls with `Down`. If `init`
    /// fails, its error is the exit reason. Otherwise the reason is an `ExitReason::Error` with the text of the
    /// [`SpawnError`]: `init` has exceeded its timeout, the node is shutting down, a name is taken, even by an actor that is
    /// exiting, or the spawn is for another node. Await the spawn instead to handle such errors.
    pub fn start(self) -> Pid<A> {
        let Self { node, destination, args, parent, mut options } = self;
        let refusal = if let Err(error) = options.settle_parent(&node, parent) {
            options.parent = None;
            Some(error)
        } else if let Some(Destination { node: peer, .. }) = &destination
            && peer != node.name()
        {
            let why = format!("a spawn on another node, here {peer}, must be awaited");
            Some(SpawnError::BadArguments(why))
        } else if node.is_closing() && !node.starts_while_closing(&options) {
            Some(SpawnError::ShuttingDown)
        } else if destination.is_some() {
            node.take_place(type_name::<A>(), &mut options).err()
        } else {
            None
        };

        // Even a refused spawn gets a pid and its bonds, because its exit is what reports the refusal.
        let cell = node.add_endpoint(|pid| ActorCell::<A>::new(&node, pid, &options));
        let pid = Pid::local(Arc::clone(&cell));
        bind(&node, cell.core(), &options);
        if let Some(options) = options.if_allocated() {
            options.monitor = None;
        }

        let reply = SpawnReply { options, answer: Answer::Nobody };
        if let Some(error) = refusal {
            discard(args);
            node.counters().note_spawned();
            let failed = FailedStart { error, reason: ExitReason::Killed };
            ExitReporter::new(node, cell, reply).fail(failed);
        } else {
            node.start_in(cell, args, reply);
        }
        pid
    }
}

impl SpawnReply {
    /// If nobody receives the error of a failed start, returns an exit reason that describes the error.
    pub(crate) fn exit_reason(&self, error: &SpawnError) -> Option<ExitReason> {
        if !matches!(self.answer, Answer::Nobody) || matches!(error, SpawnError::InitFailed(_)) {
            return None;
        }
        Some(ExitReason::error(error))
    }
}

/// Installs both halves of the bonds with the parent before the child runs, so that the parent learns why a start failed.
fn bind(node: &Node, child: &Core, options: &Options) {
    let Some(parent) = &options.parent else { return };
    if options.link {
        let _ = child.with_bonds(|bonds| bonds.link(parent.clone()));
    }
    if let Some(monitor) = options.monitor {
        let _ = child.with_bonds(|bonds| bonds.add_watcher(parent.clone(), monitor));
    }
    bind_parent(node, options, child.pid());
}
