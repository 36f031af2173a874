//! Children of the node's own supervisors that run a future, and handle no messages.
//!
//! They share one actor type, because each type adds about 65 KB to a program. Their child ids tell them apart.

use std::fmt;
use std::sync::Arc;

use starlings_runtime::{BoxFuture, ChildSpec, Cx, ExitReason, Node, TaskDone, actor, spec};

/// Returns a child whose start is `step`, so that its later siblings start only after that. The child then stays idle.
#[must_use]
pub fn step_child(
    step: impl Fn(Node) -> BoxFuture<'static, Result<(), ExitReason>> + Send + Sync + 'static,
) -> ChildSpec {
    spec::<Chore>(Work::Step(Arc::new(step)))
}

/// Returns a child that runs `task`, and exits when that ends. The task is cancelled when the child stops.
#[must_use]
pub fn task_child(task: impl Fn() -> BoxFuture<'static, ()> + Send + Sync + 'static) -> ChildSpec {
    spec::<Chore>(Work::Task(Arc::new(task)))
}

#[derive(Clone)]
enum Work {
    Step(Arc<dyn Fn(Node) -> BoxFuture<'static, Result<(), ExitReason>> + Send + Sync>),
    Task(Arc<dyn Fn() -> BoxFuture<'static, ()> + Send + Sync>),
}

impl fmt::Debug for Work {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Work")
    }
}

#[derive(Debug)]
struct Chore;

#[actor(built_in = true, crate = starlings_runtime, spawnable = false)]
impl Chore {
    async fn init(work: Work, cx: &mut Cx<Self>) -> Result<Self, ExitReason> {
        match work {
            Work::Step(step) => step(cx.node().clone()).await?,
            Work::Task(task) => drop(cx.task(task())),
        }
        Ok(Self)
    }

    #[info]
    fn done(&mut self, done: TaskDone<()>, cx: &mut Cx<Self>) {
        cx.stop(done.result.err().unwrap_or(ExitReason::Normal));
    }
}
