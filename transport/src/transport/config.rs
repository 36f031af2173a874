//! How a node reaches others, and can be reached.

use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

use starlings_runtime::{BoxFuture, NodeId};

use super::StartError;
use crate::cookie::Cookie;
use crate::membership::MembershipConfig;
use crate::pack::Compress;
use crate::wire::{LANES_MAX, LANES_MIN, Pulse, VERSION_MAX};

/// Runs the futures of a transport. The name says what the future is: `listener`, `membership`, `dial`,
/// `keep` or `session`. The future of a session only waits for it: the session itself runs on the transport's
/// threads.
///
/// Dropping such a future is safe at any point: that dial fails, that session goes down. A dropped
/// listener is started again with
/// [`Transport::drive_listener`](super::Transport::drive_listener), a dropped membership with
/// [`Transport::drive_membership`](super::Transport::drive_membership).
pub type Spawner = Arc<dyn Fn(&'static str, BoxFuture<'static, ()>) + Send + Sync>;

/// Which peers a node talks to, by name.
///
/// It is called before each dial, and for each dialler that has proved to know the cookie. It must not block.
/// If it panics, the peer is refused.
#[derive(Clone)]
pub struct AllowPeers(Arc<dyn Fn(&NodeId) -> bool + Send + Sync>);

impl fmt::Debug for AllowPeers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("AllowPeers")
    }
}

impl AllowPeers {
    /// Allows the peers for which `allows` returns `true`.
    pub fn new(allows: impl Fn(&NodeId) -> bool + Send + Sync + 'static) -> Self {
        Self(Arc::new(allows))
    }

    pub(crate) fn allow(&self, node: &NodeId) -> bool {
        catch_unwind(AssertUnwindSafe(|| (self.0)(node))).unwrap_or(false)
    }
}

/// Whether sending a message to a disconnected node connects to it automatically, if its address is known.
///
/// This corresponds to the Erlang kernel's `dist_auto_connect`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum AutoConnect {
    /// Never connects automatically. The program must connect explicitly, by name.
    Never,
    /// Connects automatically until a session with that node is lost. After that, the program must connect explicitly.
    Once,
    /// Always connects automatically.
    #[default]
    Always,
}

/// How a node reaches others, and can be reached.
#[derive(Clone)]
#[non_exhaustive]
pub struct TransportConfig {
    /// The address to listen on, in the notation of the pipe. `None`: no node can dial this one.
    pub listen: Option<String>,
    /// The secret that the nodes of the cluster share. Not empty.
    pub cookie: Cookie,
    /// Whether sessions of this node are hidden.
    pub hidden: bool,
    /// The highest version of the protocol that this node speaks, from [`VERSION_MIN`] on. With each peer, it
    /// speaks the highest version that both have. Set a lower one during an upgrade that may have to be
    /// rolled back: no session then uses what the earlier release does not have. [`VERSION_MAX`].
    ///
    /// [`VERSION_MIN`]: crate::wire::VERSION_MIN
    pub version_max: u16,
    /// How long a session may send nothing before it sends a heartbeat. 1 ms to 49 days. A larger value finds
    /// silent peers later, a smaller one costs more. The longer of both ends counts. 1 s.
    pub heartbeat: Duration,
    /// How many heartbeats may be missed before a peer counts as dead. At least 1, which counts as 2, since a
    /// heartbeat may be late. 5.
    pub missed_max: u32,
    /// Lanes for messages that a session with another node may have; the smaller number of both ends counts.
    /// 1 to 14; a value outside counts as the nearest. The sender of a message decides its lane. More lanes
    /// use more cores for one peer, and each is a connection of its own. 1.
    pub user_lanes: u8,
    /// Which outgoing data is compressed, if the peer can read that. Without the feature `lz4`, this is
    /// ignored. Nothing.
    pub compress: Compress,
    /// Threads for handshakes and heartbeats alone, so that a node does not look dead when actors block their
    /// threads; the service thread comes with them. 0: all share the threads of the runtime that the transport is
    /// started in, and such a node does look dead. 1.
    pub threads: usize,
    /// Whether a message to a node connects to it. Always.
    pub auto_connect: AutoConnect,
    /// Which peers the node talks to. `None`: all that know the cookie.
    pub allow_peers: Option<AllowPeers>,
    /// Sessions that were not needed for this long are closed, if the other end does not need them either and
    /// closes such sessions too. At least 10 ms; a shorter time counts as that. It may take a quarter longer.
    /// `None`: no session is closed. `None`.
    ///
    /// A session is needed while there are links or monitors across it, while calls or other answers are
    /// waited for, while anything is on its way, or while there is a [`Hold`](starlings_runtime::Hold). It is
    /// also needed while its peer is kept connected, and by an end that could not open it again: one that
    /// does not know the other's address, or that connects only when the program asks for it.
    pub close_idle: Option<Duration>,
    /// How long a connect may take, with resolution, dial, handshake and all tries together. At most a day; a
    /// longer time counts as that. 5 s.
    pub connect_timeout: Duration,
    /// Finds other nodes, and notices their ends, by gossip. Needs `listen`, and uses the same port for
    /// datagrams. `None`: the node knows others by sessions and addresses only.
    pub membership: Option<MembershipConfig>,
    /// Runs the futures of the transport. `None`: the tokio runtime that the transport is started in.
    pub spawner: Option<Spawner>,
}

/// Shortest idle timeout of sessions. A shorter one would be the time of a few messages.
pub(super) const CLOSE_IDLE_MIN: Duration = Duration::from_millis(10);

/// See [`TransportConfig::connect_timeout`].
pub(super) const CONNECT_TIMEOUT_MAX: Duration = Duration::from_secs(24 * 60 * 60);

/// Most user lanes of a session.
pub(super) const USER_LANES_MAX: u8 = LANES_MAX - (LANES_MIN - 1);

impl TransportConfig {
    /// A node that does not listen, with defaults for the rest.
    #[must_use]
    pub fn new(cookie: Cookie) -> Self {
        Self {
            listen: None,
            cookie,
            hidden: false,
            version_max: VERSION_MAX,
            heartbeat: Duration::from_secs(1),
            missed_max: 5,
            user_lanes: 1,
            auto_connect: AutoConnect::Always,
            allow_peers: None,
            compress: Compress::default(),
            threads: 1,
            close_idle: None,
            connect_timeout: Duration::from_secs(5),
            membership: None,
            spawner: None,
        }
    }
}

pub(super) fn pulse(heartbeat: Duration, missed_max: u32) -> Result<Pulse, StartError> {
    let ms = |time: Option<Duration>| {
        let ms = u32::try_from(time.map(|time| time.as_millis()).unwrap_or_default());
        ms.ok().filter(|ms| *ms > 0).ok_or(StartError::BadHeartbeat)
    };
    let silent = heartbeat.checked_mul(missed_max);
    Ok(Pulse { heartbeat_ms: ms(Some(heartbeat))?, silent_ms: ms(silent)? })
}

impl fmt::Debug for TransportConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TransportConfig")
            .field("listen", &self.listen)
            .field("cookie", &self.cookie)
            .field("hidden", &self.hidden)
            .field("heartbeat", &self.heartbeat)
            .field("missed_max", &self.missed_max)
            .field("connect_timeout", &self.connect_timeout)
            .field("membership", &self.membership)
            .finish_non_exhaustive()
    }
}
