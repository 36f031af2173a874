//! Saved state has one owner: a bound on staleness, saves that are not awaited, and the exit of a replaced instance.

use std::time::Duration;

use starlings::prelude::*;

struct Tally(u64);

#[actor(name = "compat.tally")]
impl Tally {
    async fn init(cx: &mut Cx<Self>) -> Result<Self, TableError> {
        cx.max_staleness(Duration::ZERO);
        Ok(Self(cx.saved().await?.unwrap_or(0)))
    }
    #[call]
    fn next(&mut self, cx: &mut Cx<Self>) -> u64 {
        self.0 += 1;
        drop(cx.save(&self.0));
        self.0
    }
    #[cast]
    fn nothing(&self) {}
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let node = Node::builder("a@compat").start().await?;
    let start = || node.spawn::<Tally>(()).cluster_name("tally");
    let first = start().await?;
    assert_eq!(first.next().await?, 1);
    node.stop_within(&first, ExitReason::Normal, Duration::from_secs(60)).await;

    let second = start().await?;
    let exit = node.monitor(&second);
    node.names().unregister("tally").await?;
    let third = start().await?;
    assert_eq!(second.next().await, Err(CallError::NoProc));
    assert_eq!(exit.await.reason.kind(), ExitReason::REPLACED);
    assert_eq!(third.next().await?, 2);

    assert!(!<Tally as starlings::Actor>::is_call(&TallyMessage::Nothing {}));
    node.shutdown().await;
    Ok(())
}
