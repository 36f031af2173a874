//! A child whose `init` calls the actor that awaits its start.

use std::time::Duration;

use starlings_runtime::{CallError, Cx, Node, Pid, Supervisor, actor, spec};

use crate::fixture::node;

const MINUTE: Duration = Duration::from_secs(60);

struct Helper;

#[actor(crate = starlings_runtime)]
impl Helper {
    async fn init(owner: Pid<Owner>, timeout: Duration) -> Result<Self, CallError> {
        owner.settings().timeout(timeout).await.map(|()| Self)
    }
}

struct Slow;

#[actor(crate = starlings_runtime)]
impl Slow {
    async fn init() -> Self {
        tokio::time::sleep(Duration::from_secs(3)).await;
        Self
    }
}

#[derive(Debug, Clone, Copy)]
enum Start {
    Spawn,
    Child,
    Tree,
    OwnedTree,
}

struct Owner;

#[actor(crate = starlings_runtime)]
impl Owner {
    fn init() -> Self {
        Self
    }

    #[call]
    fn settings(&self) {}

    #[call]
    async fn fail_to(&self, start: Start, timeout: Duration, cx: &mut Cx<Self>) -> String {
        let args = (cx.pid(), timeout);
        let inner = Supervisor::one_for_one().child(spec::<Helper>(args.clone()));
        let tree = Supervisor::one_for_one().child(inner.into_child("inner"));
        match start {
            Start::Spawn => cx.spawn::<Helper>(args).await.unwrap_err().to_string(),
            Start::Child => cx.child::<Helper>(args, |child| child).await.unwrap_err().to_string(),
            Start::Tree => tree.start(cx.node()).await.unwrap_err().to_string(),
            Start::OwnedTree => {
                cx.start_child(tree.into_child("tree")).await.unwrap_err().to_string()
            }
        }
    }

    #[cast]
    async fn start_slow(&self, supervisor: Pid<Supervisor>) {
        supervisor.start_child(spec::<Slow>(())).await.unwrap();
    }
}

fn has_cycle(node: &Node) -> bool {
    node.problems().iter().any(|problem| problem.kind == "WaitCycle")
}

/// Method: either the child's call or its start times out first.
#[tokio::test(start_paused = true)]
async fn the_cycle_is_reported_and_the_error_of_the_start_names_it() {
    for start in [Start::Spawn, Start::Child, Start::Tree, Start::OwnedTree] {
        for timeout in [Duration::from_secs(3), MINUTE] {
            let node = node("a@h");
            let owner = node.spawn::<Owner>(()).await.unwrap();

            let error = owner.fail_to(start, timeout).timeout(MINUTE).await.unwrap();
            assert!(has_cycle(&node), "{start:?}");
            for part in ["deadlock", "fail_to awaits `init`", "init awaits `settings`"] {
                assert!(error.contains(part), "{start:?}: {error}");
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_sibling_of_the_awaited_child_is_in_no_cycle() {
    let node = node("a@h");
    let owner = node.spawn::<Owner>(()).await.unwrap();
    let supervisor = Supervisor::dynamic().start(&node).await.unwrap();

    owner.start_slow(supervisor.clone()).unwrap();
    supervisor.start_child(spec::<Helper>((owner, MINUTE))).await.unwrap();
    assert!(!has_cycle(&node));
}
