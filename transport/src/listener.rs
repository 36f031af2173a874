//! Accepts connections, and lets those in whose dialler proves itself.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use starlings_runtime::Plain;
use tokio::io::AsyncWriteExt;
use tokio::time::{Instant, interval_at, sleep, timeout_at};

use crate::arrivals::{Arrivals, Place};
use crate::greet::{self, Expect, HANDSHAKE_TIMEOUT};
use crate::hub::Hub;
use crate::pipe::Connection;
use crate::proto::handshake::{Claim, Failure, Listener, ListenerInput, Output};
use crate::proto::peers::{Input, SessionKey, Side};
use crate::proto::places::Room;
use crate::receiver::Receiver;
use crate::refusals::{ROUND, SILENT, has_left};
use crate::wire::{self, Opening, Refusal};

/// Handshakes of accepted connections that run at once. Count. A further connection takes the place of one
/// that takes long: see [`crate::proto::places`]. A quarter of the descriptors that a process usually may
/// have, and enough for a whole cluster to come back at once: each handshake takes a few milliseconds.
pub const HANDSHAKES_MAX: usize = 256;

/// The pause after the system could not accept a connection, for want of descriptors for instance.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// Accepts connections until the node shuts down, and keeps the deadlines of dials. A node that does not
/// listen runs this too, since it dials.
///
/// # Cancel safety
/// Handshakes in progress are dropped; the bound socket and the sessions live on.
pub(crate) async fn drive_listener<R: Receiver>(hub: Arc<Hub<R>>) {
    let mut handshakes = Arrivals::new(HANDSHAKES_MAX).on(hub.settings.threads.own().clone());
    let mut stopped = std::pin::pin!(hub.stopped());
    let mut round = interval_at(Instant::now() + ROUND, ROUND);
    loop {
        let room = handshakes.room();
        let opens = handshakes.opens(room);
        tokio::select! {
            biased;
            () = &mut stopped => return,
            _ = round.tick() => hub.refusals.report(),
            () = hub.clock.sleep_until(hub.deadline()) => {
                hub.handle(Input::Elapsed);
            }
            Some(ended) = handshakes.next() => {
                if ended.is_none() {
                    hub.refusals.add(SILENT, "", &SILENT);
                }
            }
            () = opens, if room != Room::Now => {}
            accepted = next(&hub), if room == Room::Now => match accepted {
                Ok(connection) => {
                    let (hub, remote) = (hub.clone(), connection.remote_address.clone());
                    handshakes.spawn(&remote, |place| accept(hub, connection, place));
                }
                Err(error) => {
                    tracing::warn!(%error, "cannot accept an incoming connection; retrying");
                    sleep(ACCEPT_PAUSE).await;
                }
            },
        }
    }
}

/// The next connection. Waits for ever on a node that does not listen.
async fn next<R: Receiver>(hub: &Hub<R>) -> io::Result<Connection> {
    match hub.listener() {
        Some(listener) => listener.accept().await,
        None => std::future::pending().await,
    }
}

/// Handles one accepted connection, from its first byte until it is a lane of a session or has ended.
async fn accept<R: Receiver>(hub: Arc<Hub<R>>, connection: Connection, place: Arc<Place>) {
    let (remote, deadline) =
        (connection.remote_address.clone(), Instant::now() + HANDSHAKE_TIMEOUT);
    match timeout_at(deadline, handshake(&hub, connection, &place)).await {
        Ok(Ok(Ok(()))) => {}
        Ok(Ok(Err(NotLetIn { failure, mut connection }))) => {
            // A dial that crossed another one is nobody's fault, and discovery asks for nobody to learn a name.
            let is_passing = matches!(&failure, Failure::Refusing(refusal)
                if refusal.is_passing() || matches!(refusal, Refusal::NotThisNode(_)));
            if is_passing {
                tracing::debug!(remote, %failure, "rejected an incoming connection");
            } else {
                hub.refusals.add(&failure.to_string(), &remote, &failure);
            }
            // The refusal may still be on its way. If the pipe is not a socket of the system, closing the
            // connection would drop it.
            let _ = timeout_at(deadline, connection.write.shutdown()).await;
        }
        Ok(Err(error)) if error.kind() == io::ErrorKind::PermissionDenied => {
            hub.refusals.add("the client's certificate belongs to another node", &remote, &error);
        }
        Ok(Err(error)) if has_left(&error) => {
            hub.refusals.add_silently();
            tracing::debug!(remote, error = %Plain(&error), "an incoming connection closed during the handshake");
        }
        Ok(Err(error)) => {
            hub.refusals.add("the client does not follow the protocol", &remote, &error);
        }
        Err(_) => hub.refusals.add(SILENT, &remote, &SILENT),
    }
}

/// Why a dialler was refused, and its connection, on which the refusal was sent if possible.
struct NotLetIn {
    failure: Failure,
    connection: Connection,
}

async fn handshake<R: Receiver>(
    hub: &Arc<Hub<R>>,
    mut connection: Connection,
    place: &Place,
) -> io::Result<Result<(), NotLetIn>> {
    let settings = &hub.settings;
    let (party, cookie) = (settings.party(), settings.cookie.clone());
    let listener = Listener::new(party, cookie, greet::nonce()?);
    let mut listener = listener.by(connection.channel);
    let bytes = greet::receive(&mut connection, Expect::Plain).await?;
    let mut input = ListenerInput::Opened(Opening::decode(&bytes));
    let mut admitted: Option<Admitted<'_, R>> = None;
    loop {
        let mut outbox = Vec::new();
        listener.handle(input, &mut outbox);
        let mut answer = None;
        for output in outbox {
            match output {
                Output::Send(message) => greet::send(&mut connection, &message).await?,
                Output::Proven(claim) => {
                    place.prove();
                    if let Some(why) = connection.mismatch(&claim.peer.node) {
                        return Err(io::Error::new(io::ErrorKind::PermissionDenied, why));
                    }
                    let verdict = hub.admit(claim.clone(), &connection.remote_address);
                    answer = Some(match verdict {
                        Ok(()) => admit(hub, claim, listener.version(), &mut admitted),
                        Err(refusal) => ListenerInput::Refused(refusal),
                    });
                }
                Output::Done(agreement) => {
                    if let Some(lane) = admitted.take() {
                        hub.join(lane.key(), lane.claim.lane, connection, agreement);
                        lane.keep();
                    }
                    return Ok(Ok(()));
                }
                Output::Failed(failure) => return Ok(Err(NotLetIn { failure, connection })),
                Output::Challenged => debug_assert!(false, "only diallers are challenged"),
            }
        }
        input = match answer {
            Some(answer) => answer,
            None => {
                let expect = admitted.as_ref().map_or(Expect::Plain, |_| Expect::Greeting);
                let bytes = greet::receive(&mut connection, expect).await?;
                ListenerInput::Received(wire::decode(&bytes))
            }
        };
    }
}

fn admit<'a, R: Receiver>(
    hub: &'a Arc<Hub<R>>,
    claim: Claim,
    version: Option<u16>,
    admitted: &mut Option<Admitted<'a, R>>,
) -> ListenerInput {
    let greeting = hub.greeting(claim.lane, version);
    *admitted = Some(Admitted { hub, claim, is_joined: false });
    ListenerInput::Admitted { greeting }
}

/// A lane that was admitted and has not joined its session yet. Dropping it fails the session.
struct Admitted<'a, R: Receiver> {
    hub: &'a Arc<Hub<R>>,
    claim: Claim,
    is_joined: bool,
}

impl<R: Receiver> Admitted<'_, R> {
    fn key(&self) -> SessionKey {
        SessionKey { side: Side::Accepted, id: self.claim.session }
    }

    fn keep(mut self) {
        self.is_joined = true;
    }
}

impl<R: Receiver> Drop for Admitted<'_, R> {
    fn drop(&mut self) {
        if !self.is_joined {
            self.hub.fail(&self.claim.peer.node, self.key());
        }
    }
}
