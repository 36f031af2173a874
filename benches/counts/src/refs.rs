//! The same local call through the `Ref` of an actor type, and through that of an interface.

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

pub(crate) async fn call_by_ref() -> Outcome {
    let node = node().await?;
    node.spawn::<Counter>(()).name("callee").await?;
    let callee = &node.get::<Counter>("callee");
    count(4000, |repeats| async move {
        for _ in 0..repeats {
            callee.total().await?;
        }
        Ok(())
    })
    .await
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
