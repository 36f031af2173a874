//! The diagnostic commands `top` and `why`, which combine several reports.

use std::cmp::Reverse;
use std::time::Duration;

use starlings::inspection::{Cell, Query, Report};
use starlings::runtime::ordered::{OrdMap, OrdSet};
use starlings::{Node, NodeExt as _, NodeId};
use tokio::task::JoinSet;

use super::reports::answer;
use crate::failure::Failure;
use crate::session::{Outcome, Session, ensure_connected};
use crate::words::Words;

/// The interval between the two samples from which `top` computes rates.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);

/// Most actors that `top` shows.
const TOP_LEN: usize = 15;

/// How long `why` waits for each node. The limit is short because the node in question may be gone.
const WHY_WAIT_MAX: Duration = Duration::from_secs(2);

/// Most events that `why` shows from each peer.
const WHY_LEN: usize = 3;

/// The columns by which `top` ranks actors, most serious first.
const RANK_COLUMNS: [&str; 3] = ["busy", "oldest", "rate"];

pub(super) async fn top(session: &mut Session, mut words: Words<'_>) -> Outcome {
    let target = session.target_node(&mut words).await?;
    words.end()?;
    let sample =
        |column| session.node.report(&target, Query::new("actors").sort_by(column).limit(TOP_LEN));
    sample("busy").await?;
    tokio::time::sleep(SAMPLE_INTERVAL).await;
    let columns = [
        "pid",
        "type",
        "names",
        "mailbox",
        "oldest",
        "busy",
        "rate",
        "handled",
        "key",
        "method",
        "waits_for",
    ];
    let mut top = with_columns(&columns);
    let mut pids = OrdSet::new();
    for rank_column in RANK_COLUMNS {
        let actors = sample(rank_column).await?;
        let cell = |row, column| actors.cell(row, column).cloned().unwrap_or(Cell::Empty);
        let rows = (0..actors.rows.len()).filter(|row| cell(*row, rank_column) != Cell::Empty);
        let rows = rows.filter(|row| pids.insert(cell(*row, "pid")));
        top.rows.extend(rows.map(|row| columns.map(|column| cell(row, column)).into()));
        top.total = actors.total;
    }
    top.rows.truncate(TOP_LEN);
    Ok(answer(&top, &mut session.pids))
}

pub(super) async fn why(session: &mut Session, mut words: Words<'_>) -> Outcome {
    let about: NodeId = words.need("NODE")?.parse()?;
    words.end()?;
    let mut asked = JoinSet::new();
    for (witness, address) in witnesses(session, &about).await {
        let node = session.node.clone();
        let about = about.clone();
        asked.spawn(async move {
            let rows = tokio::time::timeout(
                WHY_WAIT_MAX,
                session_events(&node, &witness, address, &about),
            );
            let rows = rows.await.unwrap_or_else(|_| {
                Err(Failure::new("Timeout", "the node did not answer in time"))
            });
            let name = witness.as_str();
            rows.unwrap_or_else(|it| {
                vec![vec![
                    Cell::Empty,
                    name.into(),
                    Cell::Empty,
                    "NotAsked".into(),
                    it.message.into(),
                ]]
            })
        });
    }
    let mut why = with_columns(&["ago", "node", "about", "kind", "why"]);
    let asked_len = asked.len();
    why.rows = asked.join_all().await.concat();
    if why.column("kind").filter(|kind| **kind == "NotAsked".into()).count() == asked_len {
        return Err(Failure::new(
            "NoConnection",
            "no node could be queried: connect to a node of the cluster first",
        ));
    }
    why.rows.sort_by_key(|row| Reverse(row.first().cloned()));
    why.total = why.rows.len() as u64;
    Ok(answer(&why, &mut session.pids))
}

/// Returns the nodes to query: the node in question, and all that this shell or the attached node is connected to.
/// Addresses come from the attached node.
async fn witnesses(session: &Session, about: &NodeId) -> OrdMap<NodeId, Option<String>> {
    let node = &session.node;
    let mut all: OrdSet<_> =
        [node.nodes(), vec![about.clone(), node.name().clone()]].concat().into_iter().collect();
    if session.is_hidden {
        all.remove(node.name());
        all.extend(node.hidden_nodes().into_iter().chain(session.attached_to.clone()));
    }
    let mut all: OrdMap<_, _> = all.into_iter().map(|witness| (witness, None)).collect();
    if let Some(there) = &session.attached_to {
        let peers = tokio::time::timeout(WHY_WAIT_MAX, crate::session::peers_of(node, there)).await;
        all.extend(peers.unwrap_or_default());
    }
    all
}

/// Returns the witness's latest session events that concern `about`, or all of its latest ones if it is that node.
async fn session_events(
    node: &Node,
    witness: &NodeId,
    address: Option<String>,
    about: &NodeId,
) -> Result<Vec<Vec<Cell>>, Failure> {
    ensure_connected(node, witness, address).await?;
    let events = node.report(witness, Query::new("events").filter("sessions").limit(1000)).await?;
    let cell = |row, column| events.cell(row, column).cloned().unwrap_or(Cell::Empty);
    let is_about = |row| witness == about || cell(row, "about") == about.as_str().into();
    let rows = (0..events.rows.len())
        .filter(|row| cell(*row, "topic") == "sessions".into() && is_about(*row));
    let line = |row| {
        vec![
            cell(row, "ago"),
            witness.as_str().into(),
            cell(row, "about"),
            cell(row, "kind"),
            cell(row, "why"),
        ]
    };
    Ok(rows.take(if witness == about { 4 * WHY_LEN } else { WHY_LEN }).map(line).collect())
}

fn with_columns(columns: &[&str]) -> Report {
    let mut report = Report::default();
    report.columns = columns.iter().map(ToString::to_string).collect();
    report
}
