//! Services in the cluster: who runs what, and counters by key.

use std::time::Duration;

use serde_json::{Map, Value, json};
use starlings::prelude::*;
use starlings::{AnyPid, KindInfo, MoveCause, Standbys};

use super::methods::as_arguments;
use crate::failure::Failure;
use crate::session::{Outcome, Session};
use crate::types::{Tally, TallyMethods as _};
use crate::words::Words;

/// Moves of a kind that are listed. Count; a node that leaves moves hundreds of slots for one reason.
const MOVES_SHOWN: usize = 8;

/// How long a command waits for the nodes of the cluster. One that is silent does not keep an operator from looking.
const MEET_WAIT: Duration = Duration::from_secs(3);

pub(super) async fn placed(session: &mut Session, mut words: Words<'_>) -> Outcome {
    let wanted = words.take()?;
    words.end()?;
    meet_all(&session.node).await;
    let is_wanted = |name: &str| wanted.as_deref().is_none_or(|wanted| wanted == name);
    let (mut names, mut kinds) = (Map::new(), Map::new());
    for Standbys { name, owner, next, .. } in session.node.names().standbys() {
        if is_wanted(&name) {
            let owner = owner.map(|pid| session.pids.show(&pid));
            let next: Vec<_> = next.iter().map(|pid: &AnyPid| pid.node().as_str()).collect();
            names.insert(name, json!({"owner": owner, "next": next}));
        }
    }
    for kind in session.node.kinds().into_iter().filter(|kind| is_wanted(&kind.name)) {
        kinds.insert(kind.name.clone(), shown(&session.node, kind).await);
    }
    let is_unknown = wanted.is_some() && names.is_empty() && kinds.is_empty();
    Ok(if is_unknown { Value::Null } else { json!({"names": names, "kinds": kinds}) }.into())
}

/// A shell that has just started knows one node, and would answer for that alone.
async fn meet_all(node: &Node) {
    let _ = tokio::time::timeout(MEET_WAIT, node.ready()).await;
}

async fn shown(node: &Node, kind: KindInfo) -> Value {
    let mut nodes: Map<_, _> = kind
        .nodes
        .iter()
        .map(|(node, slots)| (node.to_string(), json!({"slots": slots})))
        .collect();
    for (node, stats) in node.kind_stats(&kind.name).await {
        let slots = kind.nodes.get(&node).copied().unwrap_or_default();
        let row = match stats {
            Ok(stats) => json!({
                "slots": slots,
                "actors": stats.actors,
                "values": stats.values,
                "value_bytes": stats.value_bytes,
                "failed_starts": stats.failed_starts,
                "dropped_values": stats.dropped_values,
                "refused": stats.refused,
                "overruns": stats.overruns,
                "crashes": stats.crashes,
            }),
            Err(error) => json!({"slots": slots, "error": error.to_string()}),
        };
        nodes.insert(node.to_string(), row);
    }
    let moves = kind.moves.iter().take(MOVES_SHOWN).map(|it| {
        let to = if let MoveCause::EvenedOutTo(to) = &it.cause { Some(to.as_str()) } else { None };
        json!({"slot": it.slot, "on": it.on.as_str(), "to": to, "why": it.cause.to_string()})
    });
    json!({
        "nodes": nodes,
        "free": kind.free,
        "moving": kind.moves.len(),
        "moves": moves.collect::<Vec<_>>(),
        "evening": kind.evening.to_string(),
    })
}

/// Gives the kinds whose nodes have all agreed.
pub(super) async fn spread(session: &mut Session, mut words: Words<'_>) -> Outcome {
    let wanted = words.take()?;
    words.end()?;
    meet_all(&session.node).await;
    let mut kinds: Vec<_> = session.node.kinds().into_iter().map(|kind| kind.name).collect();
    if let Some(wanted) = wanted {
        kinds.retain(|kind| *kind == wanted);
        if kinds.is_empty() {
            return Err(Failure::new(
                "Unavailable",
                format!("no connected node runs keyed actors of the kind {wanted:?}"),
            ));
        }
    }
    for kind in &kinds {
        session.node.spread(kind).await.into_iter().try_for_each(|(_, answer)| answer)?;
    }
    Ok(kinds.into())
}

pub(super) async fn open(session: &mut Session, mut words: Words<'_>) -> Outcome {
    let kind = words.need("KIND")?;
    words.end()?;
    let (node, mut kinds) = (&session.node, session.node.kinds().into_iter());
    if !kinds.any(|it| it.name == kind && it.nodes.contains_key(node.name())) {
        let counters = Keyed::<Tally>::by(drop).into_child(kind);
        Supervisor::one_for_one().child(counters).start(node).await?;
    }
    Ok(true.into())
}

pub(super) async fn call(session: &mut Session, mut words: Words<'_>) -> Outcome {
    let counter = session.node.keyed::<Tally>(&words.need("KIND")?).via(words.need("KEY")?);
    let change = match &*words.need("METHOD")? {
        "add" => one_number(words)?,
        "get" => words.end().map(|()| 0).map_err(as_arguments)?,
        other => return Err(unknown(other, "add N, get")),
    };
    Ok(counter.call(|counter| counter.add_up(change)).await?.into())
}

pub(super) async fn cast(session: &mut Session, mut words: Words<'_>) -> Outcome {
    let counter = session.node.keyed::<Tally>(&words.need("KIND")?).via(words.need("KEY")?);
    let change = match &*words.need("METHOD")? {
        "add" => one_number(words)?,
        other => return Err(unknown(other, "add N")),
    };
    counter.cast(|counter| counter.add(change)).await?;
    Ok(true.into())
}

pub(super) async fn keep(session: &mut Session, mut words: Words<'_>) -> Outcome {
    let (kind, key) = (session.node.keyed::<Tally>(&words.need("KIND")?), words.need("KEY")?);
    words.end()?;
    kind.keep(&key).await?;
    Ok(true.into())
}

pub(super) async fn release(session: &mut Session, mut words: Words<'_>) -> Outcome {
    let (kind, key) = (session.node.keyed::<Tally>(&words.need("KIND")?), words.need("KEY")?);
    words.end()?;
    kind.release(&key).await?;
    Ok(true.into())
}

fn one_number(mut words: Words<'_>) -> Result<i64, Failure> {
    words.parse("N").and_then(|number| words.end().map(|()| number)).map_err(as_arguments)
}

fn unknown(method: &str, known: &str) -> Failure {
    Failure::new(
        "UnknownMethod",
        format!("a counter has no method {method:?} for this command; it has: {known}"),
    )
}
