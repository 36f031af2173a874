//! Asks which node listens at an address.

use std::sync::Arc;

use starlings_runtime::NodeId;
use tokio::time::timeout;

use crate::greet::{self, Expect};
use crate::hub::Hub;
use crate::pipe::DialError;
use crate::proto::handshake::{Claim, Dialler, Failure, Output};
use crate::receiver::Receiver;
use crate::wire::{self, CONTROL_LANE, Refusal};

/// Asks for a node that does not exist, so that the refusal names the node that listens. The answer is not
/// authenticated.
pub(crate) async fn identify<R: Receiver>(
    hub: Arc<Hub<R>>,
    address: String,
) -> Result<NodeId, String> {
    let limit = hub.settings.connect_timeout;
    let (why, is_refusal) = match timeout(limit, ask(&hub, &address)).await {
        // This is no outcome for the address, since the cookies have not been compared.
        Ok(Ok(Failure::Refused(Refusal::NotThisNode(it)) | Failure::OtherNode(it))) => {
            return Ok(it);
        }
        Ok(Ok(failure)) => (failure.to_string(), failure.is_of_settings()),
        Ok(Err(why)) => (why, false),
        Err(_) => (format!("no answer within {limit:?}"), false),
    };
    hub.note_failure(&address, &why, is_refusal);
    Err(why)
}

/// Returns the answer to a hello, or why there was none.
async fn ask<R: Receiver>(hub: &Hub<R>, address: &str) -> Result<Failure, String> {
    let settings = &hub.settings;
    let text = |error: std::io::Error| error.to_string();
    let mut connection = settings.pipe.dial(address).await.map_err(|error| match error {
        DialError::Unreachable(error) => error.to_string(),
        DialError::BadAddress(why) | DialError::Handshake(why) => why,
    })?;
    let session = settings.random();
    let nobody: NodeId = format!("{session:016x}@nowhere")
        .parse()
        .map_err(|error: starlings_runtime::NodeIdError| error.to_string())?;
    let party = settings.party();
    let claim = Claim {
        peer: party.me.clone(),
        session,
        lost: None,
        lane: CONTROL_LANE,
        lanes: party.lanes,
    };
    let cookie = settings.cookie.clone();
    let nonce = greet::nonce().map_err(text)?;
    let mut dialler = Dialler::new(party, cookie, nobody, &claim, Vec::new(), nonce);
    greet::send(&mut connection, dialler.hello()).await.map_err(text)?;
    let bytes = greet::receive(&mut connection, Expect::Plain).await.map_err(text)?;
    let mut outbox = Vec::new();
    dialler.handle(wire::decode(&bytes), &mut outbox);
    let Some(Output::Failed(failure)) = outbox.into_iter().next() else {
        return Ok(Failure::Malformed);
    };

    // A later dial cannot tell this from an address that has passed to another node.
    if let Failure::Refused(Refusal::NotThisNode(node)) | Failure::OtherNode(node) = &failure
        && *node != claim.peer.node
        && let Some(why) = connection.mismatch(node)
    {
        hub.note_failure(address, &why, true);
    }
    Ok(failure)
}
