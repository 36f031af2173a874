//! A TCP relay in the test's process that injects faults between two nodes.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Runtime;
use tokio::sync::watch;

/// The fault to inject.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fault {
    /// No fault.
    None,
    /// Each chunk is delayed by up to this long.
    Delay(Duration),
    /// After this many bytes in total, the connection that carries the next byte is reset, even in the middle of a chunk.
    Reset(u64),
    /// Like `Reset`, but both ends see a clean end of stream.
    Truncate(u64),
    /// After this many bytes in total, all existing connections stop forwarding in this direction, but stay open.
    Silence(Direction, u64),
}

/// The direction of traffic.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Direction {
    FromDialler,
    FromListener,
}

/// A relay to one address.
pub(crate) struct Relay {
    pub(crate) address: String,
    state: Arc<Mutex<State>>,
    _runtime: Runtime,
}

struct State {
    fault: Fault,
    /// Bytes that went through since the fault was set.
    passed: u64,
    has_triggered: bool,
    /// How many faults have been set, which also identifies the current one.
    faults: u64,
    random: u64,
}

/// What happens to a chunk.
enum ChunkAction {
    Pass(Duration),
    /// This many bytes pass, and then the connection is reset.
    Reset(usize),
    /// This many bytes pass, and then the connection is closed.
    Close(usize),
    /// The connection forwards nothing more in this direction.
    Silent,
}

impl Relay {
    /// A relay to `target`, whose delays are drawn from the seed.
    pub(crate) fn to(target: &str, seed: u64) -> Self {
        let runtime = Runtime::new().unwrap();
        let state = State {
            fault: Fault::None,
            passed: 0,
            has_triggered: false,
            faults: 0,
            random: seed | 1,
        };
        let state = Arc::new(Mutex::new(state));
        let listener = runtime.block_on(TcpListener::bind("127.0.0.1:0")).unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let (shared, target) = (Arc::clone(&state), target.to_owned());
        runtime.spawn(async move {
            while let Ok((dialler, _)) = listener.accept().await {
                // If the target is gone, drop the dialler's connection.
                let Ok(listener) = TcpStream::connect(&target).await else { continue };
                join(&shared, dialler, listener);
            }
        });
        Self { address, state, _runtime: runtime }
    }

    /// Sets the fault to inject from now on. Connections that are already silent stay silent.
    pub(crate) fn set(&self, fault: Fault) {
        let mut state = self.state.lock().unwrap();
        (state.fault, state.passed, state.has_triggered) = (fault, 0, false);
        state.faults += 1;
    }

    /// Whether the current fault has been triggered.
    pub(crate) fn has_triggered(&self) -> bool {
        self.state.lock().unwrap().has_triggered
    }
}

impl State {
    fn action(&mut self, direction: Direction, spared: Option<u64>, bytes: usize) -> ChunkAction {
        let before = self.passed;
        self.passed += bytes as u64;
        let triggers = |after: u64| self.passed > after;
        match self.fault {
            Fault::Delay(most) => {
                self.random = self.random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
                ChunkAction::Pass(most.mul_f64((self.random >> 40) as f64 / (1 << 24) as f64))
            }
            Fault::Reset(after) | Fault::Truncate(after)
                if !self.has_triggered && triggers(after) =>
            {
                let part = usize::try_from(after.saturating_sub(before)).unwrap().min(bytes);
                self.has_triggered = true;
                if matches!(self.fault, Fault::Reset(_)) {
                    ChunkAction::Reset(part)
                } else {
                    ChunkAction::Close(part)
                }
            }
            Fault::Silence(which, after)
                if which == direction && triggers(after) && spared != Some(self.faults) =>
            {
                self.has_triggered = true;
                ChunkAction::Silent
            }
            Fault::None | Fault::Reset(_) | Fault::Truncate(_) | Fault::Silence(..) => {
                ChunkAction::Pass(Duration::ZERO)
            }
        }
    }
}

/// Carries bytes between two connections until either ends.
fn join(state: &Arc<Mutex<State>>, dialler: TcpStream, listener: TcpStream) {
    for stream in [&dialler, &listener] {
        stream.set_nodelay(true).unwrap();
    }
    let ((dialler_reads, dialler_writes), (listener_reads, listener_writes)) =
        (dialler.into_split(), listener.into_split());
    let spared = {
        let state = state.lock().unwrap();
        state.has_triggered.then_some(state.faults)
    };
    let (end, ended) = watch::channel(None);
    let end = Arc::new(end);
    for (direction, from, to) in [
        (Direction::FromDialler, dialler_reads, listener_writes),
        (Direction::FromListener, listener_reads, dialler_writes),
    ] {
        let (state, end, mut ended) = (Arc::clone(state), Arc::clone(&end), ended.clone());
        tokio::spawn(async move {
            let mut pump = Pump { state, direction, spared, from, to };
            let how = tokio::select! {
                how = pump.run() => how,
                Ok(how) = ended.wait_for(Option::is_some) => how.unwrap_or(End::Closed),
            };
            end.send_replace(Some(how));
            if how == End::Reset {
                // The reset is sent when the other half of each connection is dropped, with no FIN before it.
                let _ = pump.from.as_ref().set_zero_linger();
                let _ = pump.to.as_ref().set_zero_linger();
                pump.to.forget();
            }
        });
    }
}

/// How a pair of connections ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum End {
    Closed,
    Reset,
}

struct Pump {
    state: Arc<Mutex<State>>,
    direction: Direction,
    /// The fault that had already struck when this connection was made. It affects only older connections.
    spared: Option<u64>,
    from: OwnedReadHalf,
    to: OwnedWriteHalf,
}

impl Pump {
    async fn run(&mut self) -> End {
        let mut piece = vec![0; 16 << 10];
        loop {
            let Ok(bytes @ 1..) = self.from.read(&mut piece).await else { return End::Closed };
            let action = self.state.lock().unwrap().action(self.direction, self.spared, bytes);
            let (passes, then) = match action {
                ChunkAction::Pass(delay) => {
                    if !delay.is_zero() {
                        tokio::time::sleep(delay).await;
                    }
                    (bytes, None)
                }
                ChunkAction::Reset(part) => (part, Some(End::Reset)),
                ChunkAction::Close(part) => (part, Some(End::Closed)),
                ChunkAction::Silent => std::future::pending().await,
            };
            if self.to.write_all(&piece[..passes]).await.is_err() {
                return End::Closed;
            }
            if let Some(end) = then {
                return end;
            }
        }
    }
}
