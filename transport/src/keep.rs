//! Keeps peers connected: dials them, and dials again whenever their session is lost.

use std::sync::Arc;
use std::time::Duration;

use starlings_runtime::{Backoff, ConnectError, NodeId};
use tokio::time::Instant;

use crate::dial;
use crate::hub::Hub;
use crate::proto::book::Keep;
use crate::receiver::Receiver;

/// How long a mesh peer is redialled after its session was lost. A node that is away for more than a day needs an
/// operator, or will never come back.
const REDIAL_LOST_MAX: Duration = Duration::from_secs(24 * 60 * 60);

/// How long a node is dialled that was learned from other nodes but has never been reached. If it is up, they will
/// report it again.
const REDIAL_UNREACHED_MAX: Duration = Duration::from_secs(5 * 60);

/// A session that ends sooner counts as a failed dial, so that a peer which accepts and drops every session is not dialled in
/// a tight loop. A session with a peer that stalls lasts longer, because it ends only after the heartbeat timeout.
const SESSION_MIN: Duration = Duration::from_secs(1);

const START_NODE: &str = "start that node, or correct its address";

/// A machine on which the node is not running would refuse the dial.
const CHECK_NETWORK: &str = "check that node's machine, its address, and the network to it";

/// A node that is kept connected, and whose address has refused the latest dial or has not answered it.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct FailedDial {
    /// The node that was dialled.
    pub peer: NodeId,
    /// When the dial began.
    pub began: Instant,
    /// Whether this node has had a session with it.
    pub was_connected: bool,
}

pub(crate) fn failed_dials<R: Receiver>(hub: &Hub<R>) -> Vec<FailedDial> {
    let elapsed = hub.clock.now();
    let origin = Instant::now() - elapsed;
    hub.book(|book| {
        let dials = book.failed_dials().map(|(peer, began)| FailedDial {
            peer: peer.clone(),
            began: origin + began,
            was_connected: book.was_lost(peer),
        });
        dials.collect()
    })
}

/// The delays before a peer that is kept connected is dialled again. They grow with each failed dial, and start over after a
/// session that has lasted for a second.
#[must_use]
pub fn reconnect() -> Backoff {
    Backoff::new(Duration::from_millis(100), Duration::from_secs(30)).reset_after(SESSION_MIN)
}

/// Keeps a session with `node` open, until the node is no longer kept connected or this node stops.
///
/// # Cancel safety
/// A live session stays up, but is not re-established if it is lost.
pub(crate) async fn keep<R: Receiver>(hub: Arc<Hub<R>>, node: NodeId, backoff: Backoff) {
    let mut retries = 0;
    let mut unreachable_since = Instant::now();
    let mut give_up_after =
        if hub.book(|book| book.was_lost(&node)) { REDIAL_LOST_MAX } else { REDIAL_UNREACHED_MAX };
    let mut last_warning = LastWarning::default();
    while let Some(keep) = hub.book(|book| book.next_keep(&node)) {
        let asks = hub.book(|book| book.asks(&node));
        // Only mesh dials need a permit, and only if there is no session yet. Dials that the program asked for do not
        // wait.
        let permit = match keep {
            Keep::Meshed if !hub.is_connected(&node) => hub.mesh_dial_permit().await,
            Keep::Asked | Keep::Meshed => None,
        };
        let began = hub.clock.now();
        let outcome = dial::connect_kept(&hub, &node).await;
        drop(permit);

        let is_unreachable =
            matches!(outcome, Err(ConnectError::Unreachable { .. } | ConnectError::Timeout(_)));
        hub.book(|book| {
            book.on_tried(&node);
            book.set_failed_dial(&node, is_unreachable.then_some(began));
        });
        match outcome {
            Ok(()) => {
                let up = Instant::now();
                hub.wait_until_disconnected(&node).await;
                unreachable_since = Instant::now();
                give_up_after = REDIAL_LOST_MAX;
                last_warning = LastWarning::default();
                if up.elapsed() >= backoff.reset_after {
                    retries = 0;
                }
            }
            Err(error) => {
                let me = &hub.settings.party.me.node;
                tracing::debug!(node = %me, peer = %node, %error, "not connected");
                if keep == Keep::Asked
                    && let Some(remedy) = last_warning.new_remedy(&error)
                {
                    let address = hub.book(|book| book.addresses(&node)).join(", ");
                    tracing::warn!(node = %me, peer = %node, address, %error, remedy,
                        "cannot connect to a peer; retrying");
                }
                let is_permanent =
                    matches!(error, ConnectError::NoAddress(_) | ConnectError::NotAllowed(_));
                if keep == Keep::Meshed
                    && (is_permanent || unreachable_since.elapsed() >= give_up_after)
                {
                    hub.book(|book| book.release(&node));
                }
            }
        }
        if !hub.book(|book| book.is_kept(&node)) {
            continue;
        }
        let pause = backoff.delay(retries, fraction(hub.settings.random()));
        retries = retries.saturating_add(1);
        tokio::select! {
            biased;
            () = hub.stopped() => return,
            () = hub.wait_for_keep_request(&node, asks) => retries = 0,
            () = tokio::time::sleep(pause) => {}
        }
    }
}

/// The remedy and the cause in the last warning about an unreachable node. The operator is warned once, and again only
/// when either changes.
#[derive(Debug, Default)]
struct LastWarning(Option<(&'static str, String)>);

impl LastWarning {
    /// Returns the remedy for an error, if the warning would differ from the last one.
    fn new_remedy(&mut self, error: &ConnectError) -> Option<&'static str> {
        let (remedy, why) = match error {
            ConnectError::BadAddress { .. } => ("correct the address", ""),
            ConnectError::Unreachable { .. } => (START_NODE, ""),
            ConnectError::Timeout(_) => (CHECK_NETWORK, ""),
            ConnectError::HandshakeFailed { why, .. } => {
                ("compare the cookies, names, certificates and versions of both nodes", &**why)
            }
            ConnectError::NotAllowed(_) => ("allow that node in `allow_peers`", ""),
            // This node is stopping, or does not want the connection.
            ConnectError::NoAddress(_)
            | ConnectError::SelfConnect(_)
            | ConnectError::NoTransport
            | ConnectError::NotAutomatic(_)
            | ConnectError::Disconnected(_)
            | _ => return None,
        };
        // The dials of a lost machine may alternate between both errors.
        let kind = if remedy == CHECK_NETWORK { START_NODE } else { remedy };
        let cause = Some((kind, why.to_owned()));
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
        let mut last_warning = LastWarning::default();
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
            assert_eq!(last_warning.new_remedy(&error).is_some(), is_news, "{error}");
        }
    }
}
