//! Discovers the pods of a service or label selector through the Kubernetes API server.
//!
//! ```text
//!   list ── all objects, and their version ──▶ watch ── each change after that version ──▶ nodes
//!    ▲                                           │
//!    └── the version is too old, or it fails ────┘
//! ```
//!
//! A poll lasts until something changes, and the watch stays open between polls. If watching fails but listing works,
//! the objects are listed every 5 s.
//!
//! Pods that are not ready are included, because nodes find each other before they become ready. Terminating pods are
//! excluded.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use rustls::crypto::{CryptoProvider, ring};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use rustls::{ClientConfig, RootCertStore};
use starlings_runtime::BoxFuture;
use starlings_runtime::internal::services::outlasts;
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout_at};

use super::http::{Answer, Server};
use super::url::{options, with_port};
use super::{DiscoveryError, DiscoveryStrategy, INTERVAL, LocalNode, read};
use crate::finder::LOOK_MAX;
use crate::proto::places::DiscoveredNode;
use objects::{List, Objects};

mod objects;

/// The service account directory, which holds the pod's token, the API server's CA certificate and the namespace.
const ACCOUNT: &str = "/var/run/secrets/kubernetes.io/serviceaccount";

/// Page size of a list request.
const PAGE: usize = 500;

/// How long a poll waits for changes. This is shorter than the timeout of a poll.
const ROUND: Duration = Duration::from_secs(8);
const _: () = assert!(outlasts(LOOK_MAX, ROUND));

/// How long a poll collects further changes after the first, since pods often start in batches.
const BATCH_WINDOW: Duration = Duration::from_millis(100);

/// The timeout of a watch on the API server. If the server has not closed the watch by then, the connection is dead.
const WATCH: Duration = Duration::from_secs(60);

/// A watch that closes sooner than this has failed.
const WATCH_MIN: Duration = Duration::from_secs(5);

/// Discovers nodes in pods through the Kubernetes API server. The pods need permission to `list` and `watch` the
/// queried resources.
///
/// Needs the feature `kubernetes`.
///
/// Those are `endpointslices` for a service, and `pods` for a selector. Without `watch`, they are listed every 5 s. A
/// service with several ports must name the nodes' port `starlings`. The connection uses TLS 1.2 or 1.3.
#[derive(Debug)]
pub struct Kubernetes {
    query: Query,
    watch_state: Arc<Mutex<Option<WatchState>>>,
    /// Whether a watch reports changes immediately.
    is_watching: Arc<AtomicBool>,
}

#[derive(Debug, Clone)]
struct Query {
    kind: Kind,
    port: Option<u16>,
    namespace: Option<String>,
    account: PathBuf,
    server: Option<(String, u16)>,
}

/// The resource to query.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Kind {
    /// The endpoint slices of a service.
    Service(String),
    /// The pods that a selector matches.
    Pods(String),
}

/// The listed objects, and the watch that keeps them up to date.
#[derive(Debug)]
struct WatchState {
    objects: Objects,
    watch: Option<(Answer, Instant)>,
}

impl Kubernetes {
    /// Discovers the pods of a service, whether or not they are ready. The service may be headless. Nodes are expected
    /// at the service's port, unless [`Kubernetes::port`] sets another.
    pub fn service(name: impl Into<String>) -> Self {
        Self::new(Kind::Service(name.into()))
    }

    /// Discovers the pods that match a label selector, such as `app=shop`. Their nodes must listen on `port`.
    pub fn pods(selector: impl Into<String>, port: u16) -> Self {
        Self::new(Kind::Pods(selector.into())).port(port)
    }

    fn new(kind: Kind) -> Self {
        let (port, namespace, server) = Default::default();
        let query = Query { kind, port, namespace, account: ACCOUNT.into(), server };
        Self { query, watch_state: Arc::default(), is_watching: Arc::default() }
    }

    /// Sets the port on which the nodes listen.
    #[must_use]
    pub fn port(mut self, port: u16) -> Self {
        self.query.port = Some(port);
        self
    }

    /// Searches this namespace instead of the pod's own.
    #[must_use]
    pub fn namespace(mut self, namespace: impl Into<String>) -> Self {
        self.query.namespace = Some(namespace.into());
        self
    }

    /// Reads `token`, `ca.crt` and `namespace` from this directory instead of the pod's service account directory.
    #[must_use]
    pub fn account(mut self, folder: impl Into<PathBuf>) -> Self {
        self.query.account = folder.into();
        self
    }

    /// Uses the API server at this host and port instead of the one in the pod's environment.
    #[must_use]
    pub fn server(mut self, host: impl Into<String>, port: u16) -> Self {
        self.query.server = Some((host.into(), port));
        self
    }

    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let (text, options) = options(text, &["namespace", "server", "account"])?;
        let is_selector = text.contains(['=', '!']);
        let (name, port) = if is_selector || text.contains(':') {
            with_port(text).map(|(name, port)| (name, Some(port)))?
        } else {
            (text, None)
        };
        let is_service = |name: &str| name.chars().all(|at| at.is_alphanumeric() || at == '-');
        let mut parsed = match port {
            _ if name.is_empty() => {
                return Err("the name of the Kubernetes service is missing".to_owned());
            }
            Some(port) if is_selector => Self::pods(name, port),
            _ if is_service(name) => Self::service(name),
            _ => {
                return Err(format!(
                    "{name:?} must be a service name, such as shop, or labels, such as app=shop"
                ));
            }
        };
        parsed.query.port = port;
        if let Some(namespace) = options.get("namespace") {
            parsed = parsed.namespace(*namespace);
        }
        if let Some(folder) = options.get("account") {
            parsed = parsed.account(folder);
        }
        if let Some(server) = options.get("server") {
            let (host, port) = with_port(server)?;
            parsed = parsed.server(host, port);
        }
        Ok(parsed)
    }
}

impl Query {
    /// Returns the addresses after the next change or a timeout. Sets `is_watching` if a watch will report the next
    /// change.
    async fn look(
        &self,
        watch_state: &mut Option<WatchState>,
        is_watching: &AtomicBool,
    ) -> Result<Vec<DiscoveredNode>, DiscoveryError> {
        let is_first = watch_state.is_none();
        if let Some(known) = watch_state {
            let Err(error) = self.watch(known).await else {
                is_watching.store(true, Ordering::Relaxed);
                return known.objects.discovered(self.port);
            };
            tracing::debug!(why = %error, "cannot watch the pods; polling instead");
            // If this poll times out while listing, the next poll starts with a list.
            *watch_state = None;
        }
        is_watching.store(is_first, Ordering::Relaxed);
        let objects = self.list().await?;
        let known = watch_state.insert(WatchState { objects, watch: None });
        known.objects.discovered(self.port)
    }

    async fn list(&self) -> Result<Objects, DiscoveryError> {
        let mut objects = Objects::default();
        let mut page = String::new();
        loop {
            let list: List = self.ask(&format!("&limit={PAGE}{page}")).await?.json().await?;
            let Some(next) = objects.extend(list) else { break };
            page = format!("&continue={}", encode(&next));
        }
        match &self.kind {
            // Even a service without pods has an endpoint slice.
            Kind::Service(name) if objects.is_empty() => {
                Err(DiscoveryError(format!("there is no service {name:?}, or it selects no pods")))
            }
            Kind::Service(_) | Kind::Pods(_) => Ok(objects),
        }
    }

    /// Waits for changes until the round is over.
    async fn watch(&self, known: &mut WatchState) -> Result<(), DiscoveryError> {
        let mut end = Instant::now() + ROUND;
        let (answer, since) = match &mut known.watch {
            Some(watch) => watch,
            none => {
                let query = format!(
                    "&watch=true&allowWatchBookmarks=true&resourceVersion={}&timeoutSeconds={}",
                    encode(known.objects.version()),
                    WATCH.as_secs()
                );
                let asked = timeout_at(end, self.ask(&query)).await;
                let answer = asked.map_err(|_| {
                    DiscoveryError(
                        "the Kubernetes API server did not answer a watch request".to_owned(),
                    )
                })??;
                none.insert((answer, Instant::now()))
            }
        };
        let since = *since;
        loop {
            let ended = match timeout_at(end, answer.line()).await {
                Ok(Ok(Some(line))) => {
                    if known.objects.apply(&line)? {
                        end = end.min(Instant::now() + BATCH_WINDOW);
                    }
                    continue;
                }
                Err(_) if since.elapsed() < WATCH + ROUND => return Ok(()),
                Err(_) | Ok(Ok(None)) => DiscoveryError(
                    "the Kubernetes API server closed the watch immediately".to_owned(),
                ),
                Ok(Err(error)) => error,
            };
            if since.elapsed() < WATCH_MIN {
                return Err(ended);
            }
            known.watch = None;
            return Ok(());
        }
    }

    async fn ask(&self, query: &str) -> Result<Answer, DiscoveryError> {
        let read = async |name: &str| read(&self.account.join(name)).await;
        let namespace = match &self.namespace {
            Some(namespace) => namespace.clone(),
            None => read("namespace").await?,
        };
        let (api, kind, selector) = match &self.kind {
            Kind::Service(name) => {
                let selector = format!("kubernetes.io/service-name={name}");
                ("apis/discovery.k8s.io/v1", "endpointslices", selector)
            }
            Kind::Pods(selector) => ("api/v1", "pods", selector.clone()),
        };
        let namespace = encode(&namespace);
        let selector = encode(&selector);
        let path = format!("/{api}/namespaces/{namespace}/{kind}?labelSelector={selector}{query}");
        // Read both on every request: the token rotates every hour, and the CA certificate may rotate too.
        let token = read("token").await?;
        let authority = read("ca.crt").await?;
        let (host, port) = self.server.clone().map_or_else(server_from_env, Ok)?;
        let server = Server { host, port, tls: Some(Arc::new(tls_config(&authority)?)) };
        server.ask(&path, Some(&token)).await
    }
}

impl DiscoveryStrategy for Kubernetes {
    fn url(&self) -> String {
        let Query { kind, port, namespace, .. } = &self.query;
        let (Kind::Service(name) | Kind::Pods(name)) = kind;
        let port = port.map(|port| format!(":{port}")).unwrap_or_default();
        let namespace = namespace.as_ref().map(|it| format!("?namespace={it}"));
        format!("kubernetes:{name}{port}{}", namespace.unwrap_or_default())
    }

    fn look(
        &self,
        _: &LocalNode,
    ) -> BoxFuture<'static, Result<Vec<DiscoveredNode>, DiscoveryError>> {
        let query = self.query.clone();
        let watch_state = Arc::clone(&self.watch_state);
        let is_watching = Arc::clone(&self.is_watching);
        Box::pin(async move { query.look(&mut *watch_state.lock().await, &is_watching).await })
    }

    /// No delay while a watch is active, because each poll waits until something changes.
    fn interval(&self) -> Duration {
        if self.is_watching.load(Ordering::Relaxed) { Duration::ZERO } else { INTERVAL }
    }
}

/// Reads the address of the API server from the pod's environment.
fn server_from_env() -> Result<(String, u16), DiscoveryError> {
    let variable = |name: &str| {
        std::env::var(name).map_err(|_| {
            DiscoveryError(format!("{name} is not set: `kubernetes:` works only inside a pod"))
        })
    };
    let port = variable("KUBERNETES_SERVICE_PORT")?;
    let port = port.parse().map_err(|_| {
        DiscoveryError(format!("KUBERNETES_SERVICE_PORT must be a port number, but is {port:?}"))
    })?;
    Ok((variable("KUBERNETES_SERVICE_HOST")?, port))
}

/// Returns a TLS configuration that trusts these PEM-encoded CA certificates.
fn tls_config(authorities: &str) -> Result<ClientConfig, DiscoveryError> {
    let mut roots = RootCertStore::empty();
    for authority in CertificateDer::pem_slice_iter(authorities.as_bytes()) {
        roots.add(authority.map_err(DiscoveryError::of)?).map_err(DiscoveryError::of)?;
    }
    if roots.is_empty() {
        return Err(DiscoveryError("the service account has no certificate in ca.crt".to_owned()));
    }
    let config = ClientConfig::builder_with_provider(provider());
    let config = config.with_safe_default_protocol_versions().map_err(DiscoveryError::of)?;
    Ok(config.with_root_certificates(roots).with_no_client_auth())
}

#[expect(
    deprecated,
    reason = "ring has no post-quantum key exchange: D31 in docs/contributing/decisions.md"
)]
fn provider() -> Arc<CryptoProvider> {
    Arc::new(ring::default_provider())
}

/// Percent-encodes text for a path or a query.
fn encode(text: &str) -> String {
    let mut encoded = String::with_capacity(text.len());
    for byte in text.bytes() {
        if byte.is_ascii_alphanumeric() || b"-._~".contains(&byte) {
            encoded.push(char::from(byte));
        } else {
            encoded += &format!("%{byte:02X}");
        }
    }
    encoded
}

#[cfg(test)]
mod tests;
