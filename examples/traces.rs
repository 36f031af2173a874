//! A distributed trace over two nodes for Jaeger, Zipkin or an OpenTelemetry collector, with a span for each handler.
//!
//! `cargo run --example traces -- localhost:9411` sends Zipkin JSON, which all three accept. Omit the address to print
//! it.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use serde_json::{Value, json};
use starlings::prelude::*;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::sync::mpsc;
use tracing::span::{Attributes, Id};
use tracing_subscriber::layer::{Context, Layer, SubscriberExt as _};
use tracing_subscriber::{Registry, filter::Targets, util::SubscriberInitExt as _};

struct Stock;

#[actor(name = "shop.stock")]
impl Stock {
    fn init() -> Self {
        Self
    }

    #[call]
    async fn reserve(&self) {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

struct Checkout(Pid<Stock>);

#[actor(name = "shop.checkout")]
impl Checkout {
    fn init(stock: Pid<Stock>) -> Self {
        Self(stock)
    }

    #[call]
    async fn buy(&self) -> bool {
        self.0.reserve().await.is_ok()
    }
}

/// Passes each handler's span to the exporter, with the trace and span ids that messages carry between nodes.
struct Spans(mpsc::Sender<Value>);

impl Layer<Registry> for Spans {
    fn on_new_span(&self, attributes: &Attributes<'_>, id: &Id, cx: Context<'_, Registry>) {
        let mut fields = BTreeMap::new();
        attributes.record(&mut |field: &tracing::field::Field, value: &dyn Debug| {
            fields.insert(field.name(), format!("{value:?}").trim_matches('"').to_owned());
        });
        let field = |name| fields.get(name);
        let span = json!({
            "traceId": field("trace_id"), "id": field("span"), "name": field("kind"), "timestamp": micros(),
            "parentId": field("parent").filter(|id| id.bytes().any(|digit| digit != b'0')),
            "localEndpoint": {"serviceName": field("node")}, "tags": {"starlings.pid": field("pid")},
        });
        cx.span(id).inspect(|it| it.extensions_mut().insert(span));
    }

    fn on_close(&self, id: Id, cx: Context<'_, Registry>) {
        let span = cx.span(&id).and_then(|it| it.extensions_mut().remove::<Value>());
        let Some(Value::Object(mut span)) = span else { return };
        let began = span.get("timestamp").and_then(Value::as_u64).unwrap_or_default();
        span.insert("duration".to_owned(), micros().saturating_sub(began).max(1).into());
        // If the collector is slow, drop the span instead of blocking an actor.
        let _ = self.0.try_send(span.into());
    }
}

#[expect(clippy::disallowed_methods, reason = "spans have the time of day")]
fn micros() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |time| time.as_micros() as u64)
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let (sender, mut finished) = mpsc::channel(10_000);
    let handlers = Targets::new().with_target(starlings::TRACE_TARGET, tracing::Level::TRACE);
    tracing_subscriber::registry().with(Spans(sender).with_filter(handlers)).init();
    let start = |name| {
        Node::builder(name).cookie("the traces example").listen("127.0.0.1:0").port_mapper(None)
    };
    let front = start("front@localhost").start().await?;
    let store = start("store@localhost").spawnable::<Stock>().start().await?;
    front.connect(store.name(), store.address().as_deref()).await?;
    let checkout =
        front.spawn::<Checkout>(front.on(store.name()).spawn::<Stock>(()).await?).await?;
    assert!(checkout.buy().await?);
    tokio::join!(front.shutdown(), store.shutdown());

    // A real service would export from a task, several times a second. The spans of the node's own actors are left out.
    let is_shop =
        |span: &Value| span["name"].as_str().is_some_and(|name| name.starts_with("shop."));
    let spans: Vec<_> = std::iter::from_fn(|| finished.try_recv().ok()).filter(is_shop).collect();
    let is_below = |child: &Value, parent: &Value| {
        child["parentId"] == parent["id"] && child["name"] != parent["name"]
    };
    assert!(spans.iter().any(|child| spans.iter().any(|parent| is_below(child, parent))));
    let body = serde_json::to_string_pretty(&spans)?;
    let Some(collector) = std::env::args().nth(1) else {
        println!("{body}");
        return Ok(());
    };
    let (mut stream, mut answer) =
        (tokio::net::TcpStream::connect(&collector).await?, String::new());
    let head = format!(
        "POST /api/v2/spans HTTP/1.0\r\nHost: {collector}\r\nContent-Type: application/json"
    );
    stream
        .write_all(format!("{head}\r\nContent-Length: {}\r\n\r\n{body}", body.len()).as_bytes())
        .await?;
    stream.read_to_string(&mut answer).await?;
    println!("{} spans: {}", spans.len(), answer.lines().next().unwrap_or_default());
    Ok(())
}
