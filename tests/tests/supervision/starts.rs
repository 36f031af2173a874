//! Child starts do not block each other, and do not reorder the messages that wait for them.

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

/// Counts the prices that its own `init` sends to its name.
struct Board(u32);

#[actor(name = "it.board")]
impl Board {
    fn init(prices: u32, cx: &mut Cx<Self>) -> anyhow::Result<Self> {
        let board = cx.node().names().get::<Self>("board");
        for _ in 0..prices {
            board.price()?;
        }
        Ok(Self(0))
    }

    #[cast]
    fn price(&mut self) {
        self.0 += 1;
    }

    #[call]
    fn prices(&self) -> u32 {
        self.0
    }
}

#[tokio::test(start_paused = true)]
async fn the_local_casts_to_a_starting_name_precede_the_first_call_of_its_starter() {
    let node = Node::local().await.unwrap();
    let board = node.names().find_or_start("board", node.spawn::<Board>(1000)).await.unwrap();
    assert_eq!(board.prices().await, Ok(1000));
}
