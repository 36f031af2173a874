//! Learns of the exit of a relay's pid. A relay cannot be revived, so it outlasts a session that ends and is replaced.
//!
//! The exception is a child of `spawn_linked` on another node. It is linked to its watch, so it exits when the session is lost.

use std::sync::{Arc, Weak};

use tokio::sync::watch;

use super::directory::Directory;
use super::outbox::{AnyOutbox, Outbox};
use super::relay::Protocol;
use crate::error::SpawnError;
use crate::links::monitor::DownListener;
use crate::links::signal::Signal;
use crate::node::Node;
use crate::pid::{AnyPid, Pid};
use crate::reason::ExitReason;
use crate::routing::reference::Referable;
use crate::spawn::Spawn;

/// Receives the exit of a relay's pid, and keeps it until the relay has started.
pub(super) struct Watch<A: Referable> {
    listener: DownListener,
    started: watch::Sender<Weak<Outbox<A>>>,
    /// Whether the pid is a child on another node, which is linked to `listener`.
    pub(super) is_linked: bool,
}

impl<A: Referable> Watch<A> {
    fn new<M: Protocol<Host = A>>(node: &Node) -> Self {
        let (started, unstarted) = watch::channel(Weak::new());
        let own = node.clone();
        let listener = DownListener::new(node, move |down| {
            let mut outbox = unstarted.clone();
            own.run(async move {
                if outbox.changed().await.is_ok() {
                    let outbox = Weak::clone(&outbox.borrow());
                    on_down::<M>(outbox, down.reason).await;
                }
            });
        });
        Self { listener, started, is_linked: false }
    }
}

/// Spawns an actor that is watched from its start, so that no exit comes too early. An actor on another node is also linked, so
/// that its own node ends it if this one is lost.
pub(super) async fn spawn_watched<M: Protocol>(
    mut spawn: Spawn<M::Host>,
) -> Result<(Pid<M::Host>, Watch<M::Host>), SpawnError> {
    let is_linked = spawn.destination_node().is_some_and(|node| node != spawn.node.name());
    let watch = Watch { is_linked, ..Watch::new::<M>(&spawn.node) };
    watch.listener.trap_exits();
    spawn.options.link = is_linked;
    let (pid, _monitor) = spawn.child_of(watch.listener.pid()).monitored().await?;
    Ok((pid, watch))
}

/// Ends the relay when its pid has exited, or that pid's node cannot be reached. Does nothing for other addresses.
pub(super) fn end_with_pid<M: Protocol>(outbox: &Arc<Outbox<M::Host>>) {
    let Some(pid) = outbox.pid() else { return };

    let watch = outbox.watch.get_or_init(|| {
        let watch = Watch::new::<M>(&outbox.node);
        watch.listener.monitor(pid);
        watch
    });
    watch.started.send_replace(Arc::downgrade(outbox));
}

/// Sends signals to an actor, and returns its exit reason. They are sent again after a reset, which may have lost them.
pub(super) async fn signal_until_gone(node: &Node, pid: &AnyPid, signals: &[Signal]) -> ExitReason {
    loop {
        let down = node.monitor(pid);
        for signal in signals {
            node.signal(pid, signal.clone());
        }

        let reason = down.await.reason;
        if !was_reset(node, pid, &reason).await {
            return reason;
        }
    }
}

async fn on_down<M: Protocol>(outbox: Weak<Outbox<M::Host>>, reason: ExitReason) {
    let Some(outbox) = outbox.upgrade() else { return };
    let Outbox { node, to, lifeline, watch, .. } = &*outbox;

    if let (Some(pid), Some(watch)) = (outbox.pid(), watch.get())
        && !watch.is_linked
        && was_reset(node, pid, &reason).await
    {
        return watch.listener.monitor(pid);
    }

    if reason != ExitReason::NoConnection {
        Directory::<M::Host, M>::of(node).note_final(to);
    }
    lifeline.end_with(reason);
}

/// Whether a monitor has fired only because of a lost connection, and the same node can be reached again.
async fn was_reset(node: &Node, pid: &AnyPid, reason: &ExitReason) -> bool {
    if *reason != ExitReason::NoConnection || pid.is_local() {
        return false;
    }
    node.reach(pid.node()).await.is_ok_and(|peer| peer.instance() == pid.instance())
}
