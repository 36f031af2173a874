//! Tests of state that a child keeps across a local restart.

use std::sync::Arc;

use starlings_runtime::{
    ChildError, ChildSpec, Cx, ExitReason, Node, Pid, Placement, SpecError, Supervisor, actor,
    spec, spec_on,
};

use super::worker::child;
use crate::fixture::{eventually, node, node_with};

/// Continues counting from the value that its previous instance left.
#[derive(Debug)]
struct Keeper(Arc<u64>);

#[actor(name = "test.keeper", crate = starlings_runtime)]
impl Keeper {
    fn init(cx: &mut Cx<Self>) -> Self {
        assert_eq!(
            cx.take_local_restart_state::<String>(),
            None,
            "asking for another type must not take the value"
        );
        Self(cx.take_local_restart_state::<Arc<u64>>().unwrap_or_default())
    }

    #[call]
    fn count(&mut self) -> u64 {
        self.0 = Arc::new(*self.0 + 1);
        *self.0
    }

    #[cast]
    fn leave_and_be_killed(&mut self, cx: &mut Cx<Self>) {
        cx.set_local_restart_state(Arc::clone(&self.0));
        cx.node().kill(&cx.pid());
    }

    #[cast]
    fn crash(&mut self) {
        panic!("boom");
    }

    fn terminate(&mut self, _reason: &ExitReason, cx: &mut Cx<Self>) {
        cx.set_local_restart_state(Arc::clone(&self.0));
    }
}

async fn keeper(node: &Node, supervisor: &Pid<Supervisor>, restarts: u64) -> Pid<Keeper> {
    let found = async || {
        let found = child(supervisor, "keeper").await.filter(|child| child.restarts == restarts);
        found.and_then(|child| child.pid).filter(|pid| node.is_alive(pid))
    };
    eventually("it runs", async || found().await.is_some()).await;
    node.pid(&found().await.unwrap())
}

async fn start(node: &Node, child: ChildSpec) -> Pid<Supervisor> {
    Supervisor::one_for_one().child(child.id("keeper")).start(node).await.unwrap()
}

// promise: supervisor.handover: State that a child passes to `set_local_restart_state` reaches the child's next
// instance after a restart, if the child runs on its supervisor's node.
#[tokio::test(start_paused = true)]
async fn local_restart_state_reaches_the_next_instance_of_a_child() {
    let node = node("a@h");
    let supervisor = start(&node, spec::<Keeper>(()).keep_local_restart_state()).await;
    let first = keeper(&node, &supervisor, 0).await;
    assert_eq!(first.count().await, Ok(1));
    first.crash().unwrap();
    let second = keeper(&node, &supervisor, 1).await;
    assert_eq!(second.count().await, Ok(2), "the value left in terminate is kept");
    second.leave_and_be_killed().unwrap();
    let third = keeper(&node, &supervisor, 2).await;
    assert_eq!(third.count().await, Ok(3), "the value left in a handler is kept");
    supervisor.terminate_child("keeper".to_owned()).await.unwrap().unwrap();
    supervisor.restart_child("keeper".to_owned()).await.unwrap().unwrap();
    assert_eq!(keeper(&node, &supervisor, 2).await.count().await, Ok(4));
}

#[tokio::test(start_paused = true)]
async fn without_handover_nothing_is_kept() {
    let node = node("a@h");
    let supervisor = start(&node, spec::<Keeper>(())).await;
    let first = keeper(&node, &supervisor, 0).await;
    assert_eq!(first.count().await, Ok(1));
    first.crash().unwrap();
    assert_eq!(keeper(&node, &supervisor, 1).await.count().await, Ok(1));
}

/// Leaves a value that reports when it is dropped.
#[derive(Debug)]
struct Leaver;

#[actor(crate = starlings_runtime)]
impl Leaver {
    fn init(value: Arc<()>, cx: &mut Cx<Self>) -> Self {
        cx.set_local_restart_state(value);
        Self
    }
}

#[tokio::test(start_paused = true)]
async fn local_restart_state_is_dropped_with_the_child_and_with_the_supervisor() {
    let (node, value) = (node("a@h"), Arc::new(()));
    let supervisor = Supervisor::one_for_one().start(&node).await.unwrap();
    let leaver =
        |value: &Arc<()>| spec::<Leaver>(Arc::clone(value)).id("leaver").keep_local_restart_state();
    let pid = supervisor.start_child(leaver(&value)).await.unwrap();
    let kept = node.pid::<Leaver>(&pid);
    supervisor.terminate_child("leaver".to_owned()).await.unwrap().unwrap();
    assert!(Arc::strong_count(&value) > 1);
    supervisor.delete_child("leaver".to_owned()).await.unwrap().unwrap();
    eventually("it is dropped", async || Arc::strong_count(&value) == 1).await;
    supervisor.start_child(leaver(&value)).await.unwrap();
    node.stop(&supervisor, ExitReason::Shutdown);
    eventually("it is dropped", async || Arc::strong_count(&value) == 1).await;
    drop(kept);
}

/// Otherwise the value would be silently lost when the child moves to another node.
#[tokio::test(start_paused = true)]
async fn a_child_that_may_run_on_another_node_cannot_keep_local_restart_state() {
    let node = node_with::<Keeper>("a@h");
    let placed = |at| spec_on::<Keeper>(at, ()).id("keeper").keep_local_restart_state();
    let supervisor = Supervisor::one_for_one().start(&node).await.unwrap();
    let first_of = Placement::FirstOf(vec!["b@h".parse().unwrap()]);
    let choice = Placement::choose(|candidates| Some(candidates[0].node.clone()));
    for placement in [first_of, Placement::Spread, choice] {
        let refused = SpecError::HandoverElsewhere("keeper".to_owned());
        let spec = Supervisor::one_for_one().child(placed(placement.clone()));
        assert_eq!(spec.check(), Err(refused.clone()));
        let added = supervisor.start_child(placed(placement)).await;
        assert_eq!(added, Err(ChildError::from(refused).into()));
    }
    supervisor.start_child(placed(Placement::Here)).await.unwrap();
    let first = keeper(&node, &supervisor, 0).await;
    assert_eq!(first.count().await, Ok(1));
    first.crash().unwrap();
    assert_eq!(keeper(&node, &supervisor, 1).await.count().await, Ok(2));
}
