//! Runs a pipe's own handshakes on accepted connections, concurrently and with a timeout.

use std::io;

use tokio::sync::Mutex;
use tokio::time::timeout;

use super::Connection;
use crate::arrivals::Arrivals;
use crate::greet::HANDSHAKE_TIMEOUT;
use crate::proto::places::Room;
use crate::refusals::{AUTH_TIMED_OUT, Refusals, is_closed_by_peer};

#[cfg(test)]
mod tests;

/// The maximum number of concurrent handshakes on one listener of a transport that uses certificates or HTTP.
///
/// Each may take up to [`HANDSHAKE_TIMEOUT`]. At the limit, a new connection replaces a slow one: see
/// `proto::places`. The limit equals that for session handshakes, and each handshake costs a socket and its
/// buffers.
pub const PIPE_HANDSHAKES_MAX: usize = 256;

/// The handshakes of one listener. Dropping it aborts them.
#[derive(Debug)]
pub(super) struct Handshakes {
    running: Mutex<Arrivals<Option<Connection>>>,
    refusals: Refusals,
}

impl Default for Handshakes {
    fn default() -> Self {
        let running = Mutex::new(Arrivals::new(PIPE_HANDSHAKES_MAX));
        Self { running, refusals: Refusals::default() }
    }
}

impl Handshakes {
    pub(super) fn refusals(&self) -> Refusals {
        self.refusals.clone()
    }

    /// The next connection whose handshake succeeds. `accept` returns the next stream and its remote address.
    /// A failed handshake counts as a refusal.
    ///
    /// # Errors
    /// The errors of `accept`. The handshakes in progress continue.
    ///
    /// # Cancel safety
    /// Nothing is lost, if `accept` is cancel safe.
    pub(super) async fn next<S, A, F>(
        &self,
        accept: impl Fn() -> A,
        handshake: impl Fn(S, String) -> F,
    ) -> io::Result<Connection>
    where
        A: Future<Output = io::Result<(S, String)>>,
        F: Future<Output = io::Result<Connection>> + Send + 'static,
    {
        let mut running = self.running.lock().await;
        loop {
            let room = running.room();
            let opens = running.opens(room);
            let arrival = running.after_turn(accept());
            tokio::select! {
                biased;
                Some(ended) = running.next() => {
                    match ended {
                        Some(Some(connection)) => return Ok(connection),
                        Some(None) => {}
                        None => self.refusals.add(AUTH_TIMED_OUT, "", &AUTH_TIMED_OUT),
                    }
                }
                accepted = arrival, if room == Room::Now => {
                    let (stream, remote) = accepted?;
                    let handshake = handshake(stream, remote.clone());
                    let handshake = with_timeout(handshake, remote.clone(), self.refusals());
                    running.spawn(&remote, |place| async move { place.in_turn(handshake).await });
                }
                () = opens, if room != Room::Now => {}
            }
        }
    }
}

async fn with_timeout(
    handshake: impl Future<Output = io::Result<Connection>>,
    remote: String,
    refusals: Refusals,
) -> Option<Connection> {
    match timeout(HANDSHAKE_TIMEOUT, handshake).await {
        Ok(Ok(connection)) => return Some(connection),
        Ok(Err(error)) if is_closed_by_peer(&error) => refusals.add_silently(),
        Ok(Err(error)) => {
            let failed = "the transport's handshake failed";
            refusals.add(failed, &remote, &format_args!("{failed}: {error}"));
        }
        Err(_) => refusals.add(AUTH_TIMED_OUT, &remote, &AUTH_TIMED_OUT),
    }
    None
}
