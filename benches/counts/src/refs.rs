//! The same local call through each kind of `Ref`.

use starlings::groups::Pick;
use starlings::prelude::*;

use crate::actors::Counter;
use crate::{Outcome, count, node};

#[actor(name = "counts.total")]
trait Total {
    #[call]
    fn total(&self) -> u64;
}

struct Tally(u64);

#[actor(name = "counts.tally", implements(Total))]
impl Tally {
    fn init() -> Self {
        Self(0)
    }
}

#[actor]
impl Total for Tally {
    fn total(&self) -> u64 {
        self.0
    }
}

fn count_calls(callee: &Ref<Counter>) -> impl Future<Output = Outcome> {
    count(4000, move |repeats| async move {
        for _ in 0..repeats {
            callee.total().await?;
        }
        Ok(())
    })
}

pub(crate) async fn call_by_ref() -> Outcome {
    let node = node().await?;
    node.spawn::<Counter>(()).name("callee").await?;
    count_calls(&node.get("callee")).await
}

pub(crate) async fn call_to_child() -> Outcome {
    let node = node().await?;
    let (child, callee) = spec::<Counter>(()).with_ref(&node);
    Supervisor::one_for_one().child(child).start(&node).await?;
    count_calls(&callee).await
}

pub(crate) async fn call_by_cluster_name() -> Outcome {
    let node = node().await?;
    node.spawn::<Counter>(()).cluster_name("callee").await?;
    count_calls(&node.names().get("callee")).await
}

/// The group has four members, which take turns.
pub(crate) async fn call_to_pool() -> Outcome {
    let node = node().await?;
    for _ in 0..4 {
        node.spawn::<Counter>(()).group("callees").await?;
    }
    count_calls(&node.groups().get("callees", Pick::RoundRobin)).await
}

pub(crate) async fn call_by_interface() -> Outcome {
    let node = node().await?;
    node.spawn::<Tally>(()).name("callee").await?;
    let callee = &Ref::<dyn Total>::to(node.get::<Tally>("callee"));
    count(4000, |repeats| async move {
        for _ in 0..repeats {
            callee.total().await?;
        }
        Ok(())
    })
    .await
}
