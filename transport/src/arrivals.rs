//! Runs the handshakes of incoming connections concurrently, so that a slow client cannot keep others out.
//!
//! [`Places`] decides which handshake is evicted; this module runs the handshakes and aborts the evicted ones. Each
//! listener has one [`Arrivals`], and so does each pipe listener that has a handshake of its own.
//!
//! Handshakes share their thread with the heartbeats, and a client causes a key exchange before it has authenticated. So the
//! handshakes of a listener take *turns*: one computes at a time, and the thread serves its timers and sockets in between. A
//! limit on their rate would save more processor time, but would let a slower flood keep the cluster's own nodes out.

use std::future::poll_fn;
use std::net::{IpAddr, SocketAddr};
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;

use parking_lot::Mutex;
use starlings_runtime::BoxFuture;
use starlings_runtime::internal::ordered::OrdMap;
use starlings_runtime::internal::services::Platform;
use tokio::sync::Semaphore;
use tokio::task::{AbortHandle, JoinSet, yield_now};

use crate::clock::Clock;
use crate::proto::places::{Places, Room};

#[cfg(test)]
mod tests;

/// Handshakes in progress. Dropping it aborts them.
#[derive(Debug)]
pub struct Arrivals<T> {
    tasks: JoinSet<(T, Arc<Place>)>,
    shared: Arc<Mutex<Shared>>,
    turn: Arc<Semaphore>,
    clock: Clock,
    /// The platform to run the handshakes on, if the node may be simulated.
    platform: Option<Platform>,
}

#[derive(Debug)]
struct Shared {
    places: Places,
    tasks: OrdMap<u64, AbortHandle>,
    places_max: usize,
}

/// The place of one handshake. Dropping it frees the place.
#[derive(Debug)]
pub struct Place {
    number: u64,
    shared: Arc<Mutex<Shared>>,
    turn: Arc<Semaphore>,
}

impl<T: Send + 'static> Arrivals<T> {
    /// Creates a set that runs at most `places_max` handshakes at once.
    pub fn new(places_max: usize) -> Self {
        let places = Places::new(places_max);
        let shared = Shared { places, tasks: OrdMap::new(), places_max };
        let shared = Arc::new(Mutex::new(shared));
        let turn = Arc::new(Semaphore::new(1));
        Self { tasks: JoinSet::new(), shared, turn, clock: Clock::start(), platform: None }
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

    /// Waits until the instant given by [`Room::At`]. For any other `room`, it never completes.
    pub fn opens(&self, room: Room) -> impl Future<Output = ()> + use<T> {
        let then = match room {
            Room::At(then) => Some(then),
            Room::Now | Room::None => None,
        };
        self.clock.sleep_until(then)
    }

    /// Runs `accept` once the handshakes that are waiting for a turn have had it. Otherwise new connections could evict
    /// handshakes faster than those are served, and none would finish.
    pub fn after_turn<F: Future>(&self, accept: F) -> impl Future<Output = F::Output> + use<T, F> {
        let turn = self.turn.clone();
        async move {
            drop(turn.acquire().await);
            accept.await
        }
    }

    /// Runs the handshake of a connection from `remote`. If there is no free place, another handshake is evicted. If
    /// none can be evicted, `handshake` is dropped without being called.
    pub fn spawn<F>(&mut self, remote: &str, handshake: impl FnOnce(Arc<Place>) -> F)
    where
        F: Future<Output = T> + Send + 'static,
    {
        let (entered, evicted) = {
            let mut shared = self.shared.lock();
            let entered = shared.places.enter(self.clock.now(), &source(remote));
            let evicted = entered.and_then(|entered| entered.gives_way);
            let evicted = evicted.and_then(|number| shared.tasks.remove(&number));
            (entered, evicted)
        };
        let Some(entered) = entered else { return };
        if let Some(evicted) = evicted {
            evicted.abort();
        }
        let (shared, turn) = (self.shared.clone(), self.turn.clone());
        let place = Arc::new(Place { number: entered.number, shared, turn });
        let handshake = handshake(place.clone());
        let task: BoxFuture<'static, _> = Box::pin(async move {
            let outcome = handshake.await;
            // Protect the finished handshake from eviction until its outcome is taken.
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

    /// Waits for the next handshake to end, and returns its outcome, or `Some(None)` if it was evicted or panicked.
    /// Returns `None` if no handshake is in progress.
    ///
    /// # Cancel safety
    /// Nothing is lost.
    pub async fn next(&mut self) -> Option<Option<T>> {
        match self.tasks.join_next().await? {
            Ok((outcome, _)) => Some(Some(outcome)),
            Err(error) if error.is_cancelled() => Some(None),
            Err(error) => {
                tracing::warn!(%error, "a handshake failed");
                Some(None)
            }
        }
    }
}

impl Place {
    /// Records that the peer has authenticated, which protects its handshake from eviction.
    pub fn prove(&self) {
        self.shared.lock().places.prove(self.number);
    }

    /// Runs a part of the handshake that may compute for long, and polls it only in this handshake's turn.
    pub async fn in_turn<F: Future>(&self, work: F) -> F::Output {
        let mut work = pin!(work);
        loop {
            let turn = self.turn.acquire().await;
            yield_now().await;
            if let Poll::Ready(output) = poll_fn(|cx| Poll::Ready(work.as_mut().poll(cx))).await {
                return output;
            }
            drop(turn);

            // Sleep until `work` wakes this task.
            let mut is_woken = false;
            poll_fn(|_| {
                if std::mem::replace(&mut is_woken, true) { Poll::Ready(()) } else { Poll::Pending }
            })
            .await;
        }
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        let mut shared = self.shared.lock();
        shared.places.leave(self.number);
        shared.tasks.remove(&self.number);
    }
}

/// The key that groups connections by source: an IPv4 address without its port, the 64-bit network prefix of an IPv6
/// address, or the whole of any other address.
fn source(remote: &str) -> String {
    let Ok(address) = remote.parse::<SocketAddr>() else { return remote.to_owned() };
    match address.ip().to_canonical() {
        IpAddr::V4(address) => address.to_string(),
        IpAddr::V6(address) => format!("{:016x}", address.to_bits() >> 64),
    }
}
