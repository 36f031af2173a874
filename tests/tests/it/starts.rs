//! Child starts block neither each other nor their supervisor.

use std::sync::{Arc, Barrier};

use bytes::Bytes;
use starlings::pipe::MemoryNetwork;
use starlings::prelude::*;

use crate::network::{connect, node, start};

struct Loaded;

#[actor(name = "it.loaded")]
impl Loaded {
    fn init(_data: Bytes) -> Self {
        Self
    }
}

/// A sender is refused while 1 MiB of its large messages is queued. A supervisor's starts must not count as one sender.
#[tokio::test]
async fn the_long_arguments_of_one_child_do_not_refuse_the_start_of_the_next() {
    let network = MemoryNetwork::default();
    let here = start(&network, "a").await;
    let there = node(&network, "b").spawnable::<Loaded>().start().await.unwrap();
    connect(&here, &there).await;
    let supervisor = Supervisor::dynamic().start(&here).await.unwrap();
    let place = Placement::FirstOf(vec![there.name().clone()]);
    let child = spec_on::<Loaded>(place, Bytes::from(vec![7; 2 << 20]));
    let starts = [(); 8].map(|()| {
        let (supervisor, child) = (supervisor.clone(), child.clone());
        tokio::spawn(async move { supervisor.start_child(child).await })
    });
    for start in starts {
        assert_eq!(start.await.unwrap().unwrap().node(), there.name());
    }
}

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
    let node = Node::builder("a@h").start().await.unwrap();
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
