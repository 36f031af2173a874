//! Cluster names whose owners run on another node: watching one, and taking them over.

use std::time::{Duration, Instant};

use starlings::names::NameEvent;
use starlings::prelude::*;
use tokio::sync::mpsc;

use super::{Variant, pair, workers};
use crate::child::{self, check};
use crate::subjects::starlings::PATIENCE;

/// Long enough for the other node to have handled all earlier monitors and acknowledgements.
const SETTLING_TIME: Duration = Duration::from_millis(100);

/// Reports when the owner of a name is gone.
struct Watcher {
    reports: mpsc::UnboundedSender<()>,
}

#[actor]
impl Watcher {
    fn init(reports: mpsc::UnboundedSender<()>) -> Self {
        Self { reports }
    }
    #[call]
    fn monitor_pid(&self, owner: AnyPid, cx: &mut Cx<Self>) {
        cx.monitor(&owner);
    }
    #[info]
    fn released(&self, _: NameEvent) {
        let _ = self.reports.send(());
    }
    #[info]
    fn down(&self, _: Down) {
        let _ = self.reports.send(());
    }
}

/// Starts the owners of `count` names. Returns `false` if that fails.
#[remote(name = "benches.log_in_all")]
pub async fn log_in_all(node: &Node, count: u64) -> bool {
    let Ok(owners) = workers(node, count).await else {
        return false;
    };
    for (number, owner) in owners.iter().enumerate() {
        if node
            .names()
            .claim(&name(number), owner)
            .newest_wins()
            .await
            .is_err()
        {
            return false;
        }
    }
    true
}

/// Measures from the stop of the owner until all watchers know of it.
pub async fn monitor_name(variant: Variant, count: u64) -> child::Result<Duration> {
    let (node, peer) = pair().await?;
    log_in_on(&node, &peer.name, 1).await?;
    let owner = owner_of(&node, &name(0))?;

    let (reports, mut reported) = mpsc::unbounded_channel();
    for _ in 0..count {
        let watcher = node.spawn::<Watcher>(reports.clone()).await?;
        match variant {
            Variant::Feature => drop(node.names().monitor(&name(0), &watcher)?),
            Variant::Baseline => watcher.monitor_pid(owner.clone()).await?,
        }
    }
    tokio::time::sleep(SETTLING_TIME).await;

    let start = Instant::now();
    node.stop(&owner, ExitReason::Normal);
    for _ in 0..count {
        tokio::time::timeout(PATIENCE, reported.recv()).await?;
    }
    Ok(start.elapsed())
}

/// The baseline does the same in three steps: it takes the name over, stops the previous owner, and waits for its exit.
pub async fn newest_wins(variant: Variant, count: u64) -> child::Result<Duration> {
    let (node, peer) = pair().await?;
    log_in_on(&node, &peer.name, count).await?;
    let successors = workers(&node, count).await?;
    tokio::time::sleep(SETTLING_TIME).await;

    let start = Instant::now();
    for (number, successor) in successors.iter().enumerate() {
        let name = name(number);
        let previous = owner_of(&node, &name)?;
        let claim = node.names().claim(&name, successor);
        match variant {
            Variant::Feature => claim.newest_wins().await?,
            Variant::Baseline => {
                claim.take_over().await?;
                let exit = node.monitor(&previous);
                node.stop(&previous, ExitReason::Normal);
                exit.await;
            }
        }
    }
    Ok(start.elapsed())
}

/// Returns once this node knows the names.
async fn log_in_on(node: &Node, place: &NodeId, count: u64) -> child::Result<()> {
    let are_claimed = node.on(place).run(log_in_all, count).timeout(PATIENCE);
    check("whether the names are claimed", are_claimed.await?, true)?;
    while (node.names().list().len() as u64) < count {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    Ok(())
}

fn name(number: usize) -> String {
    format!("user-{number}")
}

fn owner_of(node: &Node, name: &str) -> child::Result<AnyPid> {
    Ok(node.names().whereis(name).ok_or("the name has no owner")?)
}
