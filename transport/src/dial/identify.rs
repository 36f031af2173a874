//! Asks which node listens at an address.

use std::sync::Arc;

use starlings_runtime::NodeId;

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
    let settings = &hub.settings;
    let refused = |why: String| {
        hub.refused(&address, &why);
        why
    };
    let text = |it| if greet::is_foreign(&it) { refused(it.to_string()) } else { it.to_string() };
    let mut connection = settings.pipe.dial(&address).await.map_err(|error| match error {
        DialError::Unreachable(error) => error.to_string(),
        DialError::BadAddress(why) => why,
        DialError::Handshake(why) => refused(why),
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
    match outbox.into_iter().next() {
        Some(Output::Failed(
            Failure::Refused(Refusal::NotThisNode(node)) | Failure::OtherNode(node),
        )) => Ok(node),
        Some(Output::Failed(it)) if it.is_of_settings() => Err(refused(it.to_string())),
        Some(Output::Failed(failure)) => Err(failure.to_string()),
        _ => Err(Failure::Malformed.to_string()),
    }
}
