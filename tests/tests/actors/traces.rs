//! Tests of message tracing. Traces exist only if a subscriber is interested in them.

use std::time::Duration;

use starlings_fixtures::HAS_OPENTELEMETRY;
use starlings_runtime::{Cx, NodeId, Pid, TaskDone, Trace, TraceContext, actor, remote};
use tracing::Level;

use crate::bridge::Bridge;
use crate::captured_log::Log;
use crate::fixture::{empty_parts, eventually, node};

type Next = Option<Pid<Relay>>;

/// Reports its current trace, and calls or casts to the next relay.
#[derive(Debug)]
struct Relay {
    next: Next,
    /// The trace of each cast that it received.
    told: Vec<Option<Trace>>,
}

#[actor(name = "test.relay", crate = starlings_runtime)]
impl Relay {
    fn init(next: Next) -> Self {
        tracing::info!("born");
        Self { next, told: Vec::new() }
    }

    #[cast]
    fn tell(&mut self) {
        self.told.push(Trace::current());
        if let Some(next) = &self.next {
            next.tell().unwrap();
        }
    }

    #[call]
    fn told(&self) -> Vec<Option<Trace>> {
        self.told.clone()
    }

    #[call]
    async fn headers(&mut self) -> Vec<String> {
        let mut headers = vec![TraceContext::current().unwrap().to_string()];
        if let Some(next) = &self.next {
            headers.extend(next.headers().await.unwrap());
        }
        headers
    }

    #[call]
    async fn traces(&mut self) -> Vec<Option<Trace>> {
        tracing::info!("asked");
        let mut traces = vec![Trace::current()];
        if let Some(next) = &self.next {
            traces.extend(next.traces().await.unwrap());
        }
        traces
    }
}

#[tokio::test(start_paused = true)]
async fn a_chain_of_messages_over_two_nodes_is_one_trace_when_somebody_listens() {
    let (a, b) = (node("a@h"), node("b@h"));
    let _bridge = Bridge::between(&a, &b);
    let last = b.spawn::<Relay>(None).await.unwrap();
    let middle = a.spawn::<Relay>(Some(a.pid(last.any()))).await.unwrap();
    let first = a.spawn::<Relay>(Some(middle)).await.unwrap();
    assert_eq!(first.traces().await, Ok(vec![None; 3]), "no subscriber is listening");

    let log = Log::default();
    let listening = log.listen();
    let traces: Vec<_> = first.traces().await.unwrap().into_iter().flatten().collect();
    drop(listening);
    let [root, second, third] = traces[..] else { panic!("{traces:?}") };
    assert_eq!((root.parent, root.trace), (0, root.span));
    assert_eq!((second.trace, second.parent), (root.trace, root.span));
    assert_eq!((third.trace, third.parent), (root.trace, second.span), "over the wire");
    let text = log.text();
    let asked: Vec<_> = text.lines().filter(|line| line.ends_with("asked")).collect();
    assert_eq!(asked.len(), 3);
    let fields = format!("node=b@h pid=<0.1> kind=\"test.relay\" trace={:016x}", root.trace);
    assert!(asked[2].contains(&fields), "{}", asked[2]);
    assert_eq!(first.traces().await, Ok(vec![None; 3]), "the subscriber is gone");
}

#[tokio::test(start_paused = true)]
async fn a_chain_of_casts_over_two_nodes_is_one_trace_when_somebody_listens() {
    let (a, b) = (node("a@h"), node("b@h"));
    let _bridge = Bridge::between(&a, &b);
    let last = b.spawn::<Relay>(None).await.unwrap();
    let middle = a.spawn::<Relay>(Some(a.pid(last.any()))).await.unwrap();
    let first = a.spawn::<Relay>(Some(middle.clone())).await.unwrap();
    let relays = [&first, &middle, &last];
    let tell = async |times| {
        first.tell().unwrap();
        eventually("all are told", async || last.told().await.unwrap().len() == times).await;
    };
    tell(1).await;
    let listening = Log::default().listen();
    tell(2).await;
    drop(listening);
    tell(3).await;
    let mut traced = Vec::new();
    for relay in relays {
        let told = relay.told().await.unwrap();
        assert_eq!([told[0], told[2]], [None; 2], "no subscriber is listening");
        traced.extend(told[1]);
    }
    let [root, second, third] = traced[..] else { panic!("{traced:?}") };
    assert_eq!((root.parent, root.trace), (0, root.span));
    assert_eq!((second.trace, second.parent), (root.trace, root.span), "here");
    assert_eq!((third.trace, third.parent), (root.trace, second.span), "over the wire");
}

/// Goal: a trace that began outside the runtime, such as in an HTTP request, continues across two nodes with its full id.
#[tokio::test(start_paused = true)]
async fn a_trace_from_outside_is_continued_over_two_nodes_when_somebody_listens() {
    let (a, b) = (node("a@h"), node("b@h"));
    let _bridge = Bridge::between(&a, &b);
    let last = b.spawn::<Relay>(None).await.unwrap();
    let first = a.spawn::<Relay>(Some(a.pid(last.any()))).await.unwrap();
    let header = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";
    let context: TraceContext = header.parse().unwrap();
    let unheard = context.run(first.traces().send()).await.unwrap();
    assert!(HAS_OPENTELEMETRY || unheard == [None; 2], "no subscriber is listening");

    let log = Log::default();
    let _listening = log.listen();
    let inner = context.run(async {
        assert_eq!(TraceContext::current(), Some(context));
        first.traces().await
    });
    let traces: Vec<_> = inner.await.unwrap().into_iter().flatten().collect();
    assert_eq!(TraceContext::current(), None);
    let [second, third] = traces[..] else { panic!("{traces:?}") };
    assert_eq!((second.trace, second.parent), (0xa3ce_929d_0e0e_4736, context.span_id()));
    assert_eq!((third.trace, third.parent), (second.trace, second.span));
    let text = log.text();
    let asked: Vec<_> = text.lines().filter(|line| line.ends_with("asked")).collect();
    assert_eq!(asked.len(), 2);
    for line in asked {
        assert!(line.contains("trace_id=4bf92f3577b34da6a3ce929d0e0e4736"), "{line}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_known_flags_of_a_trace_are_kept_over_two_nodes() {
    let (a, b) = (node("a@h"), node("b@h"));
    let _bridge = Bridge::between(&a, &b);
    let last = b.spawn::<Relay>(None).await.unwrap();
    let first = a.spawn::<Relay>(Some(a.pid(last.any()))).await.unwrap();
    let _listening = Log::default().listen();
    for id in ["4bf92f3577b34da6a3ce929d0e0e4736", "0000000000000000a3ce929d0e0e4736"] {
        for (flags, kept) in [("00", "-00"), ("01", "-01"), ("03", "-03"), ("fe", "-02")] {
            let header = format!("00-{id}-00f067aa0ba902b7-{flags}");
            let context: TraceContext = header.parse().unwrap();
            let headers = context.run(async { first.headers().await }).await.unwrap();
            assert_eq!(headers.len(), 2);
            assert!(headers.iter().all(|it| it.contains(id) && it.ends_with(kept)), "{headers:?}");
        }
    }
}

/// Goal: messages and stored values that contain a context stay readable by every release.
#[test]
fn flags_change_neither_the_serde_form_of_a_context_nor_its_identity() {
    let header = "00-00000000000000050000000000000001-0000000000000002-00";
    let context: TraceContext = header.parse().unwrap();
    let json = serde_json::to_string(&context).unwrap();
    assert_eq!(json, r#"{"upper":5,"place":{"trace":1,"span":2,"parent":0}}"#);
    let decoded: TraceContext = serde_json::from_str(&json).unwrap();
    assert!(decoded.is_sampled() && !context.is_sampled());
    assert!(std::collections::HashSet::from([context]).contains(&decoded));
}

#[derive(Debug)]
struct Event(&'static str);

/// Performs every kind of follow-up action that one message can cause.
#[derive(Debug)]
struct Origin;

#[actor(crate = starlings_runtime)]
impl Origin {
    fn init() -> Self {
        Self
    }

    #[call]
    async fn begin(&mut self, place: NodeId, cx: &mut Cx<Self>) -> Trace {
        cx.continue_with(Event("next"));
        cx.send_after(Duration::ZERO, Event("rings"));
        let relay = cx.node().on(&place).spawn::<Relay>(None).await.unwrap();
        cx.task(async move { relay.traces().await.unwrap() });
        cx.node().on(&place).run(runs, ()).await.unwrap();
        Trace::current().unwrap()
    }

    #[info]
    fn event(&mut self, event: Event) {
        tracing::info!("{}", event.0);
    }

    #[info]
    fn done(&mut self, _: TaskDone<Vec<Option<Trace>>>) {
        tracing::info!("done");
    }
}

#[remote(name = "test.runs", crate = starlings_runtime)]
fn runs() {
    tracing::info!("runs");
}

#[tokio::test(start_paused = true)]
async fn what_comes_of_a_message_is_of_its_trace() {
    let a = node("a@h");
    let mut parts = empty_parts("b@h", 1);
    parts.add_spawnable::<Relay>().unwrap();
    parts.add_function::<runs>().unwrap();
    let b = parts.start();
    let _bridge = Bridge::between(&a, &b);
    let origin = a.spawn::<Origin>(()).await.unwrap();
    let log = Log::default();
    let _listening = log.listen();
    let root = origin.begin(b.name().clone()).await.unwrap();
    let line_ending_with = |what: &str| {
        let text = log.text();
        let mut lines = text.lines().filter(|line| line.ends_with(what)).map(ToOwned::to_owned);
        lines.next()
    };
    eventually("the last", async || {
        line_ending_with("done").is_some() && line_ending_with("rings").is_some()
    })
    .await;
    for what in ["born", "runs", "asked", "next", "rings", "done"] {
        let line = line_ending_with(what).unwrap();
        assert!(line.contains(&format!("trace={:016x}", root.trace)), "{line}");
    }
    let span = format!("parent={:016x}", root.span);
    for what in ["born", "asked", "next", "rings", "done"] {
        assert!(
            line_ending_with(what).unwrap().contains(&span),
            "{what} is a child of the root span"
        );
    }
}

/// Returns the envelopes that a node sends for a cast and a call, with a subscriber at this level, if any.
async fn sent(level: Option<Level>) -> Vec<Vec<u8>> {
    let (a, b) = (node("a@h"), node("b@h"));
    let bridge = Bridge::between(&a, &b);
    let relay = b.spawn::<Relay>(None).name("relay").await.unwrap();
    let there: Pid<Relay> = a.pid(relay.any());
    bridge.hold(&a);
    let _listening = level.map(|level| Log::default().listen_at(level));
    there.tell().unwrap();
    let call = tokio::spawn(there.traces().send());
    eventually("it is asked", async || bridge.held(&a) == 2).await;
    call.abort();
    bridge.envelopes(&a)
}

#[tokio::test(start_paused = true)]
async fn messages_carry_nothing_of_traces_when_nobody_listens() {
    let plain = sent(None).await;
    assert_eq!(plain.len(), 2, "a cast and a call");
    assert_eq!(
        sent(Some(Level::DEBUG)).await,
        plain,
        "a subscriber that ignores traces changes nothing"
    );
    let traced = sent(Some(Level::TRACE)).await;
    assert_eq!(traced.len(), 2);
    assert!(traced[0].len() > plain[0].len() && traced[0].ends_with(&plain[0]), "{traced:?}");
    assert!(
        traced[1].len() > plain[1].len(),
        "only lengths are compared, because call numbers differ"
    );
    assert_eq!(sent(None).await, plain, "the subscriber is gone");
}
