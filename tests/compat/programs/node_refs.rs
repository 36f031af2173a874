//! The `Ref` of a local name on a selected node, and a call to all members through an interface, as in 0.1.6.

use starlings::prelude::*;

#[actor(name = "node_refs.sized")]
trait Measured {
    #[call]
    fn size(&self) -> u64;
}

struct Shard;

#[actor(name = "node_refs.shard", implements(Measured))]
impl Shard {
    fn init() -> Self {
        Self
    }
}

#[actor]
impl Measured for Shard {
    fn size(&self) -> u64 {
        21
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let node = Node::local().await?;
    node.spawn::<Shard>(()).name("shard").group("shards").await?;

    let shard: Ref<dyn Measured> = node.on(node.name()).get("shard");
    assert_eq!(shard, node.get("shard"));
    assert_eq!(shard.size().await?, 21);

    let groups = node.groups();
    let sizes = groups.call_all_refs::<dyn Measured, _>("shards", |shard| shard.size()).await;
    assert!(matches!(sizes[..], [(_, Ok(21))]));
    Ok(())
}
