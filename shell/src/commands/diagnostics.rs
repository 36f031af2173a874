//! The diagnostic commands `top` and `why`, which combine several reports.

use std::cmp::Reverse;
use std::time::Duration;

use starlings::inspection::{Cell, Query, Report};
use starlings::internal::observer::is_internal_type;
use starlings::runtime::internal::ordered::{OrdMap, OrdSet};
use starlings::{Node, NodeExt as _, NodeId};
use tokio::task::JoinSet;

use super::reports::answer;
use crate::failure::Failure;
use crate::session::{Outcome, Session, ensure_connected};
use crate::words::Words;

/// The interval between the two samples from which `top` computes rates.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);

/// How many actors `top` shows by rank.
const TOP_LEN: usize = 15;

/// How many of the program's actors with the highest rates `top` shows in any case, in further rows if necessary. A flood
/// delays many actors, which would otherwise hide its source.
const BUSIEST_LEN: usize = 5;

/// How long `why` waits for each node. The limit is short because the node in question may be gone.
const WHY_WAIT_MAX: Duration = Duration::from_secs(2);

/// Most events that `why` shows from each peer.
const WHY_LEN: usize = 3;

/// Most rows that `why` reads from each report.
const WHY_ROWS_MAX: usize = 1000;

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
        "cluster_names",
    ];
    let mut top = with_columns(&columns);
    let mut pids = OrdSet::new();
    for rank_column in RANK_COLUMNS {
        let actors = sample(rank_column).await?;
        let cell = |row, column| cell(&actors, row, column);
        let busiest = if rank_column == "rate" { busiest_of_program(&actors) } else { Vec::new() };

        for row in (0..actors.rows.len()).filter(|row| cell(*row, rank_column) != Cell::Empty) {
            let has_place = top.rows.len() < TOP_LEN || busiest.contains(&row);
            if has_place && pids.insert(cell(row, "pid")) {
                top.rows.push(columns.map(|column| cell(row, column)).into());
            }
        }
        top.total = actors.total;
    }
    Ok(answer(&top, &mut session.pids))
}

/// Returns the first rows of the program's own working actors, in a report that is sorted by rate.
fn busiest_of_program(actors: &Report) -> Vec<usize> {
    let is_wanted = |row: &usize| {
        let Cell::Text(type_name) = cell(actors, *row, "type") else { return false };
        !is_internal_type(&type_name) && cell(actors, *row, "rate") > Cell::Count(0)
    };
    (0..actors.rows.len()).filter(is_wanted).take(BUSIEST_LEN).collect()
}

pub(super) async fn why(session: &mut Session, mut words: Words<'_>) -> Outcome {
    let about: NodeId = words.need("NODE")?.parse()?;
    words.end()?;
    let mut asked = JoinSet::new();
    for (witness, address) in witnesses(session, &about).await {
        let node = session.node.clone();
        let about = about.clone();
        asked.spawn(async move {
            let rows =
                tokio::time::timeout(WHY_WAIT_MAX, testimony(&node, &witness, address, &about));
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

/// Returns what a witness knows of its sessions with `about`, or of all its sessions if it is that node.
async fn testimony(
    node: &Node,
    witness: &NodeId,
    address: Option<String>,
    about: &NodeId,
) -> Result<Vec<Vec<Cell>>, Failure> {
    ensure_connected(node, witness, address).await?;
    let ask = |query: Query| node.report(witness, query.limit(WHY_ROWS_MAX));
    let (events, problems, sessions) = tokio::join!(
        ask(Query::new("events").filter("sessions")),
        ask(Query::new("problems").filter("CutLink")),
        ask(Query::new("sessions")),
    );
    let (problems, sessions) = (problems.unwrap_or_default(), sessions.unwrap_or_default());
    let parts = [
        facts(&events?, "topic", "sessions"),
        facts(&problems, "kind", "CutLink"),
        detours(&sessions),
        resumptions(&sessions),
    ];

    let is_relevant = |fact: &Fact| witness == about || fact.peer == about.as_str().into();
    let len_max = if witness == about { 4 * WHY_LEN } else { WHY_LEN };
    let shown =
        parts.into_iter().flat_map(|part| part.into_iter().filter(is_relevant).take(len_max));
    let row = |Fact { ago, peer, kind, why }| vec![ago, witness.as_str().into(), peer, kind, why];
    Ok(shown.map(row).collect())
}

/// Something that has happened between a witness and one of its peers.
struct Fact {
    ago: Cell,
    peer: Cell,
    kind: Cell,
    why: Cell,
}

/// Returns the rows of the report `events` or `problems` that have this text in this column.
fn facts(report: &Report, column: &str, text: &str) -> Vec<Fact> {
    let rows = (0..report.rows.len()).filter(|row| cell(report, *row, column) == text.into());
    let fact = |row| Fact {
        ago: cell(report, row, "ago"),
        peer: cell(report, row, "about"),
        kind: cell(report, row, "kind"),
        why: cell(report, row, "why"),
    };
    rows.map(fact).collect()
}

fn detours(sessions: &Report) -> Vec<Fact> {
    let fact = |row| {
        let Cell::Text(via) = sessions.cell(row, "via")? else { return None };
        Some(Fact {
            ago: cell(sessions, row, "detour_age"),
            peer: cell(sessions, row, "peer"),
            kind: "Detour".into(),
            why: format!("the direct way has failed, so the session leads through {via}").into(),
        })
    };
    (0..sessions.rows.len()).filter_map(fact).collect()
}

fn resumptions(sessions: &Report) -> Vec<Fact> {
    let fact = |row| {
        let Cell::Count(count @ 1..) = sessions.cell(row, "resumptions")? else { return None };
        Some(Fact {
            ago: Cell::Empty,
            peer: cell(sessions, row, "peer"),
            kind: "Resumed".into(),
            why: format!("the session has continued on new connections (resumptions: {count})")
                .into(),
        })
    };
    (0..sessions.rows.len()).filter_map(fact).collect()
}

/// Returns an empty cell if the report comes from a release that lacks the column.
fn cell(report: &Report, row: usize, column: &str) -> Cell {
    report.cell(row, column).cloned().unwrap_or(Cell::Empty)
}

fn with_columns(columns: &[&str]) -> Report {
    let mut report = Report::default();
    report.columns = columns.iter().map(ToString::to_string).collect();
    report
}

#[cfg(test)]
mod tests {
    use starlings::nodes::Recovery;
    use starlings::pipe::MemoryNetwork;
    use starlings::prelude::*;

    use super::*;

    /// Cuts the link between `a@h` and `c@h`, and returns what a shell that is attached to `b@h` says about `c@h`.
    async fn why_after_a_cut(recovery: Recovery) -> Vec<String> {
        let network = MemoryNetwork::default();
        let builder = |name: &str| {
            let builder = Node::builder(&format!("{name}@h")).cookie("why").without_own_threads();
            let builder = builder.listen(format!("memory:{name}")).pipe(network.pipe(name));
            builder.port_mapper(None).recovery(recovery)
        };
        let mut nodes = Vec::new();
        for builder in [builder("b"), builder("a"), builder("c"), builder("shell").hidden()] {
            nodes.push(builder.start().await.unwrap());
        }
        for node in &nodes[1..] {
            node.connect_to(nodes[0].name()).at("memory:b").await.unwrap();
        }
        tokio::time::sleep(Duration::from_secs(5)).await;
        network.part("a", "c");
        tokio::time::sleep(Duration::from_secs(40)).await;

        let mut shell = Session::start(nodes[3].clone(), true).await.unwrap();
        shell.attached_to = Some(nodes[0].name().clone());
        let answer = shell.run("why c@h").await.unwrap().value;
        let line = |row: &serde_json::Value| {
            ["node", "about", "kind", "why"].map(|key| row[key].as_str().unwrap_or("")).join(" ")
        };
        answer["rows"].as_array().unwrap().iter().map(line).collect()
    }

    #[tokio::test(start_paused = true)]
    async fn why_names_the_middle_node_and_counts_resumptions() {
        let lines = why_after_a_cut(Recovery::Detour).await;
        for pair in ["a@h c@h", "c@h a@h"] {
            let has = |kind: &str, end: &str| {
                let start = format!("{pair} {kind}");
                lines.iter().any(|line| line.starts_with(&start) && line.ends_with(end))
            };
            assert!(has("Detour", "through b@h") && has("Resumed", ": 1)"), "{lines:#?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn why_names_a_node_that_still_reaches_a_lost_one() {
        let lines = why_after_a_cut(Recovery::Off).await;
        let is_cut = |line: &String| line.starts_with("a@h c@h CutLink b@h still reaches c@h");
        assert!(lines.iter().any(is_cut), "{lines:#?}");
    }
}
