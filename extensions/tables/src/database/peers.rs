//! Asks the connected nodes for their stores, through their reports, and acts on the `verdict`.
//!
//! A node without a database begins to compare when it first uses saved state or a lock.

use std::error::Error;
use std::sync::atomic::Ordering;

use parking_lot::Mutex;
use starlings_replication::{Cell, Query, ReportError, Reports, Services};
use starlings_runtime::internal::ordered::OrdMap;
use starlings_runtime::internal::services::{Lasting, NodeForServices, Problem};
use starlings_runtime::{Node, NodeId, NodeInstance, report_error};
use tokio::time::sleep;

use super::Database;
use super::register::GossipMembers;
use super::verdict::{Admission, DatabaseStatus, Facts, Fault, Peer, PeerTables};
use crate::proto::HEARTBEAT;
use crate::service::{TABLES, Tables};
use crate::store::DatabaseError;

/// In how many rounds in a row a difference must be seen. After a restart of the server, the nodes learn its new id one by one.
pub(super) const ROUNDS_MIN: u32 = 3;

/// What a node remembers of its comparisons.
#[derive(Default)]
struct Findings {
    /// See [`Admission::dissenter`].
    dissenter: Mutex<Option<NodeId>>,
    /// Why this running node should not be in service.
    lasting: Mutex<Option<DatabaseError>>,
}

/// Returns why this running node should not be in service.
pub(super) fn finding(node: &Node) -> Option<DatabaseError> {
    node.find_extension::<Findings>()?.lasting.lock().clone()
}

/// Asks every connected peer and the database whether this node may begin to work, and then runs `last_check`. If that passes
/// too, a node with a database and a network is registered.
pub(crate) async fn admit(
    tables: &Tables,
    gossip: Option<GossipMembers>,
    last_check: impl Future<Output = Result<(), Box<dyn Error + Send + Sync>>>,
) -> Result<(), Box<dyn Error + Send + Sync>> {
    let node = tables.node();
    let findings = node.extension(Findings::default);
    let mut facts = own_facts(tables);
    if facts.database == DatabaseStatus::Down {
        return Err(tables.store_trouble().into());
    }
    facts.peers = ask_all(tables).await?;
    let dissenter = findings.dissenter.lock().take();
    let has_voters = tables.has_voters();
    facts.admission = Some(Admission { has_voters, dissenter, ..Admission::default() });

    let verdict = facts.judge();
    if let Err(Fault::OtherStore(peer)) = &verdict {
        *findings.dissenter.lock() = Some(peer.clone());
    }
    verdict?;

    let Some(database) = tables.database() else { return last_check.await };
    database.try_states().await.map_err(DatabaseError::into_read_error)?;
    last_check.await?;
    let Some(gossip) = gossip else { return Ok(()) };
    judge_with_register(database, node, &mut facts).await?;

    // A full database must not keep the node from serving reads, and the registration is repeated later.
    let _ = database.enter_register(node).await;
    // Of two strangers that register at once, at least one sees the other now.
    let verdict = judge_with_register(database, node, &mut facts).await;
    if verdict.is_ok() {
        database.stay_registered(gossip);
    } else {
        database.leave_register(node).await;
    }
    verdict
}

async fn judge_with_register(
    database: &Database,
    node: &Node,
    facts: &mut Facts,
) -> Result<(), Box<dyn Error + Send + Sync>> {
    let peers: Vec<_> = facts.peers.iter().map(|peer| peer.instance.clone()).collect();
    let roll = database.call_roll(node, &peers).await.map_err(DatabaseError::into_read_error)?;
    let admission = facts.admission.get_or_insert_default();
    admission.has_joined_member = roll.has_peer;
    admission.stranger = roll.stranger;
    Ok(facts.judge()?)
}

/// Returns a connected peer whose data would not be in a database that is created now.
pub(crate) async fn peer_with_data(tables: &Tables) -> Result<Option<NodeId>, String> {
    let has_data = |peer: &Peer| match peer.database {
        DatabaseStatus::Up { .. } => true,
        DatabaseStatus::None => peer.tables == PeerTables::OtherGroup,
        DatabaseStatus::Down => false,
    };
    Ok(ask_all(tables).await?.into_iter().find(has_data).map(|peer| peer.instance.node))
}

/// Begins the comparison on a node without a database. Only the first call has an effect.
pub(crate) fn look_for_stores(tables: &Tables) {
    if tables.database().is_none() && tables.shared().looks_for_stores.set(()).is_ok() {
        let own = tables.clone();
        tables.driver().spawn(async move { drive_comparison(&own).await });
    }
}

/// Judges a running node in each round.
///
/// A database that answers, but has never allowed the saved state that actors ask for, is a finding too.
pub(super) async fn drive_comparison(tables: &Tables) {
    let node = tables.node();
    let findings = node.extension(Findings::default);
    let mut answers = OrdMap::new();
    let (mut rounds, mut takes_states) = (0, false);
    let mut previous = None;
    for round in (0..usize::MAX).take_while(|_| !node.is_leaving()) {
        let fault = running_facts(tables, &mut answers, round).await.judge().err();
        let mut finding = fault.as_ref().map(error_of);

        if let Some(database) = tables.database() {
            // One renewal may fail while the session lasts.
            if database.current_id().is_none() && database.has_session() {
                finding = None;
            }
            let is_used = database.is_used_for_states.load(Ordering::Relaxed);
            if !takes_states && is_used && database.current_id().is_some() {
                match database.try_states().await {
                    Err(error @ DatabaseError::Misconfigured(_)) => finding = Some(error),
                    outcome => takes_states = outcome.is_ok(),
                }
            }

            rounds = if finding.is_some() { rounds + 1 } else { 0 };
            if rounds < ROUNDS_MIN {
                finding = None;
            } else if let Some(error) = &finding {
                report_error!(node, Problem::error("StoreUnusable", "store", error), is_logged: rounds == ROUNDS_MIN,
                    "this node cannot use the cluster's saved states and locks", node = %node.name(), %error);
            }
        } else if let Some(Fault::NoDatabase(peer)) = &fault
            && fault != previous
        {
            let problem = Problem::error("StoreMissing", peer.node.as_str(), &"");
            report_error!(node, problem.lasting(Lasting::WhileConnected(peer.clone())),
                "this node keeps saved states and locks in the tables, but the peer keeps them in a database: call `store` on this node's builder, or correct STARLINGS_STORE",
                node = %node.name(), peer = %peer.node);
        }

        *findings.lasting.lock() = finding;
        previous = fault;
        // A node that has neither a database nor peers needs no timer.
        if tables.database().is_none() && answers.is_empty() {
            node.state_waiters().until(|| !node.nodes().is_empty() || node.is_leaving()).await;
        }
        if !node.is_leaving() {
            sleep(HEARTBEAT).await;
        }
    }
}

fn error_of(fault: &Fault) -> DatabaseError {
    if matches!(fault, Fault::CutOff(_)) {
        DatabaseError::Unavailable(fault.to_string())
    } else {
        DatabaseError::Misconfigured(fault.to_string())
    }
}

/// Asks the peers that are new or have another database than this node, and one of those that have the same.
async fn running_facts(
    tables: &Tables,
    answers: &mut OrdMap<NodeInstance, DatabaseStatus>,
    round: usize,
) -> Facts {
    let mut facts = own_facts(tables);
    let peers = connected_peers(tables.node());
    let due = round.checked_rem(peers.len()).and_then(|index| peers.get(index));
    answers.retain(|peer, database| {
        let is_final = *database == DatabaseStatus::None || facts.database == DatabaseStatus::None;
        let agrees = database.is_up() && *database == facts.database;
        peers.contains(peer) && (is_final || (agrees && Some(peer) != due))
    });

    for instance in peers {
        if !answers.contains_key(&instance)
            && let Some(database) = database_of(tables.node(), &instance.node).await
        {
            answers.insert(instance.clone(), database);
        }
        let database = answers.get(&instance).cloned().unwrap_or(DatabaseStatus::None);
        let is_shared = tables.driver().read(|state| state.shares_tables_with(&instance));
        let tables = if is_shared { PeerTables::SameGroup } else { PeerTables::None };
        facts.peers.push(Peer { instance, database, tables });
    }
    facts
}

fn own_facts(tables: &Tables) -> Facts {
    let database = match tables.database().map(|database| database.current_id()) {
        Some(Some(id)) => DatabaseStatus::Up { id },
        Some(None) => DatabaseStatus::Down,
        None => DatabaseStatus::None,
    };
    let incarnation = tables.node().instance().incarnation;
    Facts { incarnation, database, peers: Vec::new(), admission: None }
}

/// Fails unless every connected peer answers.
async fn ask_all(tables: &Tables) -> Result<Vec<Peer>, String> {
    let mut peers = Vec::new();
    for instance in connected_peers(tables.node()) {
        let silent = || format!("{} has not said which store it has", instance.node);
        let database = database_of(tables.node(), &instance.node).await.ok_or_else(silent)?;
        let tables = tables_of(tables, &instance).await.ok_or_else(silent)?;
        peers.push(Peer { instance, database, tables });
    }
    Ok(peers)
}

pub(super) fn connected_peers(node: &Node) -> Vec<NodeInstance> {
    node.nodes().iter().filter_map(|peer| node.connected_instance(peer)).collect()
}

/// Returns `None` if the peer has not answered.
async fn tables_of(tables: &Tables, peer: &NodeInstance) -> Option<PeerTables> {
    let node = tables.node();
    if !Services::of(node).nodes_of(TABLES).contains(peer) {
        return Some(PeerTables::None);
    }

    let has_voters = match Reports::of(node).ask(&peer.node, &Query::new("voters")).await {
        Ok(report) => report.column("is_listed").any(|cell| *cell == Cell::Flag(true)),
        Err(ReportError::NoReport { .. }) => false,
        Err(_) => return None,
    };
    if !has_voters {
        Some(PeerTables::Own)
    } else if tables.has_voters() && tables.driver().read(|state| state.is_in_group_with(peer))? {
        Some(PeerTables::SameGroup)
    } else {
        Some(PeerTables::OtherGroup)
    }
}

/// Returns `None` if the peer has not answered.
async fn database_of(node: &Node, peer: &NodeId) -> Option<DatabaseStatus> {
    match Reports::of(node).ask(peer, &Query::new("store")).await {
        // A program without a store may have a report of this name.
        Ok(report) if report.cell(0, "is_up").is_none() => Some(DatabaseStatus::None),
        Ok(report) => match report.cell(0, "id") {
            Some(Cell::Text(id)) => Some(DatabaseStatus::Up { id: id.clone() }),
            _ => Some(DatabaseStatus::Down),
        },
        Err(ReportError::NoReport { .. }) => Some(DatabaseStatus::None),
        Err(_) => None,
    }
}
