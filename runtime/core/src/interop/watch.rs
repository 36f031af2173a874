//! Learns of the exit of a relay's pid. A relay cannot be revived, so it outlasts a reset of the connection.

use std::sync::{Arc, Weak};

use super::directory::Directory;
use super::outbox::Outbox;
use super::relay::Protocol;
use crate::links::monitor::DownListener;
use crate::links::signal::Signal;
use crate::node::Node;
use crate::pid::AnyPid;
use crate::reason::ExitReason;

/// Ends the relay when its pid has exited, or that pid's node cannot be reached. Does nothing for other addresses.
pub(super) fn end_with_pid<M: Protocol>(outbox: &Arc<Outbox<M::Host>>) {
    let Some(pid) = outbox.to.target().fixed_pid::<M::Host>() else { return };

    let (node, watcher) = (outbox.node.clone(), Arc::downgrade(outbox));
    let listener = DownListener::new(&outbox.node, move |down| {
        node.run(on_down::<M>(Weak::clone(&watcher), down.reason));
    });
    outbox.listener.get_or_init(|| listener).monitor(pid);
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
    let Outbox { node, to, lifeline, listener, .. } = &*outbox;

    if let (Some(pid), Some(listener)) = (to.target().fixed_pid::<M::Host>(), listener.get())
        && was_reset(node, pid, &reason).await
    {
        return listener.monitor(pid);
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
