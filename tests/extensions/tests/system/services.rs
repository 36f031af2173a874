//! A leader with a strong name, and supervised remote children in a process group.

use std::collections::BTreeSet;
use std::time::Duration;

use starlings::Pick;
use starlings::prelude::*;

use crate::Fallible;
use crate::history::{Answer, History};

const GROUP: &str = "workers";
const LEADER: &str = "leader";
const WORKERS_PER_NODE: usize = 2;

pub(crate) struct Worker;

#[actor(name = "company.worker")]
impl Worker {
    fn init() -> Self {
        Self
    }

    #[call]
    fn work(&self) {}
}

/// Counts its terms in its saved state.
struct Leader {
    history: History,
    term: u64,
}

#[actor(name = "company.leader", spawnable = false)]
impl Leader {
    async fn init(history: History, cx: &mut Cx<Self>) -> Result<Self, TableError> {
        let term = cx.saved::<u64>().await?.unwrap_or(0) + 1;
        cx.save(&term).await?;
        assert!(history.records().terms.insert(term), "two leaders began the term {term}");
        Ok(Self { history, term })
    }

    /// Whether no later leader has started.
    #[call]
    fn is_latest(&self) -> bool {
        self.history.records().terms.last() == Some(&self.term)
    }
}

pub(crate) fn leader(history: &History) -> ChildSpec {
    spec::<Leader>(history.clone()).strong_name(LEADER)
}

pub(crate) fn workers() -> ChildSpec {
    let worker = |number| {
        spec_on::<Worker>(Placement::Spread, ()).id(format!("worker-{number}")).group(GROUP)
    };
    let pool = Supervisor::one_for_one().intensity(1000, Duration::from_secs(1));
    (0..WORKERS_PER_NODE)
        .map(worker)
        .fold(pool, |pool, worker| pool.child(worker))
        .into_child(GROUP)
}

pub(crate) async fn work(node: &Node) -> Answer {
    let Some(worker) = node.groups().pick_as::<Worker>(GROUP, Pick::RoundRobin) else {
        return Answer::NotDone;
    };
    if worker.work().await.is_ok() { Answer::Done } else { Answer::Unknown }
}

pub(crate) async fn check(nodes: &[Node]) -> Fallible<()> {
    let mut owners = BTreeSet::new();
    for node in nodes {
        let name = node.name();
        assert_eq!(node.nodes().len(), nodes.len() - 1, "{name} is not connected to all others");
        let workers = node.groups().members_as::<Worker>(GROUP);
        assert_eq!(
            workers.len(),
            nodes.len() * WORKERS_PER_NODE,
            "the workers that {name} sees: {workers:?}"
        );
        for worker in workers {
            worker
                .work()
                .await
                .map_err(|error| format!("a worker does not answer {name}: {error}"))?;
        }
        let is_latest = node.names().via::<Leader>(LEADER).call(|leader| leader.is_latest()).await;
        assert_eq!(is_latest, Ok(true), "the leader that {name} reaches");
        owners.insert(node.names().whereis("ledger").map(|pid| (pid.node().clone(), pid.serial())));
    }
    assert_eq!(owners.len(), 1, "the nodes disagree on the owner of the ledger: {owners:?}");
    Ok(())
}
