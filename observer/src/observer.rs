//! The settings of an observer, its thread, and the handle of one that runs.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use starlings::{Node, Plain};
use tokio::net::TcpListener;
use tokio::sync::{Notify, oneshot};

use crate::access::{Access, TOKEN_BYTES_MIN, Token};
use crate::answers::Answers;
use crate::health::{Check, Health, LIVE_WITHIN_DEFAULT, Probes};
use crate::outside::Outside;
use crate::routes::Site;
use crate::server;

/// The variable that gives the token unless the program does.
const TOKEN_VARIABLE: &str = "STARLINGS_OBSERVER_TOKEN";

/// The settings of an observer.
#[derive(Debug)]
#[must_use = "the observer does not listen until `start` is called"]
pub struct Observer {
    address: String,
    token: Option<Token>,
    hosts: Vec<String>,
    probes: Probes,
    is_outside: bool,
}

/// An observer that runs. It goes on when this is dropped, and ends when its node has shut down.
#[derive(Debug, Clone)]
pub struct Observing {
    address: SocketAddr,
    site: Arc<Site>,
}

/// Why an observer did not start. Nothing listens, and the node is as it was.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ObserverError {
    /// The address is none, or cannot be bound.
    #[error("the observer cannot listen on {}: {source}", Plain(address))]
    Listen {
        /// The address as it was given.
        address: String,
        /// What the system said.
        source: io::Error,
    },
    /// The token is short enough to be guessed, or does not fit into a header.
    #[error(
        "invalid observer token: `token` or {TOKEN_VARIABLE} must have {TOKEN_BYTES_MIN} to 1024 ASCII characters, without spaces"
    )]
    BadToken,
    /// The system has refused a thread, or random numbers.
    #[error("the observer cannot start: {0}")]
    System(#[from] io::Error),
}

/// Kept with the node, which drops it at the end of its shutdown.
#[derive(Default)]
struct ShutDown(tokio::sync::watch::Sender<()>);

impl Observer {
    /// An observer that will listen on `host:port`. With port 0 the system chooses one: see [`Observing::address`].
    pub fn new(address: impl Into<String>) -> Self {
        let probes =
            Probes { startup: Vec::new(), ready: Vec::new(), live_within: LIVE_WITHIN_DEFAULT };
        Self { address: address.into(), token: None, hosts: Vec::new(), probes, is_outside: false }
    }

    /// Sets the secret that the page needs, and lets callers of other machines see the page. Spaces and line ends around
    /// it do not count.
    ///
    /// By default it is the variable `STARLINGS_OBSERVER_TOKEN`, with the same effect, or else random. It travels in the
    /// clear: outside of a network that you trust, put a proxy with TLS before the port.
    pub fn token(mut self, token: impl AsRef<str>) -> Self {
        self.token = Some(Token::of(token.as_ref()));
        self
    }

    /// Lets callers of this machine use a name as their `Host`, as a proxy or a scraper may. By default they use an IP
    /// address or `localhost`: a site of a stranger can have any other name lead a browser here.
    pub fn allow_host(mut self, name: impl Into<String>) -> Self {
        self.hosts.push(name.into());
        self
    }

    /// Adds a condition to `/health/startup`. Once all have held, they are not asked again.
    ///
    /// A check runs on a thread for blocking work. One that panics, or takes more than 500 ms, does not hold.
    pub fn startup(mut self, name: &str, holds: impl Fn() -> bool + Send + Sync + 'static) -> Self {
        self.probes.startup.push(Check::new(name, holds));
        self
    }

    /// Adds a condition to `/health/ready`, which is asked for each probe, as those of [`Observer::startup`] are.
    ///
    /// It should not depend on other nodes: else a partition takes all of them out of service.
    pub fn ready(mut self, name: &str, holds: impl Fn() -> bool + Send + Sync + 'static) -> Self {
        self.probes.ready.push(Check::new(name, holds));
        self
    }

    /// Sets how long the program may block all its threads before `/health/live` fails. 30 s by default.
    pub const fn live_within(mut self, time: Duration) -> Self {
        self.probes.live_within = time;
        self
    }

    /// For a hidden node: the page shows the nodes that it is connected with and not itself, and it connects with all
    /// nodes that those know. This is `starlings observe`.
    pub const fn outside(mut self) -> Self {
        self.is_outside = true;
        self
    }

    /// Binds the address, and starts the observer's thread.
    ///
    /// # Errors
    /// Any [`ObserverError`].
    pub async fn start(self, node: &Node) -> Result<Observing, ObserverError> {
        let Self { address, token, hosts, probes, is_outside } = self;
        let variable =
            || std::env::var_os(TOKEN_VARIABLE).map(|it| Token::of(&it.to_string_lossy()));
        let access = Access::new(token.or_else(variable), hosts)?;
        let site = Arc::new(Site {
            access,
            answers: Answers::new(node, is_outside),
            health: Health::new(node, probes),
            outside: Outside::default(),
            stopped: Notify::new(),
        });
        let (bound, is_bound) = oneshot::channel();
        let (served, place) = (Arc::clone(&site), address.trim().to_owned());
        let mut shut_down = node.extension(ShutDown::default).0.subscribe();
        std::thread::Builder::new().name("starlings-watch".to_owned()).spawn(move || {
            let runtime = match tokio::runtime::Builder::new_current_thread().enable_all().build() {
                Ok(runtime) => runtime,
                Err(error) => return drop(bound.send(Err(error))),
            };
            runtime.block_on(async {
                let listener = match TcpListener::bind(place).await {
                    Ok(listener) => listener,
                    Err(error) => return drop(bound.send(Err(error))),
                };
                // Nobody could stop an observer whose start was given up.
                if bound.send(listener.local_addr()).is_ok() {
                    tokio::select! {
                        () = drive(listener, &served) => {}
                        _ = shut_down.changed() => {}
                    }
                }
            });
            // A check of the program may never return.
            runtime.shutdown_background();
        })?;
        let bound = is_bound.await.map_err(io::Error::other)?;
        let address = bound.map_err(|source| ObserverError::Listen { address, source })?;
        tracing::info!(node = %node.name(), %address, "observer started");
        Ok(Observing { address, site })
    }
}

/// Runs until it is stopped, or the runtime of the program has ended.
async fn drive(listener: TcpListener, site: &Arc<Site>) {
    tokio::select! {
        () = server::drive(listener, site) => {}
        () = site.health.drive_beat() => {}
        () = site.answers.drive_expiry() => {}
        () = site.outside.drive(&site.answers), if site.answers.is_outside() => {}
        () = site.stopped.notified() => {}
    }
}

impl Observing {
    /// The address that it listens on.
    #[must_use]
    pub const fn address(&self) -> SocketAddr {
        self.address
    }

    /// The link to the page, for a browser on this machine. It holds the token: it is not for a log that many read.
    #[must_use]
    pub fn url(&self) -> String {
        let mut address = self.address;
        if address.ip().is_unspecified() {
            let (v4, v6) = (Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into());
            address.set_ip(if address.is_ipv4() { v4 } else { v6 });
        }
        format!("http://{address}/#token={}", self.site.access.token_in_url())
    }

    /// Has `/health/ready` fail from now on, and waits so that load balancers notice. Call it before the program ends what
    /// takes requests. The shutdown of the node has the same effect, without the wait.
    ///
    /// # Cancel safety
    /// Once polled, the probe fails.
    pub async fn withdraw(&self, wait: Duration) {
        self.site.health.withdraw();
        tokio::time::sleep(wait).await;
    }

    /// What `/metrics` gives: for a program that has an endpoint of its own, to append to its text.
    pub async fn metrics(&self) -> String {
        crate::metrics::text(&self.site.answers, &self.site.health).await
    }

    /// Ends the observer; its port is closed shortly after.
    pub fn stop(&self) {
        self.site.stopped.notify_one();
    }
}
