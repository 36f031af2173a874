//! An actor that loses messages in every way, and the check that its node has counted each of them.
//!
//! The clients count the casts that were accepted, and the actor counts those that it has handled. On a node that has not
//! crashed, the difference must be what the node reports as lost, plus what still waits.

use std::collections::BTreeMap;
use std::time::Duration;

use starlings::nodes::NodeInstance;
use starlings::prelude::*;
use starlings_runtime::internal::services::Topic;

use crate::history::{Answer, History, RequestId};

const SCRIBE: &str = "company.scribe";

/// The number of casts in one request, which is enough to fill the mailbox.
const BURST: usize = 12;

const REMOTE_PAIRS_MAX: usize = 3;

#[derive(Debug, Default)]
pub(crate) struct Records(BTreeMap<NodeInstance, Counts>);

#[derive(Debug, Default, Clone, Copy)]
struct Counts {
    accepted: u64,
    handled: u64,
}

struct Scribe {
    history: History,
    is_ready: bool,
}

#[actor(name = "company.scribe", spawnable = false, capacity = 8, overflow = DropOldest)]
impl Scribe {
    fn init(history: History) -> Self {
        Self { history, is_ready: false }
    }

    #[cast]
    async fn write(&mut self, fails: bool, cx: &mut Cx<Self>) -> Result<(), &'static str> {
        self.note_handled(cx.node());
        tokio::time::sleep(Duration::from_millis(100)).await;
        self.is_ready = !self.is_ready;
        if fails { Err("a failure requested by the test") } else { Ok(()) }
    }

    #[cast(when = is_ready)]
    fn file(&mut self, cx: &mut Cx<Self>) {
        self.note_handled(cx.node());
        self.is_ready = false;
    }
}

impl Scribe {
    const fn is_ready(&self) -> bool {
        self.is_ready
    }

    fn note_handled(&self, node: &Node) {
        self.history.records().losses.0.entry(node.instance().clone()).or_default().handled += 1;
    }
}

pub(crate) fn scribe(history: &History) -> ChildSpec {
    spec::<Scribe>(history.clone()).name(SCRIBE)
}

/// Sends a burst to the node's scribe. Some requests then make it fail, stop it or kill it.
pub(crate) async fn send(node: &Node, history: &History, id: RequestId) -> Answer {
    let Some(scribe) = node.named::<Scribe>(SCRIBE) else { return Answer::NotDone };
    send_to(node, &scribe, history, id).await;
    Answer::Done
}

async fn send_to(node: &Node, scribe: &Pid<Scribe>, history: &History, id: RequestId) {
    let cast = |number| match number % 3 {
        0 => scribe.file(),
        _ => scribe.write(number == 7 && id.is_multiple_of(5)),
    };
    let accepted = (0..BURST).filter(|number| cast(*number).is_ok()).count() as u64;
    history.records().losses.0.entry(scribe.any().instance().clone()).or_default().accepted +=
        accepted;
    tokio::time::sleep(Duration::from_millis(250)).await;
    match id % 5 {
        1 => node.kill(scribe),
        2 => node.stop(scribe, ExitReason::Normal),
        _ => {}
    }
}

/// Sends bursts between the nodes, also to scribes that have exited, and checks each node. The counts are exact only while no
/// session breaks, so this runs after the faults have stopped; `deliveries` checks casts during the faults.
pub(crate) async fn check_between(nodes: &[Node], history: &History) {
    nodes.iter().for_each(|node| check(node, history));
    for (from, to) in nodes.iter().zip(nodes.iter().cycle().skip(1)).take(REMOTE_PAIRS_MAX) {
        let scribe = from.pid::<Scribe>(&to.whereis(SCRIBE).unwrap());
        for id in 0..3 {
            send_to(from, &scribe, history, id).await;
        }
        tokio::time::sleep(Duration::from_secs(5)).await;
        check_scribe(to, history);
    }
}

/// Checks a node that is running or has shut down.
pub(crate) fn check(node: &Node, history: &History) {
    check_scribe(node, history);
    // Without a crash or a lost session, the page must not warn of a loss or an error that did not happen.
    let is_alarm = |topic| matches!(topic, Topic::Losses | Topic::Errors);
    let mut alarms = node.problems();
    alarms.retain(|problem| is_alarm(problem.topic) && problem.about != SCRIBE);
    assert!(
        history.records().has_losses || alarms.is_empty(),
        "{} has reported {alarms:#?}",
        node.name()
    );
}

fn check_scribe(node: &Node, history: &History) {
    let problems = node.problems();
    let of_scribe = problems.iter().filter(|it| it.topic == Topic::Losses && it.about == SCRIBE);
    let lost: u64 = of_scribe.map(|problem| problem.count).sum();
    let scribe = node.whereis(SCRIBE).and_then(|pid| node.actor_info(&pid));
    let waiting = scribe.map_or(0, |scribe| scribe.mailbox_len + scribe.postponed);
    let records = history.records();
    let Counts { accepted, handled } =
        records.losses.0.get(node.instance()).copied().unwrap_or_default();
    assert_eq!(accepted, handled + lost + waiting, "{} has miscounted: {problems:#?}", node.name());
}
