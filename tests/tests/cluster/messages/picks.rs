//! A group does not pick a member that takes no more messages.

use std::future::pending;

use starlings::groups::Pick;
use starlings::prelude::*;
use starlings_fixtures::world::plain;
use starlings_fixtures::{secs, seeds};

use super::{eventually, pass};

/// Never finishes its `terminate`, or the handler of `hang`.
struct Clerk;

#[actor(name = "test.clerk")]
impl Clerk {
    fn init() -> Self {
        Self
    }

    #[cast]
    async fn hang(&self, stops: bool, cx: &mut Cx<Self>) {
        if stops {
            cx.stop(ExitReason::Normal);
        }
        pending::<()>().await;
    }

    #[cast]
    fn crash(&self) -> Result<(), &'static str> {
        Err("as planned")
    }

    async fn terminate(&mut self, _reason: &ExitReason) {
        pending::<()>().await;
    }
}

fn picks(node: &Node, group: &str) -> Vec<Option<AnyPid>> {
    let keys = ["a", "b", "c", "d", "e", "f"].map(Pick::ByKey);
    let all = [Pick::Random, Pick::RoundRobin, Pick::Nearest].repeat(4).into_iter().chain(keys);
    let mut picked: Vec<_> = all.map(|pick| node.groups().pick(group, pick)).collect();
    picked.dedup();
    picked
}

#[test]
fn a_member_that_takes_no_more_messages_is_listed_and_not_picked() {
    seeds(1).run(async |world| {
        let [a, b] = world.start(["a", "b"], plain).await?;
        for how in ["drain", "stop", "stop itself", "crash"] {
            let healthy = a.spawn::<Clerk>(()).group(how).await?;
            let closing = b.spawn::<Clerk>(()).group(how).await?;
            eventually("both have joined", || picks(&a, how).len() > 1).await;
            match how {
                "crash" => closing.crash()?,
                _ => closing.hang(how == "stop itself")?,
            }
            pass(secs(1)).await;
            let (node, pid) = (b.clone(), closing.clone());
            match how {
                "drain" => drop(world.spawn(async move { node.drain(&pid, secs(600)).await })),
                "stop" => b.stop(&closing, ExitReason::Normal),
                _ => {}
            }
            let late = format!("joined after {how}");
            b.groups().join(&late, &closing)?;
            for node in [&a, &b] {
                eventually(how, || picks(node, how) == [Some(healthy.any().clone())]).await;
                eventually(&late, || node.groups().members(&late).len() == 1).await;
                assert_eq!((node.groups().members(how).len(), picks(node, &late)), (2, vec![None]));
            }
        }
        Ok(())
    });
}
