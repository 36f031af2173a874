//! The service through which the hosts of an actor type ask each other about their stores.

use std::sync::Arc;

use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use starlings_replication::proto::batch::encode;
use starlings_replication::{Driver, Effects};
use starlings_runtime::{CallError, ChildSpec, Node, NodeInstance, Reply};
use tokio::time::{Instant, timeout_at};

use super::stores::{Answers, Role, Status, StoreKind};
use super::{Custodies, Custody, SavedType};
use crate::database::Database;
use crate::error::TableError;
use crate::proto::{HEARTBEAT, NoQuorumCause, State};
use crate::service::Tables;

/// The local name of the server, the same on all nodes.
const CUSTODY: &str = "starlings.custody";

/// Its fields are sent. The answer is a [`Status`].
#[derive(Serialize, Deserialize)]
struct Question {
    about: SavedType,
    asker: Status,
}

#[derive(Debug)]
struct Answering;

type Service = Arc<Driver<(), Answering>>;

/// Returns the child spec of the server, for the supervisor of the built-in services of a node with a network.
#[doc(hidden)]
#[must_use]
pub fn child() -> ChildSpec {
    Driver::child("custody", service)
}

fn service(node: &Node) -> Service {
    let new = || Driver::new(node, CUSTODY.to_owned(), 1, (), Answering);
    Arc::clone(&*node.extension::<Service>(new))
}

impl Effects<()> for Answering {
    const ON_SERVICE_THREAD: bool = true;

    fn on_event(&self, _: &Node, (): &mut (), (): ()) {}

    fn on_question(
        &self,
        driver: &Service,
        _: &NodeInstance,
        question: &[u8],
        reply: Reply<Bytes>,
    ) {
        let Some(Question { about, asker }) = decode(question) else {
            return reply.send(Bytes::new());
        };
        let node = driver.node();
        let all = node.find_extension::<Custodies>();
        let custody = all.and_then(|all| all.0.read().get(&about.id).cloned());
        let own = status(node, custody.map(|it| it.inner.lock().role).unwrap_or_default());
        // This node has to know where the state is before that peer is gone, even if it has not loaded any yet.
        if asker.role == Role::Saving && own.has_same_store(&asker) == Some(false) {
            Custody::of(node, about);
        }
        reply.send(encode(&own).into());
    }
}

/// Asks all hosts at once. A host that does not answer within two rounds is left out.
pub(super) async fn ask_all(
    node: &Node,
    hosts: impl Iterator<Item = &NodeInstance>,
    about: &SavedType,
    own: &Status,
) -> Answers {
    let ask = |host: &NodeInstance| {
        let question = encode(&Question { about: about.clone(), asker: own.clone() }).into();
        let (service, to) = (service(node), host.node.clone());
        (host.clone(), node.run(async move { service.ask(&to, question).await }))
    };
    let deadline = Instant::now() + 2 * HEARTBEAT;
    let mut answers = Answers::new();
    for (host, answer) in hosts.map(ask).collect::<Vec<_>>() {
        match timeout_at(deadline, answer).await {
            Ok(Ok(Ok(bytes))) => answers.insert(host, decode(&bytes)),
            Ok(Ok(Err(CallError::NoProc))) => answers.insert(host, None),
            Ok(Ok(Err(_)) | Err(_)) | Err(_) => None,
        };
    }
    answers
}

fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Option<T> {
    postcard::take_from_bytes(bytes).ok().map(|(fields, _later)| fields)
}

pub(super) fn is_store_up(node: &Node) -> bool {
    status(node, Role::Idle).is_up
}

pub(super) fn has_own_store(node: &Node) -> bool {
    status(node, Role::Idle).store.is_own()
}

/// Describes a node's store, without starting its tables.
pub(super) fn status(node: &Node, role: Role) -> Status {
    if let Some(database) = node.find_extension::<Database>() {
        let store_id = database.current_id();
        return Status { store: StoreKind::Database, is_up: store_id.is_some(), store_id, role };
    }
    let tables = node.find_extension::<Tables>();
    let own = |store| Status { store, store_id: None, is_up: true, role };
    match tables {
        Some(tables) if tables.driver().read(|state| !state.list().is_empty()) => {
            let replica = tables.shared().view.load().as_deref().map(|view| view.group);
            let group = replica.or_else(|| Some(tables.driver().read(State::guest_status)?.group));
            let is_stuck = !matches!(tables.trouble(), TableError::NoQuorum(cause) if !matches!(cause, NoQuorumCause::Stuck(_)));
            let is_up = !is_stuck && tables.voters().leader.is_some();
            let store_id = group.map(|it| it.family.to_string());
            Status { store: StoreKind::Voters, store_id, is_up, role }
        }
        #[cfg(feature = "durable")]
        Some(tables) if tables.shared().file.is_some() => own(StoreKind::OwnFile),
        Some(_) | None => own(StoreKind::OwnMemory),
    }
}
