//! Child starts do not block their supervisor.

use std::sync::{Arc, Barrier};

use starlings::prelude::*;
use starlings_fixtures::alone;

/// An argument whose `clone` waits twice at the test's barrier: once to begin and once to finish.
struct Slow(Arc<Barrier>);

impl Clone for Slow {
    fn clone(&self) -> Self {
        tokio::task::block_in_place(|| [self.0.wait(), self.0.wait()]);
        Self(Arc::clone(&self.0))
    }
}

struct Late;

#[actor]
impl Late {
    fn init(_slow: Slow) -> Self {
        Self
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_supervisor_answers_while_the_arguments_of_a_child_are_copied() {
    let node = alone().await;
    let supervisor = Supervisor::dynamic().start(&node).await.unwrap();
    let (asked, barrier) = (supervisor.clone(), Arc::new(Barrier::new(2)));
    let child = spec::<Late>(Slow(Arc::clone(&barrier)));
    let start = tokio::spawn(async move { asked.start_child(child).await });
    barrier.wait();
    let answer = supervisor.count_children().await;
    barrier.wait();
    answer.unwrap();
    start.await.unwrap().unwrap();
}
