//! Jobs, calls of pools and reminders run in the trace that has added them.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use starlings::NodeBuilder;
use starlings::actors::TraceContext;
use starlings::prelude::*;
use starlings_fixtures::{Fallible, log_to, secs};
use starlings_jobs::JobFilter;
use starlings_jobs::prelude::*;
use starlings_runtime::internal::services::NodeForServices;

use crate::common::{QUEUE, serve, simulate};

const ID: &str = "11112222333344445555666677778888";

/// The trace context in which each label was seen last.
#[derive(Default)]
struct Seen(Mutex<BTreeMap<String, Option<TraceContext>>>);

fn see(node: &Node, label: &str) {
    node.extension(Seen::default).0.lock().insert(label.to_owned(), TraceContext::current());
}

fn seen(node: &Node, label: &str) -> Option<TraceContext> {
    node.extension(Seen::default).0.lock()[label]
}

fn unsampled() -> TraceContext {
    format!("00-{ID}-1234123412341234-00").parse().unwrap()
}

fn is_continued(context: Option<TraceContext>) -> bool {
    context.is_some_and(|it| it.to_string().contains(ID) && !it.is_sampled())
}

/// Runs a test on one node, with traces enabled.
fn with_traces(test: impl AsyncFn(Node) -> Fallible) {
    let _enabled = log_to(tracing_subscriber::registry());
    simulate(async |world| {
        let startup = async |builder: NodeBuilder| -> Fallible<Node> {
            let tables = TablesConfig::voters(["a@test"]).stored_in("tables");
            let node = builder.tables(tables).start().await?;
            node.tables().ready().await?;
            Ok(node)
        };
        let [node] = world.start(["a@test"], startup).await?;
        test(node).await
    });
}

#[remote(name = "test.retried")]
async fn retried(job: Job, label: String, node: &Node) -> Result<(), &'static str> {
    if job.attempt() == 1 {
        return Err("not yet");
    }
    let node = node.clone();
    job.blocking(move || see(&node, &label)).await;
    Ok(())
}

#[remote(name = "test.bare")]
async fn bare(_job: Job, node: &Node) {
    tokio::task::yield_now().await;
    see(node, "bare");
}

#[remote(name = "test.pooled")]
async fn pooled(node: &Node) {
    tokio::task::yield_now().await;
    see(node, "pooled");
}

struct Alarm;

#[actor(name = "test.traced_alarm")]
impl Alarm {
    fn init() -> Self {
        Self
    }

    #[call]
    async fn set(&self, cx: &mut Cx<Self>) {
        cx.remind("once", secs(1), &()).await.unwrap();
        cx.remind_every("periodic", secs(1), secs(60), &()).await.unwrap();
    }

    #[call]
    fn due(&self, reminder: Reminder, cx: &mut Cx<Self>) {
        see(cx.node(), reminder.name());
    }
}

#[test]
fn a_job_continues_its_trace_unless_it_recurs() {
    with_traces(async |node| {
        let queue = node.queue(QUEUE);
        let add = |label: &str| queue.add(retried, label.to_owned());
        let adding = async {
            queue.add(bare, ()).await?;
            add("cron").cron("minutely", "* * * * *", "UTC").await?;
            add("unique").unique("key").await
        };
        let id = unsampled().run(adding).await?;
        assert_eq!(add("another trace").unique("key").await?, id);
        add("untraced").await?;
        let listed = queue.jobs(JobFilter::All).await?;
        let arguments: Vec<_> = listed.iter().map(|job| &*job.arguments).collect();
        assert!(
            arguments.contains(&r#"{"label":"unique"}"#) && arguments.contains(&""),
            "{listed:?}"
        );
        assert!(!format!("{listed:?}").contains(ID), "{listed:?}");

        serve(&node, Worker::of(QUEUE).job(retried).job(bare)).await?;
        tokio::time::sleep(secs(90)).await;
        assert!(is_continued(seen(&node, "bare")) && is_continued(seen(&node, "unique")));
        assert_eq!([seen(&node, "cron"), seen(&node, "untraced")], [None; 2]);
        Ok(())
    });
}

#[test]
fn a_call_of_a_pool_and_a_single_reminder_continue_their_trace() {
    with_traces(async |node| {
        let children = Supervisor::one_for_one()
            .child(Pool::new("pool").into_child())
            .child(Worker::of_pool("pool").function(pooled).into_child())
            .child(Reminders::new().deliver(|alarm: Ref<Alarm>, it| alarm.due(it)).into_child())
            .child(Keyed::<Alarm>::by(|_| ()).into_child("alarms"));
        children.start(&node).await?;
        unsampled().run(async { node.pool("pool").run(pooled, ()).await }).await?;
        unsampled().run(async { node.keyed::<Alarm>("alarms").get("a").set().await }).await?;
        tokio::time::sleep(secs(30)).await;
        assert!(is_continued(seen(&node, "pooled")) && is_continued(seen(&node, "once")));
        assert!(!seen(&node, "periodic").unwrap().to_string().contains(ID));
        Ok(())
    });
}
