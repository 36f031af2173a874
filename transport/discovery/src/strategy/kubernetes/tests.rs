//! Tests against a mock API server, which implements list and watch as Kubernetes documents them. It uses TLS with its own
//! certificate authority.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair};
use rustls::ServerConfig;
use rustls::pki_types::PrivateKeyDer;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::io::{AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;

use super::*;
use crate::strategy::parse;
use crate::strategy::tests::here;
use crate::testing::DEADLINE;

/// The state of the mock server.
#[derive(Default)]
struct Held {
    objects: BTreeMap<String, Value>,
    /// The retained changes, each as one line of a watch.
    changes: Vec<Value>,
    /// The number of earlier changes that have been discarded.
    forgotten: usize,
    token: String,
    /// The status and body with which to answer a watch request instead.
    refusal: Option<(u16, Value)>,
    /// Whether watches get no answer at all.
    is_silent: bool,
    /// The queries of all requests.
    asked: Vec<String>,
}

struct Api {
    held: Mutex<Held>,
    changed: watch::Sender<()>,
    account: TempDir,
    port: u16,
}

fn status(code: u16, message: &str) -> Value {
    json!({"kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Failure", "message": message, "code": code})
}

impl Api {
    async fn start() -> Arc<Self> {
        Self::speaking(&rustls::version::TLS13).await
    }

    async fn speaking(version: &'static rustls::SupportedProtocolVersion) -> Arc<Self> {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let key = KeyPair::generate().unwrap();
        let authority = params.self_signed(&key).unwrap();
        let issuer = Issuer::new(params, key);
        let key = KeyPair::generate().unwrap();
        let own = CertificateParams::new(vec!["127.0.0.1".to_owned()]).unwrap();
        let own = own.signed_by(&key, &issuer).unwrap();
        let config = ServerConfig::builder_with_provider(provider());
        let config = config.with_protocol_versions(&[version]).unwrap().with_no_client_auth();
        let key = PrivateKeyDer::try_from(key.serialize_der()).unwrap();
        let config = config.with_single_cert(vec![own.der().clone()], key).unwrap();

        let account = tempfile::tempdir().unwrap();
        fs::write(account.path().join("ca.crt"), authority.pem()).unwrap();
        fs::write(account.path().join("namespace"), "shop").unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let api = Arc::new(Self {
            held: Mutex::default(),
            changed: watch::Sender::new(()),
            account,
            port,
        });
        api.replace_token("first");
        let serving = Arc::downgrade(&api);
        let acceptor = TlsAcceptor::from(Arc::new(config));
        tokio::spawn(async move {
            while let (Ok((stream, _)), Some(api)) = (listener.accept().await, serving.upgrade()) {
                let acceptor = acceptor.clone();
                tokio::spawn(async move {
                    let Ok(mut stream) = acceptor.accept(stream).await else { return };
                    let mut request = Vec::new();
                    while !request.ends_with(b"\r\n\r\n") {
                        request.push(stream.read_u8().await.unwrap());
                    }
                    let _ = api.answer(&String::from_utf8(request).unwrap(), &mut stream).await;
                    let _ = stream.shutdown().await;
                });
            }
        });
        api
    }

    fn replace_token(&self, token: &str) {
        token.clone_into(&mut self.held.lock().token);
        fs::write(self.account.path().join("token"), format!("{token}\n")).unwrap();
    }

    fn strategy(&self, what: &str) -> Arc<dyn DiscoveryStrategy> {
        let account = self.account.path().display();
        let port = self.port;
        parse(&format!("kubernetes:{what}?account={account}&server=127.0.0.1:{port}")).unwrap()
    }

    /// Creates or changes an object, or deletes it.
    fn set(&self, name: &str, object: Option<Value>) {
        {
            let mut held = self.held.lock();
            let version = (held.forgotten + held.changes.len() + 1).to_string();
            let change = |kind: &str, mut object: Value| {
                object["metadata"]["name"] = json!(name);
                object["metadata"]["resourceVersion"] = json!(version);
                json!({"type": kind, "object": object})
            };
            let change = match object {
                Some(object) => {
                    let is_new = held.objects.insert(name.to_owned(), object.clone()).is_none();
                    change(if is_new { "ADDED" } else { "MODIFIED" }, object)
                }
                None => change("DELETED", held.objects.remove(name).unwrap()),
            };
            held.changes.push(change);
        }
        self.changed.send_replace(());
    }

    async fn answer(
        &self,
        request: &str,
        to: &mut (impl AsyncWrite + Unpin),
    ) -> std::io::Result<()> {
        let url = request.split(' ').nth(1).unwrap();
        let options: BTreeMap<_, _> =
            url.split_once('?').unwrap().1.split('&').filter_map(|it| it.split_once('=')).collect();
        let (refusal, listed) = {
            let mut held = self.held.lock();
            held.asked.push(url.to_owned());
            let is_known = request.contains(&format!("authorization: Bearer {}\r\n", held.token));
            let unknown = (!is_known).then(|| (401, status(401, "Unauthorized")));
            let refusal = held.refusal.clone().filter(|_| options.contains_key("watch"));
            (unknown.or(refusal), list(&held, &options))
        };
        if let Some((code, body)) = refusal {
            return respond(to, code, &body.to_string()).await;
        }
        if !options.contains_key("watch") {
            return respond(to, 200, &listed.to_string()).await;
        }
        if self.held.lock().is_silent {
            return std::future::pending().await;
        }
        to.write_all(b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n").await?;
        let mut seen = options["resourceVersion"].parse::<usize>().unwrap();
        let mut changed = self.changed.subscribe();
        loop {
            let lines = {
                let held = self.held.lock();
                let last = held.forgotten + held.changes.len();
                let mut lines = match seen.checked_sub(held.forgotten) {
                    Some(first) => held.changes[first..].to_vec(),
                    None => {
                        vec![
                            json!({"type": "ERROR", "object": status(410, "too old resource version")}),
                        ]
                    }
                };
                let metadata = json!({"resourceVersion": last.to_string()});
                lines.push(json!({"type": "BOOKMARK", "object": {"metadata": metadata}}));
                seen = last;
                lines
            };
            for line in lines {
                // Send the line in two chunks, because a proxy may split it.
                let line = format!("{line}\n");
                for part in [&line[..9], &line[9..]] {
                    to.write_all(format!("{:x}\r\n{part}\r\n", part.len()).as_bytes()).await?;
                    to.flush().await?;
                }
            }
            changed.changed().await.map_err(std::io::Error::other)?;
        }
    }
}

fn list(held: &Held, options: &BTreeMap<&str, &str>) -> Value {
    let after = options.get("continue").copied().unwrap_or_default();
    let limit = options.get("limit").map_or(usize::MAX, |limit| limit.parse().unwrap());
    let mut rest = held.objects.iter().filter(|(name, _)| name.as_str() > after);
    let items: Vec<_> = rest.by_ref().take(limit).collect();
    let last = items.last().map(|(name, _)| name.as_str()).filter(|_| rest.next().is_some());
    let with_name = |(name, object): &(&String, &Value)| {
        let mut object = (*object).clone();
        object["metadata"]["name"] = json!(name);
        object
    };
    let version = (held.forgotten + held.changes.len()).to_string();
    json!({
        "metadata": {"resourceVersion": version, "continue": last.unwrap_or_default()},
        "items": items.iter().map(with_name).collect::<Vec<_>>(),
    })
}

async fn respond(to: &mut (impl AsyncWrite + Unpin), code: u16, body: &str) -> std::io::Result<()> {
    let head = format!("HTTP/1.1 {code} Some\r\nContent-Length: {}\r\n\r\n", body.len());
    to.write_all((head + body).as_bytes()).await
}

fn pod(ip: &str) -> Option<Value> {
    Some(json!({"metadata": {}, "status": {"phase": "Running", "podIP": ip}}))
}

/// Polls the strategy until it returns exactly these addresses.
async fn until(strategy: &Arc<dyn DiscoveryStrategy>, wanted: &[&str]) {
    let wanted: BTreeSet<_> = wanted.iter().map(|it| (*it).to_owned()).collect();
    let looks =
        async { while strategy.look(&here()).await.map(addresses).as_ref() != Ok(&wanted) {} };
    timeout(DEADLINE, looks).await.unwrap();
}

fn addresses(places: Vec<DiscoveredNode>) -> BTreeSet<String> {
    places.into_iter().map(|place| place.address).collect()
}

/// Goal: pods are tracked as they are created, terminate and are deleted, even if the token is replaced or the resource
/// version is too old.
#[tokio::test]
async fn pods_are_followed() {
    let api = Api::start().await;
    api.set("a", pod("10.0.0.1"));
    api.set("b", pod("fd00::2"));
    api.set("starting", Some(json!({"metadata": {}, "status": {"phase": "Pending"}})));
    let strategy = api.strategy("app=shop,tier!=test:4040");
    until(&strategy, &["10.0.0.1:4040", "[fd00::2]:4040"]).await;
    assert_eq!(strategy.interval(), Duration::ZERO);
    api.set("starting", pod("10.0.0.3"));
    until(&strategy, &["10.0.0.1:4040", "[fd00::2]:4040", "10.0.0.3:4040"]).await;
    api.replace_token("second");
    let ending = json!({"metadata": {"deletionTimestamp": "2026-12-22T06:00:00Z"}, "status": {"podIP": "fd00::2"}});
    api.set("b", Some(ending));
    until(&strategy, &["10.0.0.1:4040", "10.0.0.3:4040"]).await;
    api.set("a", None);
    until(&strategy, &["10.0.0.3:4040"]).await;
    let asked = api.held.lock().asked.clone();
    assert_eq!(asked.len(), 2, "one list and one watch: {asked:?}");
    assert!(
        asked[0]
            .starts_with("/api/v1/namespaces/shop/pods?labelSelector=app%3Dshop%2Ctier%21%3Dtest&")
    );

    // Another node starts from an old version.
    let late = api.strategy("app=shop:4040");
    until(&late, &["10.0.0.3:4040"]).await;
    api.set("c", pod("10.0.0.4"));
    {
        let mut held = api.held.lock();
        held.forgotten += held.changes.len();
        held.changes.clear();
    }
    until(&late, &["10.0.0.3:4040", "10.0.0.4:4040"]).await;
}

/// Goal: a long list is read in pages, and the port is taken from the service.
#[tokio::test]
async fn a_service_with_many_pods_is_read_whole() {
    let api = Api::start().await;
    let slice = |from: usize, port: Value| {
        let endpoint = |at| json!({"addresses": [format!("10.1.{from}.{at}")], "conditions": {"ready": false}});
        let mut endpoints: Vec<_> = (1..=2).map(endpoint).collect();
        endpoints.push(json!({"addresses": ["10.9.9.9"], "conditions": {"terminating": true}}));
        Some(json!({"metadata": {}, "addressType": "IPv4", "endpoints": endpoints, "ports": port}))
    };
    for from in 0..=PAGE {
        api.set(
            &format!("{from:04}"),
            slice(from, json!([{"name": "", "port": 4040, "protocol": "TCP"}])),
        );
    }
    let strategy = api.strategy("shop");
    let found = addresses(strategy.look(&here()).await.unwrap());
    assert_eq!(found.len(), 2 * (PAGE + 1));
    assert!(found.contains("10.1.500.2:4040"), "{found:?}");
    api.set(
        "0000",
        slice(0, json!([{"name": "http", "port": 80}, {"name": "starlings", "port": 4041}])),
    );
    api.set("0001", None);
    let several = api.strategy("shop").look(&here()).await.unwrap();
    assert!(addresses(several).contains("10.1.0.1:4041"));

    let api = Api::start().await;
    let why = api.strategy("shop").look(&here()).await.unwrap_err().to_string();
    assert!(why.contains("no service \"shop\""), "{why}");
    api.set("a", slice(0, json!([{"name": "http", "port": 80}, {"name": "grpc", "port": 81}])));
    let why = api.strategy("shop").look(&here()).await.unwrap_err().to_string();
    assert!(why.contains("http, grpc") && why.contains("kubernetes:NAME:PORT"), "{why}");
    assert!(api.strategy("shop:7").look(&here()).await.is_ok());
    // These pods belong to a deployment to which the port has just been added.
    api.set("b", slice(1, json!([{"name": "starlings", "port": 4040}])));
    assert_eq!(api.strategy("shop").look(&here()).await.unwrap().len(), 2);
}

/// Goal: if watching is not allowed, the strategy polls the list of pods instead. Errors say what failed.
#[tokio::test]
async fn refusals_are_named_and_watches_replaced() {
    let api = Api::start().await;
    api.set("a", pod("10.0.0.1"));
    api.held.lock().refusal = Some((403, status(403, "pods is forbidden: cannot watch")));
    let strategy = api.strategy("app=shop:4040");
    until(&strategy, &["10.0.0.1:4040"]).await;
    api.set("b", pod("10.0.0.2"));
    until(&strategy, &["10.0.0.1:4040", "10.0.0.2:4040"]).await;
    assert_eq!(strategy.interval(), INTERVAL);

    api.held.lock().refusal = None;
    api.held.lock().is_silent = true;
    api.set("c", pod("10.0.0.3"));
    until(&strategy, &["10.0.0.1:4040", "10.0.0.2:4040", "10.0.0.3:4040"]).await;
    api.set("c", None);

    // A malformed event changes nothing, and does not stop the strategy.
    api.held.lock().refusal = Some((200, json!(["no", "event"])));
    api.set("b", None);
    until(&strategy, &["10.0.0.1:4040"]).await;

    api.held.lock().token = "unknown".to_owned();
    let why = api.strategy("app=shop:4040").look(&here()).await.unwrap_err().to_string();
    assert!(why.contains("401") && why.contains("Unauthorized"), "{why}");
    fs::write(api.account.path().join("ca.crt"), "none").unwrap();
    let why = strategy.look(&here()).await.unwrap_err().to_string();
    assert!(why.contains("no certificate in ca.crt"), "{why}");
    let nobody = parse("kubernetes:shop?account=/nowhere").unwrap();
    assert!(nobody.look(&here()).await.unwrap_err().to_string().contains("/nowhere/namespace"));
}

/// Goal: a response of the wrong shape changes nothing.
#[test]
fn answers_of_the_wrong_shape_are_refused() {
    for wrong in
        ["{}", "[]", "null", r#"{"items": []}"#, r#"{"metadata": {}, "items": {}}"#, "<html>"]
    {
        assert!(serde_json::from_str::<List>(wrong).is_err(), "{wrong}");
    }
    let mut objects = Objects::default();
    let empty = serde_json::from_str(r#"{"metadata": {"resourceVersion": "7"}, "items": null}"#);
    assert_eq!(objects.extend(empty.unwrap()), None);
    assert_eq!(objects.discovered(None), Ok(Vec::new()));
    for wrong in
        ["{}", "", r#"{"type": "ADDED"}"#, r#"{"type": "ERROR", "object": {"metadata": {}}}"#]
    {
        assert!(objects.apply(wrong.as_bytes()).is_err(), "{wrong}");
    }
    assert_eq!(objects.version(), "7");
}

/// Goal: responses recorded by other projects are parsed. The pods are a 2018 response of Google's Kubernetes, from the
/// tests of libcluster (MIT). The endpoint slice has every possible field, and is from `k8s.io/api` (Apache-2.0).
#[test]
fn recorded_answers_are_understood() {
    let mut pods = Objects::default();
    assert_eq!(
        pods.extend(serde_json::from_str(include_str!("recorded/pods.json")).unwrap()),
        None
    );
    assert_eq!(pods.version(), "17042410");
    assert_eq!(addresses(pods.discovered(Some(7)).unwrap()), ["10.48.33.136:7".to_owned()].into());

    let slice = include_str!("recorded/endpoint_slice.json").trim();
    let serving = slice.replace("\"terminating\": true", "\"terminating\": false");
    for (slice, wanted) in [(slice, None), (&*serving, Some("addressesValue:3".to_owned()))] {
        let mut slices = Objects::default();
        let event = format!(r#"{{"type":"ADDED","object":{slice}}}"#);
        assert_eq!(slices.apply(event.as_bytes()), Ok(true));
        assert_eq!(slices.version(), "resourceVersionValue");
        let serving = slices.discovered(Some(3)).unwrap();
        assert_eq!(addresses(serving), wanted.into_iter().collect());
    }
}

#[tokio::test]
async fn a_server_with_tls_1_2_at_most_is_asked() {
    let api = Api::speaking(&rustls::version::TLS12).await;
    api.set("a", pod("10.0.0.1"));
    until(&api.strategy("app=shop:4040"), &["10.0.0.1:4040"]).await;
}
