//! The feature `opentelemetry`, with the usual layer of `tracing-opentelemetry` and the SDK's default sampler.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::error::Error;
use std::time::Duration;

use opentelemetry::trace::TracerProvider as _;
use opentelemetry_sdk::trace::{InMemorySpanExporter, SdkTracerProvider, SpanData};
use starlings::actors::TraceContext;
use starlings::prelude::*;
use starlings::until;
use starlings_fixtures::DEADLINE;
use starlings_jobs::prelude::*;
use tracing::{Instrument as _, info_span};
use tracing_subscriber::prelude::*;
use tracing_subscriber::{EnvFilter, reload};

type Fallible<T = ()> = Result<T, Box<dyn Error>>;

/// Exports a span with this name, as a child of the current one.
fn mark(label: &str) {
    drop(info_span!("mark", otel.name = label));
}

struct Stock;

#[derive(Debug)]
struct Later(String);

#[actor(name = "stock")]
impl Stock {
    fn init() -> Self {
        Self
    }

    #[call]
    fn reserve(&self, label: String) -> Option<String> {
        mark(&label);
        TraceContext::current().map(|context| context.to_string())
    }

    #[call]
    async fn forward(&self, to: Pid<Self>, label: String) -> Option<String> {
        async { to.reserve(label).await.unwrap() }.instrument(info_span!("forward")).await
    }

    #[cast]
    fn defer(&self, label: String, cx: &mut Cx<Self>) {
        cx.send_after(Duration::ZERO, Later(label));
    }

    #[info]
    fn later(&self, later: Later) {
        mark(&later.0);
    }
}

#[remote(name = "mail")]
fn mail(_job: Job, label: String) {
    mark(&label);
}

#[remote(name = "resize")]
async fn resize(label: String) {
    tokio::task::yield_now().await;
    mark(&label);
}

struct Shop {
    exporter: InMemorySpanExporter,
    front: Node,
    near: Pid<Stock>,
    far: Pid<Stock>,
}

impl Shop {
    /// Returns the names of the ancestors of a span, from its parent to the root, once they are all exported.
    async fn ancestors(&self, label: &str) -> Vec<String> {
        let find = || {
            let spans = self.exporter.get_finished_spans().unwrap();
            let mut span: &SpanData = spans.iter().find(|it| it.name == label)?;
            let (trace, mut names) = (span.span_context.trace_id(), Vec::new());
            while span.parent_span_id != opentelemetry::SpanId::INVALID {
                span = spans.iter().find(|it| it.span_context.span_id() == span.parent_span_id)?;
                assert_eq!(span.span_context.trace_id(), trace);
                names.push(span.name.to_string());
            }
            Some(names)
        };
        until(DEADLINE, async || find().is_some()).await.expect(label);
        find().unwrap()
    }

    /// Makes every kind of request within a span. Each handler marks its span with the request's kind and `round`.
    async fn request(&self, round: &str) -> Fallible {
        let label = |kind| format!("{kind} {round}");
        let requests = async {
            self.near.reserve(label("local")).await?;
            self.near.forward(self.far.clone(), label("remote")).await?;
            self.far.defer(label("timer"))?;
            self.front.keyed::<Stock>("stocks").get(round).reserve(label("keyed")).await?;
            self.front.queue("mail").add(mail, label("job")).await?;
            self.front.pool("images").run(resize, label("pool")).await?;
            Ok(())
        };
        requests.instrument(info_span!("request")).await
    }

    async fn spans_nest_under_their_callers(&self) -> Fallible {
        self.request("usual").await?;
        assert_eq!(self.ancestors("local usual").await, ["stock", "request"]);
        assert_eq!(self.ancestors("remote usual").await, ["stock", "forward", "stock", "request"]);
        assert_eq!(self.ancestors("timer usual").await, ["stock", "stock", "request"]);
        assert_eq!(self.ancestors("keyed usual").await, ["stock", "request"]);
        assert_eq!(self.ancestors("job usual").await, ["job", "request"]);
        assert_eq!(self.ancestors("pool usual").await, ["job", "request"]);
        Ok(())
    }

    async fn nothing_outside_of_a_span_joins_or_begins_a_trace(&self) -> Fallible {
        assert_eq!(self.far.reserve("outside".to_owned()).await?, None);
        self.front.queue("mail").add(mail, "job outside".to_owned()).await?;
        assert_eq!(self.ancestors("job outside").await, ["job"]);
        let spans = self.exporter.get_finished_spans()?;
        let own: Vec<_> = spans.iter().filter(|it| it.name.contains("starlings")).collect();
        assert!(own.is_empty(), "{own:?}");
        Ok(())
    }

    async fn the_sampling_decision_is_kept(&self) -> Fallible {
        let id = "11112222333344445555666677778888";
        for (flags, is_sampled) in [("00", false), ("01", true)] {
            let context: TraceContext = format!("00-{id}-1234123412341234-{flags}").parse()?;
            let forward = async { self.near.forward(self.far.clone(), flags.to_owned()).await };
            let header = context.run(forward).await?.unwrap();
            assert!(header.contains(id) && header.ends_with(flags), "{header}");
            let job = async { self.front.queue("mail").add(mail, flags.to_owned()).await };
            let job = context.run(job).await?;
            let is_done = async || self.front.queue("mail").status(job).await.unwrap().is_none();
            until(DEADLINE, is_done).await?;
            let spans = self.exporter.get_finished_spans()?;
            let marks = spans.iter().filter(|it| it.name == flags);
            let traces: Vec<_> = marks.map(|it| it.span_context.trace_id().to_string()).collect();
            assert_eq!(traces, vec![id; if is_sampled { 2 } else { 0 }]);
        }
        Ok(())
    }

    async fn every_handler_is_below_the_request(&self, round: &str) -> Fallible {
        self.request(round).await?;
        for kind in ["local", "remote", "timer", "keyed", "job", "pool"] {
            let ancestors = self.ancestors(&format!("{kind} {round}")).await;
            assert_eq!(ancestors.last().unwrap(), "request", "{kind} {round}");
        }
        Ok(())
    }
}

/// This is one test, because the threads of a node need the global subscriber.
#[tokio::test(flavor = "multi_thread")]
async fn handlers_and_jobs_continue_the_traces_of_opentelemetry() -> Fallible {
    let exporter = InMemorySpanExporter::default();
    let provider = SdkTracerProvider::builder().with_simple_exporter(exporter.clone()).build();
    let (filter, levels) = reload::Layer::new(EnvFilter::new("info"));
    let layer = tracing_opentelemetry::layer().with_tracer(provider.tracer("test"));
    tracing_subscriber::registry().with(filter).with(layer).init();

    let builder = |name| {
        let builder = Node::builder(name).cookie("the test of traces").listen("127.0.0.1:0");
        builder.port_mapper(None).tables(TablesConfig::voters(["back@localhost"]).in_memory())
    };
    // The loops that begin within this span must not pass it on.
    let start = || info_span!("start");
    let front = builder("front@localhost").start().instrument(start()).await?;
    let back = builder("back@localhost").spawnable::<Stock>().start().instrument(start()).await?;
    async { front.connect(back.name(), back.address().as_deref()).await }
        .instrument(start())
        .await?;
    let children = Supervisor::one_for_one()
        .child(Keyed::<Stock>::by(|_| ()).into_child("stocks"))
        .child(Queue::new("mail").into_child())
        .child(Worker::of("mail").job(mail).into_child())
        .child(Pool::new("images").into_child())
        .child(Worker::of_pool("images").function(resize).into_child());
    async { children.start(&back).await }.instrument(start()).await?;
    front.tables().ready().await?;
    let near = front.spawn::<Stock>(()).await?;
    let far = front.on(back.name()).spawn::<Stock>(()).await?;
    let shop = Shop { exporter, front, near, far };

    shop.spans_nest_under_their_callers().await?;
    shop.nothing_outside_of_a_span_joins_or_begins_a_trace().await?;
    shop.the_sampling_decision_is_kept().await?;
    for (round, filter) in
        [("hidden", "opentelemetry=info"), ("all", "info,starlings::trace=trace")]
    {
        levels.reload(EnvFilter::new(filter))?;
        shop.every_handler_is_below_the_request(round).await?;
    }
    Ok(())
}
