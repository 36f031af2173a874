//! Starts and handoffs of keyed actors.

use std::time::Duration;

use starlings::keyed::RebalanceStatus;
use starlings::prelude::*;
use tokio::time::sleep;

use crate::remote::connected_nodes;
use crate::{Outcome, count_once, node};

const KIND: &str = "visits";
const KEYS_LEN: u64 = 2000;
/// There are few shards, so that each has as many keys as on a busy node.
const SHARDS_LEN: u16 = 8;
const POLL_INTERVAL: Duration = Duration::from_millis(10);

struct Visits(u64);

#[actor(name = "counts.visits")]
impl Visits {
    fn init(cx: &mut Cx<Self>) -> Result<Self> {
        Ok(Self(cx.handed_on_or_default()?))
    }

    #[call]
    fn visit(&mut self) -> u64 {
        self.0 += 1;
        self.0
    }

    fn terminate(&mut self, _: &ExitReason, cx: &mut Cx<Self>) {
        assert!(cx.hand_on(&self.0).is_ok());
    }
}

/// The first call to a key.
pub(crate) async fn start() -> Outcome {
    let node = node().await?;
    open_shards(&node).await?;
    count_once(KEYS_LEN, visit_all(&node)).await
}

/// A node shuts down, and hands the state of each actor to another node.
pub(crate) async fn handoff() -> Outcome {
    let [leaving, staying] = connected_nodes().await?;
    open_shards(&leaving).await?;
    visit_all(&leaving).await?;
    declare(&staying).await?;
    while leaving.keyed::<Visits>(KIND).hosts().len() < 2 {
        sleep(POLL_INTERVAL).await;
    }

    count_once(KEYS_LEN, async {
        leaving.shutdown().await;
        assert_eq!(staying.keyed::<Visits>(KIND).get("0").visit().await?, 2);
        Ok(())
    })
    .await
}

async fn declare(node: &Node) -> Outcome {
    let visits = Keyed::<Visits>::by(drop)
        .shards(SHARDS_LEN)
        .into_child(KIND);
    Supervisor::one_for_one().child(visits).start(node).await?;
    Ok(())
}

async fn open_shards(node: &Node) -> Outcome {
    declare(node).await?;
    while !node
        .kinds()
        .iter()
        .any(|kind| *kind.rebalance_status() == RebalanceStatus::Even)
    {
        sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

async fn visit_all(node: &Node) -> Outcome {
    let kind = node.keyed::<Visits>(KIND);
    for key in 0..KEYS_LEN {
        kind.get(key.to_string()).visit().await?;
    }
    Ok(())
}
