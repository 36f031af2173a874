//! A node in one line, work that continues on the state, and a broadcast that never waits, as in 0.1.5.

use starlings::actors::{Items, SendItemError};
use starlings::prelude::*;

struct Room(Vec<Items<u32>>);

#[actor]
impl Room {
    fn init() -> Self {
        Self(Vec::new())
    }

    #[call(stream)]
    fn follow(&mut self, out: Items<u32>) {
        self.0.push(out);
    }

    #[call]
    fn number(&self) -> u32 {
        7
    }

    #[cast]
    fn relay(&self, from: Pid<Self>, cx: &mut Cx<Self>) {
        cx.then(from.number(), |room, number, _cx| {
            let number = number?;
            room.0.retain(|out| matches!(out.try_send(number), Ok(()) | Err(SendItemError::Full)));
            Ok(())
        });
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let node = Node::local().await?;
    let room = node.spawn::<Room>(()).await?;
    let mut numbers = room.follow().await?;
    room.relay(node.spawn::<Room>(()).await?)?;
    assert_eq!(numbers.next().await, Some(Ok(7)));
    node.shutdown().await;
    Ok(())
}
