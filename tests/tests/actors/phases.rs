//! The phases of a shutdown, and the steps that are registered for them. The clock is paused.

use std::future::pending;
use std::time::Duration;

use parking_lot::Mutex;
use starlings_runtime::internal::builder::NodeForBuilder;
use starlings_runtime::internal::services::{NodeForServices, Phase};
use starlings_runtime::{BoxFuture, Node, Reply, Supervisor, actor, spec};
use tokio::time::Instant;

use crate::captured_log::Log;
use crate::fixture::parts;

const SECOND: Duration = Duration::from_secs(1);

type Steps = Mutex<Vec<&'static str>>;

fn node_with(drain_time: Duration) -> Node {
    let mut parts = parts("a@h", 1);
    parts.drain_within(drain_time);
    parts.start()
}

fn note(node: &Node, step: &'static str) -> BoxFuture<'static, ()> {
    node.extension(Steps::default).lock().push(step);
    Box::pin(async {})
}

#[tokio::test(start_paused = true)]
async fn steps_run_in_the_order_of_their_phases_and_those_of_the_drain_only_in_a_drain() {
    for (drain_time, expected) in [(SECOND, &["move", "a", "b"][..]), (Duration::ZERO, &["a", "b"])]
    {
        let node = node_with(drain_time);
        let steps = node.extension(Steps::default);
        node.on_phase(Phase::Save, "b", |node| note(&node, "b"));
        node.on_phase(Phase::Save, "a", |node| note(&node, "a"));
        node.on_phase(Phase::Move, "z", |node| note(&node, "move"));
        node.shutdown_within(10 * SECOND).await;
        assert_eq!(*steps.lock(), expected);
        assert_eq!(node.late_phase(), None);
    }
}

#[tokio::test(start_paused = true)]
async fn a_late_step_of_the_drain_is_named_and_leaves_time_for_the_later_phases() {
    for (phase, name, seconds) in
        [(Phase::Move, "move", 5), (Phase::Tasks, "tasks", 5), (Phase::Refuse, "refuse", 10)]
    {
        let (node, log, began) = (node_with(10 * SECOND), Log::default(), Instant::now());
        let _listening = log.listen();
        let steps = node.extension(Steps::default);
        node.on_phase(phase, "slow", |_| Box::pin(pending()));
        node.on_phase(Phase::Save, "last", |node| note(&node, "last"));
        node.shutdown_within(20 * SECOND).await;
        assert_eq!((began.elapsed().as_secs(), node.late_phase()), (seconds, None));
        assert_eq!(*steps.lock(), ["last"]);
        assert!(log.text().contains(&format!("phase={name:?} step=\"slow\"")), "{}", log.text());
    }
}

#[tokio::test(start_paused = true)]
async fn the_deadline_names_the_phase_and_the_step_that_it_cuts_off() {
    let (node, log) = (node_with(SECOND), Log::default());
    let _listening = log.listen();
    node.on_phase(Phase::Handoff, "slow", |_| Box::pin(pending()));
    node.shutdown_within(10 * SECOND).await;
    assert_eq!(node.late_phase(), Some("handoff"));
    assert!(log.text().contains("phase=\"handoff\" step=\"slow\""), "{}", log.text());
}

struct Stuck(Option<Reply<()>>);

#[actor(crate = starlings_runtime)]
impl Stuck {
    fn init() -> Self {
        Self(None)
    }

    #[cast]
    async fn hang(&self) {
        pending::<()>().await;
    }

    #[call]
    fn keep(&mut self, reply: Reply<()>) {
        self.0 = Some(reply);
    }
}

#[tokio::test(start_paused = true)]
async fn the_log_names_the_actors_that_owe_replies_and_those_that_are_killed() {
    let (node, log) = (node_with(30 * SECOND), Log::default());
    let _listening = log.listen();
    let child = |name: &str| spec::<Stuck>(()).id(name).name(name);
    let tree = Supervisor::one_for_one().child(child("a")).child(child("b")).child(child("c"));
    tree.start(&node).await.unwrap();

    let _call = node.get::<Stuck>("a").keep().timeout(60 * SECOND).send();
    for name in ["b", "c"] {
        node.get::<Stuck>(name).hang().unwrap();
    }
    node.shutdown_within(27 * SECOND).await;

    let kind = std::any::type_name::<Stuck>();
    for field in [format!("owing_replies={kind:?}"), format!("count=2 killed={kind:?}")] {
        assert!(log.text().contains(&field), "{}", log.text());
    }
    assert_eq!(node.late_phase(), None);
}

#[tokio::test(start_paused = true)]
async fn the_warning_of_a_drain_names_only_what_it_cuts_off() {
    let (node, log) = (node_with(SECOND), Log::default());
    let _listening = log.listen();
    let _idle = node.spawn::<Stuck>(()).await.unwrap();
    let _requests = node.drain_with_requests();
    node.shutdown().await;

    let text = log.text();
    assert!(text.contains("unfinished=\"the program's requests\""), "{text}");
    assert!(!text.contains("=\"\""), "{text}");
}
