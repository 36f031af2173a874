//! `Ref`s to a group and to a pid, sent and forwarded calls, and an actor that stops with its `Ref`, as in 0.1.5.

use starlings::actors::{Forwardable, PendingRefCall};
use starlings::groups::Pick;
use starlings::prelude::*;

struct Shard;

#[actor]
impl Shard {
    fn init() -> Self {
        Self
    }

    #[call]
    fn size(&self) -> u64 {
        21
    }
}

struct Front(Ref<Shard>);

#[actor]
impl Front {
    fn init(shard: Ref<Shard>) -> Self {
        Self(shard)
    }

    #[call]
    fn size(&self, reply: Reply<u64>) {
        pass_on(reply, self.0.size());
    }

    #[call]
    async fn twice(&self) -> Result<u64, RefError> {
        let first: PendingRefCall<u64> = self.0.size().send();
        Ok(self.0.size().await? + first.await?)
    }
}

fn pass_on(reply: Reply<u64>, call: impl Forwardable<Shard, u64>) {
    reply.forward::<Shard>(call);
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let node = Node::local().await?;
    let pid = node.spawn::<Shard>(()).group("shards").await?;

    for shard in [Ref::to(pid), node.groups().get::<Shard>("shards", Pick::LeastBusy)] {
        let front = node.spawn::<Front>(shard).stop_on_drop().await?;
        assert_eq!(front.size().await?, 21);
        assert_eq!(front.twice().await??, 42);

        let down = node.monitor(&front.pid().await?);
        drop(front);
        assert_eq!(down.await.reason, ExitReason::Shutdown);
    }

    let alone = Node::local().await?.spawn::<Shard>(()).stop_on_drop().await?;
    assert_eq!(alone.size().await?, 21);
    Ok(())
}
