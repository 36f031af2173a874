//! Sends a message with an `RpcReplyPort` as a call, and passes the reply to the port.
//!
//! As in ractor, the message is handled whether or not its port is still open, because programs send ports whose answers
//! they never read.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use ractor::RpcReplyPort;

use crate::actor::Actor;
use crate::node::Node;
use crate::routing::ref_call::{RefCall, RelayedCall};

/// How often an open call checks whether its caller has given up, because a port wakes nobody when it closes.
const PORT_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The port of a call, until the call is answered.
struct SharedPort<R> {
    port: Mutex<Option<RpcReplyPort<R>>>,
    /// Whether the call goes to the next instance even though its port is closed.
    is_like_cast: bool,
}

/// Returns a future that completes when the call has been sent. `has_successors` is `false` if the address is a pid.
pub(super) fn send_call<A: Actor, R: Send + 'static>(
    node: Node,
    call: RefCall<A, R>,
    port: RpcReplyPort<R>,
    has_successors: bool,
) -> impl Future<Output = ()> + Send {
    // A sender that never waited has seen no timeout, so it will not send the message again.
    let is_like_cast = has_successors && port.is_closed();
    let port = Arc::new(SharedPort { port: Mutex::new(Some(port)), is_like_cast });

    async move {
        let watched = Arc::clone(&port);
        let mut call = call.send_with_backpressure(move || watched.is_wanted()).await;
        let departure = call.departure.take();
        node.task(answer(node.clone(), call, port));

        if let Some(departure) = departure {
            let _ = departure.await;
        }
    }
}

impl<R> SharedPort<R> {
    fn is_wanted(&self) -> bool {
        self.is_like_cast || self.port.lock().as_ref().is_some_and(|port| !port.is_closed())
    }
}

/// Passes a reply on to ractor's caller. That caller has its own timer, so the port stays open until it gives up.
async fn answer<R>(node: Node, mut call: RelayedCall<R>, port: Arc<SharedPort<R>>) {
    let outcome = loop {
        match node.timeout(PORT_CHECK_INTERVAL, &mut call.answer).await {
            Some(outcome) => break outcome,
            None if port.is_wanted() => {}
            None => break call.give_up().await,
        }
    };

    // A failure has been reported already.
    let port = port.port.lock().take();
    if let (Some(port), Ok(reply)) = (port, outcome) {
        drop(port.send(reply));
    }
}
