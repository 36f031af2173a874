//! The service through which the hosts of an actor type ask each other about their stores.

use std::sync::Arc;

use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use starlings_replication::internal::proto::batch::encode;
use starlings_replication::{Driver, Effects};
use starlings_runtime::internal::services::NodeForServices;
use starlings_runtime::{CallError, ChildSpec, Node, NodeInstance, Reply};
use tokio::time::{Instant, timeout_at};

use super::stores::{Answers, Role, Status, StoreKind};
use super::{Custodies, Custody, SavedType};
use crate::database::Database;
use crate::error::TableError;
use crate::proto::keys::{Span, bytes_of};
use crate::proto::{HEARTBEAT, NoQuorumCause, State};
use crate::service::Tables;
use crate::state::in_tables::row_key;
use crate::table::catalog::STATES;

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
        let custody = all.and_then(|all| all.0.read().get(&about).cloned());
        let own = status(node, &about, custody.map(|it| it.inner.lock().role).unwrap_or_default());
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
    store_of(node).is_up
}

pub(super) fn has_own_store(node: &Node) -> bool {
    store_of(node).store.is_own()
}

pub(super) fn status(node: &Node, of: &SavedType, role: Role) -> Status {
    let status = store_of(node);
    let tables = node.find_extension::<Tables>().filter(|_| status.store.is_own());
    let has_own_states = tables.and_then(|it| it.view().ok()).is_some_and(|view| match of {
        SavedType::Kind(kind) => {
            view.rows.within(STATES, Span::beginning_with(bytes_of(kind.as_str()))).next().is_some()
        }
        SavedType::Singleton(name) => view.rows.get(STATES, &row_key("", name)).is_some(),
    });
    Status { role, has_own_states, ..status }
}

/// Describes a node's store, without starting its tables.
fn store_of(node: &Node) -> Status {
    let status = |store, store_id, is_up| Status {
        store,
        store_id,
        is_up,
        has_own_states: false,
        role: Role::Idle,
    };
    if let Some(database) = node.find_extension::<Database>() {
        let id = database.current_id();
        let is_up = id.is_some();
        return status(StoreKind::Database, id, is_up);
    }
    match node.find_extension::<Tables>() {
        Some(tables) if tables.driver().read(|state| !state.list().is_empty()) => {
            let replica = tables.shared().view.load().as_deref().map(|view| view.group);
            let group = replica.or_else(|| Some(tables.driver().read(State::guest_status)?.group));
            let can_write = matches!(tables.trouble(), TableError::NoQuorum(cause) if !matches!(cause, NoQuorumCause::Stuck(_)));
            let is_up = can_write && tables.voters().leader.is_some();
            status(StoreKind::Voters, group.map(|it| it.family.to_string()), is_up)
        }
        #[cfg(feature = "durable")]
        Some(tables) if tables.shared().file.is_some() => status(StoreKind::OwnFile, None, true),
        Some(_) | None => status(StoreKind::OwnMemory, None, true),
    }
}
