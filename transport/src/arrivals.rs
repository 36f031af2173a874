//! Handshakes of incoming connections: many at once, none for long, and none that keeps others out.
//!
//! [`Places`] decides which handshake gives way; this runs the handshakes, and aborts those that give way.
//! Each listener has one of these, and so has each listener of a pipe with a handshake of its own.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use parking_lot::Mutex;
use starlings_runtime::{BoxFuture, Platform};
use tokio::task::{AbortHandle, JoinSet};

use crate::clock::Clock;
use crate::proto::places::{Places, Room};

#[cfg(test)]
mod tests;

/// Handshakes in progress. Dropping it aborts them.
#[derive(Debug)]
pub struct Arrivals<T> {
    tasks: JoinSet<(T, Arc<Place>)>,
    shared: Arc<Mutex<Shared>>,
    clock: Clock,
    /// The node that the handshakes belong to, if that may be simulated.
    platform: Option<Platform>,
}

#[derive(Debug)]
struct Shared {
    places: Places,
    tasks: BTreeMap<u64, AbortHandle>,
    places_max: usize,
}

/// The place of one handshake. Dropping it frees the place.
#[derive(Debug)]
pub struct Place {
    number: u64,
    shared: Arc<Mutex<Shared>>,
}

impl<T: Send + 'static> Arrivals<T> {
    /// Has this many places.
    pub fn new(places_max: usize) -> Self {
        let places = Places::new(places_max);
        let shared = Shared { places, tasks: BTreeMap::new(), places_max };
        let shared = Arc::new(Mutex::new(shared));
        Self { tasks: JoinSet::new(), shared, clock: Clock::start(), platform: None }
    }

    /// Runs the handshakes as tasks of this platform.
    pub(crate) fn on(mut self, platform: Platform) -> Self {
        self.platform = Some(platform);
        self
    }

    /// Whether there is room for one more connection.
    pub fn room(&self) -> Room {
        let shared = self.shared.lock();
        if self.tasks.len() > shared.places_max {
            // An aborted handshake keeps its connection until its thread runs it again.
            return Room::None;
        }
        shared.places.room(self.clock.now())
    }

    /// Waits until there is room, if that only takes time; for ever otherwise.
    pub fn opens(&self, room: Room) -> impl Future<Output = ()> + use<T> {
        let then = match room {
            Room::At(then) => Some(then),
            Room::Now | Room::None => None,
        };
        self.clock.sleep_until(then)
    }

    /// Runs the handshake of a connection from `remote`. Another handshake gives way if there is no free
    /// place. If none can, `handshake` is dropped without being called.
    pub fn spawn<F>(&mut self, remote: &str, handshake: impl FnOnce(Arc<Place>) -> F)
    where
        F: Future<Output = T> + Send + 'static,
    {
        let (entered, closed) = {
            let mut shared = self.shared.lock();
            let entered = shared.places.enter(self.clock.now(), &source(remote));
            let closed = entered.and_then(|entered| entered.gives_way);
            let closed = closed.and_then(|number| shared.tasks.remove(&number));
            (entered, closed)
        };
        let Some(entered) = entered else { return };
        if let Some(closed) = closed {
            closed.abort();
        }
        let place = Arc::new(Place { number: entered.number, shared: self.shared.clone() });
        let handshake = handshake(place.clone());
        let task: BoxFuture<'static, _> = Box::pin(async move {
            let outcome = handshake.await;
            // It gives way to no other handshake until the outcome is taken.
            place.prove();
            (outcome, place)
        });
        let task = self.tasks.spawn(match &self.platform {
            Some(platform) => platform.adopt(task),
            None => task,
        });
        let mut shared = self.shared.lock();
        // The handshake may be over already.
        if shared.places.has(entered.number) {
            shared.tasks.insert(entered.number, task);
        }
    }

    /// The outcome of the next handshake that ends, or `Some(None)` if it gave way. `None` if none is in
    /// progress.
    ///
    /// # Cancel safety
    /// Nothing is lost.
    pub async fn next(&mut self) -> Option<Option<T>> {
        match self.tasks.join_next().await? {
            Ok((outcome, _)) => Some(Some(outcome)),
            Err(error) if error.is_cancelled() => Some(None),
            Err(error) => {
                tracing::error!(%error, "a handshake failed");
                Some(None)
            }
        }
    }
}

impl Place {
    /// The peer has proven itself: its handshake gives way to no other.
    pub fn prove(&self) {
        self.shared.lock().places.prove(self.number);
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        let mut shared = self.shared.lock();
        shared.places.leave(self.number);
        shared.tasks.remove(&self.number);
    }
}

/// What connections from the same source have in common: an IPv4 address without its port, the 64 bits of the
/// network of an IPv6 address, and the whole of any other address.
fn source(remote: &str) -> String {
    let Ok(address) = remote.parse::<SocketAddr>() else { return remote.to_owned() };
    match address.ip().to_canonical() {
        IpAddr::V4(address) => address.to_string(),
        IpAddr::V6(address) => format!("{:016x}", address.to_bits() >> 64),
    }
}
