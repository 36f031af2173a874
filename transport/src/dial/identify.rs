//! Asks which process listens at an address.
//!
//! ```text
//!   Hello(from this node, for a random name)  ───▶
//!                                             ◀─── NotThisNode(the listener's name), or the random name from this process
//!   only if that is this node's name:
//!   Hello(from a random name, for this node)  ───▶
//!                                             ◀─── Challenge(the listener's incarnation)
//! ```
//!
//! No addresses are compared, so a node recognizes itself behind NAT or a proxy. Every release answers both hellos. No proof is
//! sent, so a probe starts no session, and the name in its answer is not authenticated. The incarnation counts only with a tag
//! that is made with the cookie.

use std::sync::Arc;

use starlings_runtime::{NodeId, NodeIdError, NodeInstance};
use tokio::time::timeout;

use crate::cookie::ShortCookie;
use crate::greet;
use crate::hub::Hub;
use crate::pipe::{Connection, DialError};
use crate::proto::handshake::{Claim, Dialler, Failure, Party, probe_name};
use crate::receiver::Receiver;
use crate::wire::{self, CONTROL_LANE, Handshake, NONCE_BYTES, Refusal};

/// Who has answered a probe.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Responder {
    /// The process that has sent the probe, or any other with this node's name that is no `LaterDuplicate`.
    ThisNode,
    /// A process that has this node's name and cookie, and started later. Neither of the two is hidden.
    LaterDuplicate,
    /// A node with another name.
    Other(NodeId),
}

/// Why a probe has found no node.
struct ProbeError {
    why: String,
    /// Whether the listener has refused this node because of its settings.
    is_refusal: bool,
}

pub(crate) async fn identify<R: Receiver>(
    hub: Arc<Hub<R>>,
    address: String,
) -> Result<Responder, String> {
    let limit = hub.settings.connect_timeout;
    let ProbeError { why, is_refusal } = match timeout(limit, probe(&hub, &address)).await {
        // This is no outcome for the address, since the cookies have not been compared.
        Ok(Ok(responder)) => return Ok(responder),
        Ok(Err(error)) => error,
        Err(_) => ProbeError::of(format_args!("no answer within {limit:?}")),
    };
    hub.note_failure(&address, &why, is_refusal);
    Err(why)
}

async fn probe<R: Receiver>(hub: &Hub<R>, address: &str) -> Result<Responder, ProbeError> {
    let (me, pipe) = (&hub.settings.party.me, &hub.settings.pipe);
    let session = hub.settings.random();
    let nobody: NodeId = probe_name(session).parse().map_err(ProbeError::of::<NodeIdError>)?;

    let cookie = &hub.settings.cookie;
    cookie.check_reach(address)?;
    let mut connection = pipe.dial(address).await?;
    cookie.check_reach(&connection.remote_address)?;

    let nonce = greet::nonce().map_err(ProbeError::of)?;
    let name = match ask(hub, &mut connection, session, me.clone(), nobody.clone(), nonce).await? {
        Some(Handshake::Refuse(Refusal::NotThisNode(name))) => name,
        Some(Handshake::Challenge(challenge) | Handshake::PlainChallenge(challenge)) => {
            challenge.listener.node
        }
        answer => return Err(ProbeError::unexpected(answer)),
    };
    if name == nobody {
        return Ok(Responder::ThisNode);
    }
    if name != me.node {
        // A later dial cannot tell this from an address that has passed to another node.
        if let Some(why) = connection.mismatch(&name) {
            hub.note_failure(address, &why, true);
        }
        return Ok(Responder::Other(name));
    }
    if hub.settings.party.hidden {
        return Ok(Responder::ThisNode);
    }

    connection = pipe.dial_beside(address, Some(&connection.remote_address)).await?;
    let alias = NodeInstance { node: nobody, incarnation: me.incarnation };
    match ask(hub, &mut connection, session, alias, name, hub.probe_nonce(session)).await? {
        Some(Handshake::Challenge(answer)) if hub.is_from_later_duplicate(session, &answer) => {
            hub.report_duplicate(answer.listener.incarnation, address);
            Ok(Responder::LaterDuplicate)
        }
        Some(Handshake::Challenge(_) | Handshake::PlainChallenge(_)) => Ok(Responder::ThisNode),
        answer => Err(ProbeError::unexpected(answer)),
    }
}

/// Sends a hello, and returns the answer, or `None` if that does not decode.
async fn ask<R: Receiver>(
    hub: &Hub<R>,
    connection: &mut Connection,
    session: u64,
    sender: NodeInstance,
    wanted: NodeId,
    nonce: [u8; NONCE_BYTES],
) -> Result<Option<Handshake>, ProbeError> {
    let party = Party { me: sender.clone(), ..hub.settings.party() };
    let claim = Claim { peer: sender, session, lost: None, lane: CONTROL_LANE, lanes: party.lanes };
    let cookie = hub.settings.cookie.clone();
    let dialler = Dialler::new(party, cookie, wanted, &claim, Vec::new(), nonce);
    let bytes = greet::ask(connection, dialler.hello()).await.map_err(ProbeError::of)?;
    Ok(wire::decode(&bytes))
}

impl ProbeError {
    fn of<E: std::fmt::Display>(cause: E) -> Self {
        Self { why: cause.to_string(), is_refusal: false }
    }

    fn unexpected(answer: Option<Handshake>) -> Self {
        let failure = if let Some(Handshake::Refuse(refusal)) = answer {
            Failure::Refused(refusal)
        } else {
            Failure::Malformed
        };
        Self { why: failure.to_string(), is_refusal: failure.is_of_settings() }
    }
}

impl From<DialError> for ProbeError {
    fn from(error: DialError) -> Self {
        match error {
            DialError::Unreachable(error) => Self::of(error),
            DialError::BadAddress(why) | DialError::Handshake(why) => Self::of(why),
        }
    }
}

impl From<ShortCookie> for ProbeError {
    fn from(short: ShortCookie) -> Self {
        Self { why: short.to_string(), is_refusal: true }
    }
}
