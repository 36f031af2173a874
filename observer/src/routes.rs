//! Routes HTTP requests to their handlers.

use std::net::IpAddr;

use bytes::Bytes;
use http_body_util::Full;
use hyper::header::{self, HeaderName, HeaderValue};
use hyper::http::request::Parts;
use hyper::{Method, StatusCode};
use prometheus_client::encoding::prometheus_text::CONTENT_TYPE as METRICS;
use tokio::sync::Notify;

use crate::access::{Access, random_text};
use crate::answers::Answers;
use crate::health::Health;
#[cfg(feature = "net")]
use crate::outside::Outside;
use crate::{api, metrics, page};

type Response = hyper::Response<Full<Bytes>>;

const TEXT: &str = "text/plain; charset=utf-8";

const FOREIGN_HOST: &str = "this Host header is not allowed: use localhost or an IP address, or add the host with Observer::allow_host";
const OTHER_MACHINE: &str = "the page is served only to this machine: forward the port with ssh -L or \
    kubectl port-forward, or set STARLINGS_OBSERVER_TOKEN";

/// The state that all requests share.
#[derive(Debug)]
pub(crate) struct Site {
    pub(crate) access: Access,
    pub(crate) answers: Answers,
    pub(crate) health: Health,
    pub(crate) sources: metrics::Sources,
    #[cfg(feature = "net")]
    pub(crate) outside: Outside,
    pub(crate) stopped: Notify,
}

impl Site {
    pub(crate) async fn metrics(&self) -> String {
        metrics::text(&self.answers, &self.health, &self.sources).await
    }

    pub(crate) async fn answer(&self, caller: IpAddr, request: &Parts) -> Response {
        let head = |name: HeaderName| request.headers.get(name).map(HeaderValue::as_bytes);
        if request.method != Method::GET && request.method != Method::HEAD {
            let refusal =
                text(StatusCode::METHOD_NOT_ALLOWED, "the observer is read-only: use GET or HEAD");
            return with_header(refusal, header::ALLOW, "GET, HEAD");
        }
        match request.uri.path() {
            // Probes accept any `Host` header, because a refusal would restart the pod.
            "/health/startup" => probe(self.health.startup().await),
            "/health/live" => probe(self.health.live()),
            "/health/ready" => probe(self.health.ready().await),
            _ if !self.access.allows_host(caller, head(header::HOST)) => {
                text(StatusCode::FORBIDDEN, FOREIGN_HOST)
            }
            "/metrics" => body(StatusCode::OK, METRICS, self.metrics().await),
            "/" | "/api/report" if !self.access.allows_page(caller) => {
                text(StatusCode::FORBIDDEN, OTHER_MACHINE)
            }
            "/" => match random_text() {
                Ok(nonce) => {
                    let page = body(StatusCode::OK, "text/html; charset=utf-8", page::html(&nonce));
                    with_header(page, header::CONTENT_SECURITY_POLICY, &page::policy(&nonce))
                }
                Err(error) => text(StatusCode::INTERNAL_SERVER_ERROR, &error.to_string()),
            },
            "/api/report" if !self.access.allows_bearer(head(header::AUTHORIZATION)) => {
                let refusal = text(
                    StatusCode::UNAUTHORIZED,
                    "the token is missing or wrong: send it as `Authorization: Bearer TOKEN`",
                );
                with_header(refusal, header::WWW_AUTHENTICATE, "Bearer")
            }
            "/api/report" => {
                match api::report(self, request.uri.query().unwrap_or_default()).await {
                    Ok(json) => body(StatusCode::OK, "application/json", json),
                    Err(why) => text(StatusCode::BAD_REQUEST, why),
                }
            }
            _ => text(
                StatusCode::NOT_FOUND,
                "unknown path; the observer serves /, /metrics, /health/startup, /health/live and /health/ready",
            ),
        }
    }
}

fn probe(outcome: Result<(), String>) -> Response {
    match outcome {
        Ok(()) => text(StatusCode::OK, "ok"),
        Err(why) => text(StatusCode::SERVICE_UNAVAILABLE, &why),
    }
}

fn text(status: StatusCode, line: &str) -> Response {
    body(status, TEXT, format!("{line}\n"))
}

fn body(status: StatusCode, kind: &str, body: String) -> Response {
    let mut response = Response::new(Full::from(body));
    *response.status_mut() = status;
    let headers = [
        (header::CONTENT_TYPE, kind),
        (header::CACHE_CONTROL, "no-store"),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (header::REFERRER_POLICY, "no-referrer"),
    ];
    headers.into_iter().fold(response, |response, (name, value)| with_header(response, name, value))
}

fn with_header(mut response: Response, name: HeaderName, value: &str) -> Response {
    response.headers_mut().extend(HeaderValue::from_str(value).map(|value| (name, value)));
    response
}
