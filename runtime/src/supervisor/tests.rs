//! Tests of a supervisor whose child's start is reported late.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use tokio::sync::{Notify, mpsc};

use super::*;
use crate::links::signal::Signal;
use crate::node::Node;
use crate::pid::Pid;
use crate::supervisor::child::{ChildSpec, spec};
use crate::supervisor::info::ChildState;
use crate::testing::{DEADLINE, node};

/// How many unrelated actors link to the supervisor and exit. It is more than a supervisor could keep track of.
const STRANGERS: u64 = 70_000;

/// An actor whose first instance exits right after `init`, with `ShortArgs::reason`.
struct Short;

#[derive(Clone)]
struct ShortArgs {
    reason: ExitReason,
    starts: Arc<AtomicUsize>,
    started: mpsc::Sender<AnyPid>,
}

#[crate::actor(name = "test.short", crate = crate, spawnable = false)]
impl Short {
    fn init(args: ShortArgs, cx: &mut Cx<Self>) -> Result<Self> {
        if args.starts.fetch_add(1, Ordering::Relaxed) == 0 {
            cx.stop(args.reason);
        }
        args.started.try_send(cx.pid().into()).unwrap();
        Ok(Self)
    }
}

/// A supervisor with one child that has exited, and the gate that holds back the report of that child's start.
struct Late {
    node: Node,
    supervisor: Pid<Supervisor>,
    instances: mpsc::Receiver<AnyPid>,
    gate: Arc<Notify>,
    answer: tokio::task::JoinHandle<Result<AnyPid, StartChildError>>,
    first: AnyPid,
}

impl Late {
    async fn new(reason: ExitReason, change: impl FnOnce(ChildSpec) -> ChildSpec) -> Self {
        let node = node();
        let supervisor = Supervisor::one_for_one().start(&node).await.unwrap();
        let (started, mut instances) = mpsc::channel(8);
        let gate = Arc::new(Notify::new());
        let mut spec = change(spec::<Short>(ShortArgs { reason, starts: Arc::default(), started }));
        let start = Arc::clone(&spec.start);
        let opened = Arc::clone(&gate);
        spec.start = Arc::new(move |child_start| {
            let start = start(child_start);
            let opened = Arc::clone(&opened);
            Box::pin(async move {
                let started = start.await;
                opened.notified().await;
                started
            })
        });
        let asked = supervisor.clone();
        let answer = tokio::spawn(async move { asked.start_child(spec).await });
        let first = instances.recv().await.unwrap();
        node.monitor(&first).await;
        Self { node, supervisor, instances, gate, answer, first }
    }

    /// Waits until the supervisor has handled what was sent to it so far.
    async fn settle(&self) {
        self.supervisor.count_children().await.unwrap();
    }

    /// Releases the report of the first start, and that of the next one.
    async fn report(&mut self) -> AnyPid {
        self.gate.notify_one();
        let answer = (&mut self.answer).await.unwrap();
        self.gate.notify_one();
        answer.unwrap()
    }
}

#[tokio::test(start_paused = true)]
async fn unrelated_exits_cannot_hide_the_exit_of_a_child_whose_start_is_not_reported() {
    let mut late = Late::new(ExitReason::error("early"), ChildSpec::permanent).await;
    for stranger in 0..STRANGERS {
        let from = late.node.own_pid(1_000_000 + stranger);
        late.node.signal(late.supervisor.any(), Signal::Link { from: from.clone() });
        let exit = Signal::Exit { from, reason: ExitReason::Killed, linked: true };
        late.node.signal(late.supervisor.any(), exit);
    }
    late.settle().await;
    assert_eq!(late.report().await, late.first);
    let next = tokio::time::timeout(DEADLINE, late.instances.recv()).await;
    assert_ne!(next.expect("the child should be restarted").unwrap(), late.first);
}

#[tokio::test(start_paused = true)]
async fn child_that_exits_before_its_start_is_reported_is_dealt_with_by_its_reason() {
    for (reason, restarts) in [(ExitReason::Normal, false), (ExitReason::error("early"), true)] {
        let mut late = Late::new(reason, ChildSpec::transient).await;
        late.settle().await;
        assert_eq!(late.report().await, late.first);
        if restarts {
            assert_ne!(late.instances.recv().await.unwrap(), late.first);
            continue;
        }
        let children = late.supervisor.which_children().await.unwrap();
        let states: Vec<_> = children.into_iter().map(|child| child.state).collect();
        assert_eq!(states, [ChildState::Stopped]);
        assert!(late.instances.try_recv().is_err());
    }
}

#[tokio::test(start_paused = true)]
async fn restart_that_nothing_waits_for_does_not_wake_the_supervisor() {
    let mut late = Late::new(ExitReason::error("early"), ChildSpec::permanent).await;
    late.gate.notify_one();
    late.instances.recv().await.unwrap();
    late.settle().await;
    let is_idle = || late.node.cell_of(late.supervisor.any()).unwrap().fill().is_waiting;
    assert!(is_idle());
    // This completes the start, which runs inline.
    late.gate.notify_one();
    assert!(late.node.journal().entries().iter().any(|(_, entry)| entry.kind == "Restarted"));
    assert!(is_idle());
    assert_eq!(late.supervisor.count_children().await.unwrap().active, 1);
}
