//! Child starts do not block each other.

use bytes::Bytes;
use starlings::pipe::MemoryNetwork;
use starlings::prelude::*;
use starlings_fixtures::{connect, paused};

struct Loaded;

#[actor(name = "it.loaded")]
impl Loaded {
    fn init(_data: Bytes) -> Self {
        Self
    }
}

/// A sender is refused while 1 MiB of its large messages is queued. A supervisor's starts must not count as one sender.
#[tokio::test(start_paused = true)]
async fn the_long_arguments_of_one_child_do_not_refuse_the_start_of_the_next() {
    let network = MemoryNetwork::default();
    let here = paused::start(&network, "a").await;
    let there = paused::builder(&network, "b").spawnable::<Loaded>().start().await.unwrap();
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
