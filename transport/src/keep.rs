//! Peers that a node stays connected with: dialled, and dialled again whenever their session is lost.

use std::sync::Arc;
use std::time::Duration;

use starlings_runtime::{Backoff, ConnectError, NodeId};
use tokio::time::Instant;

use crate::dial;
use crate::hub::Hub;
use crate::proto::book::Keep;
use crate::receiver::Receiver;

/// How long a peer of the mesh is dialled after its session was lost. A day: a node that is away for longer
/// needs an operator, or never comes back.
const LOST_MAX: Duration = Duration::from_secs(24 * 60 * 60);

/// How long a node is dialled that other nodes have told of, and that was never reached. If it is up, they
/// tell of it again.
const HEARD_MAX: Duration = Duration::from_secs(5 * 60);

/// The delays before a peer that is kept connected is dialled again.
#[must_use]
pub fn reconnect() -> Backoff {
    Backoff::new(Duration::from_millis(100), Duration::from_secs(30))
}

/// Keeps a session with `node`, until the hub does not want it any more, or the node stops.
///
/// # Cancel safety
/// A session that is up lives on, but is not made again.
pub(crate) async fn keep<R: Receiver>(hub: Arc<Hub<R>>, node: NodeId, backoff: Backoff) {
    let (mut streak, mut missed) = (0, Instant::now());
    let mut patience = if hub.book(|book| book.was_lost(&node)) { LOST_MAX } else { HEARD_MAX };
    let mut told = Told::default();
    while let Some(keep) = hub.book(|book| book.next_keep(&node)) {
        let asks = hub.book(|book| book.asks(&node));
        // Dials for the program do not wait for a turn. With a session that is up, no dial is needed.
        let turn = match keep {
            Keep::Meshed if !hub.is_connected(&node) => hub.turn().await,
            Keep::Asked | Keep::Meshed => None,
        };
        let outcome = dial::connect_kept(&hub, &node).await;
        drop(turn);
        hub.book(|book| book.on_tried(&node));
        match outcome {
            Ok(()) => {
                let up = Instant::now();
                hub.lost(&node).await;
                (missed, patience, told) = (Instant::now(), LOST_MAX, Told::default());
                if up.elapsed() >= backoff.reset_after {
                    streak = 0;
                }
            }
            Err(error) => {
                let me = &hub.settings.party.me.node;
                tracing::debug!(node = %me, peer = %node, %error, "not connected");
                if keep == Keep::Asked
                    && let Some(remedy) = told.news(&error)
                {
                    let address = hub.book(|book| book.addresses(&node)).join(", ");
                    tracing::warn!(node = %me, peer = %node, address, %error, remedy,
                        "cannot connect to a peer; retrying");
                }
                let is_hopeless =
                    matches!(error, ConnectError::NoAddress(_) | ConnectError::NotAllowed(_));
                if keep == Keep::Meshed && (is_hopeless || missed.elapsed() >= patience) {
                    hub.book(|book| book.release(&node));
                }
            }
        }
        if !hub.book(|book| book.is_kept(&node)) {
            continue;
        }
        let pause = backoff.delay(streak, fraction(hub.settings.random()));
        streak = streak.saturating_add(1);
        tokio::select! {
            biased;
            () = hub.stopped() => return,
            () = hub.asked_again(&node, asks) => streak = 0,
            () = tokio::time::sleep(pause) => {}
        }
    }
}

/// The last warning about a node that cannot be reached. The operator is warned once, and again when there is
/// something else to do about it.
#[derive(Debug, Default)]
struct Told(Option<(&'static str, String)>);

impl Told {
    /// What to do about an error, if that differs from the last warning.
    fn news(&mut self, error: &ConnectError) -> Option<&'static str> {
        let (remedy, why) = match error {
            ConnectError::BadAddress { .. } => ("correct the address", ""),
            ConnectError::Unreachable { .. } | ConnectError::Timeout(_) => {
                ("start that node, or correct its address", "")
            }
            ConnectError::HandshakeFailed { why, .. } => {
                ("compare the cookies, names, certificates and versions of both nodes", &**why)
            }
            ConnectError::NotAllowed(_) => ("allow that node in `allow_peers`", ""),
            // This node ends, or does not want the connection.
            ConnectError::NoAddress(_)
            | ConnectError::SelfConnect(_)
            | ConnectError::NoTransport
            | ConnectError::NotAutomatic(_)
            | ConnectError::Disconnected(_)
            | _ => return None,
        };
        let cause = Some((remedy, why.to_owned()));
        (std::mem::replace(&mut self.0, cause.clone()) != cause).then_some(remedy)
    }
}

/// Turns a random number into one from 0 to 1.
fn fraction(random: u64) -> f64 {
    random as f64 / u64::MAX as f64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_operator_is_told_once_of_each_thing_to_do() {
        let node: NodeId = "b@h".parse().unwrap();
        let refused = |why: &str| ConnectError::Unreachable {
            node: node.clone(),
            address: "h:1".to_owned(),
            why: why.to_owned(),
        };
        let differs = |why: &str| {
            let why = why.to_owned();
            ConnectError::HandshakeFailed { node: node.clone(), why }
        };
        let mut told = Told::default();
        for (error, is_news) in [
            (refused("refused"), true),
            (refused("no route"), false),
            (ConnectError::Timeout(node.clone()), false),
            (differs("the cookies differ"), true),
            (differs("the cookies differ"), false),
            (differs("the node at that address is named c@h"), true),
            (ConnectError::NoTransport, false),
            (refused("refused"), true),
        ] {
            assert_eq!(told.news(&error).is_some(), is_news, "{error}");
        }
    }
}
