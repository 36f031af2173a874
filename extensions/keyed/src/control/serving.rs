//! Carries out the requests of a shell on the node that it has asked.

use std::sync::Arc;

use bytes::Bytes;
use serde::Serialize;
use starlings_replication::internal::proto::batch::{self, Batch};
use starlings_runtime::internal::hosting::{Encoded, Locator as _, Need};
use starlings_runtime::internal::services::NodeForServices;
use starlings_runtime::{CallError, Node, NodeId, NodeInstance, Pid, RefError, Reply};
use tokio::sync::Semaphore;
use tokio::time::timeout;

use super::wire::{
    self, CHECKPOINT, CHILDREN, Declined, EVACUATE, KeyAddress, LastCheckpoint, OPEN, RESUME, STOP,
};
use super::{EVACUATION_WAIT_MAX, KEY_WAIT_MAX};
use crate::error::KeyedError;
use crate::evacuate::Evacuate as _;
use crate::host::{Host, HostMethods as _};
use crate::locator::KeyLocator;
use crate::proto::Shape;
use crate::residents::rejection_error;
use crate::service::{self, Keying};

/// The most requests that a node carries out at once; further ones fail with `Overloaded`. The limit is low because people
/// type them.
const REQUESTS_MAX: usize = 64;

/// The permits for the requests that a node is carrying out.
struct Permits(Arc<Semaphore>);

/// Answers a question from another node in a task, so that the service continues.
pub(crate) fn on_question(service: &Keying, from: &NodeId, question: &[u8], reply: Reply<Bytes>) {
    let node = service.node().clone();
    let permits = node.extension(|| Permits(Arc::new(Semaphore::new(REQUESTS_MAX))));
    let Ok(permit) = Arc::clone(&permits.0).try_acquire_owned() else {
        return reply.fail(CallError::Overloaded);
    };

    let (from, question) = (from.clone(), question.to_vec());
    service.spawn(async move {
        reply.send(answer(&node, &from, &question).await);
        drop(permit);
    });
}

/// The answer to an unknown question is empty.
pub(super) async fn answer(node: &Node, from: &NodeId, question: &[u8]) -> Bytes {
    let log = |command: &str, key: Option<&KeyAddress>| {
        let key = key.map(|key| tracing::field::debug(key.to_string()));
        tracing::info!(node = %node.name(), peer = %from, %command, key, "running a shell's command for keyed actors");
    };

    if let Some(key) = wire::read(question, OPEN) {
        encode(OPEN, &in_time(&key, open(node, &key)).await)
    } else if let Some(key) = wire::read(question, CHECKPOINT) {
        encode(CHECKPOINT, &in_time(&key, checkpoint(node, &key)).await)
    } else if let Some(key) = wire::read(question, STOP) {
        log("stop", Some(&key));
        encode(STOP, &in_time(&key, stop(node, &key)).await)
    } else if wire::read::<()>(question, EVACUATE).is_some() {
        log("evacuate", None);
        encode(EVACUATE, &evacuate(node).await.map(|()| is_host(node)))
    } else if wire::read::<()>(question, RESUME).is_some() {
        log("resume", None);
        node.resume_children();
        node.resume_keys();
        encode(RESUME, &Ok(is_host(node)))
    } else if wire::read::<()>(question, CHILDREN).is_some() {
        let children = node.placed_children().into_iter().map(|(name, count)| (name, count as u64));
        encode(CHILDREN, &Ok(children.collect::<Vec<_>>()))
    } else {
        Bytes::new()
    }
}

fn encode<T: Serialize>(number: u32, outcome: &Result<T, Declined>) -> Bytes {
    Batch::of(number, batch::Need::Required, outcome)
}

async fn in_time<T>(
    key: &KeyAddress,
    work: impl Future<Output = Result<T, Declined>>,
) -> Result<T, Declined> {
    let unavailable = |_| Err(KeyedError::Unavailable(key.kind.clone()).into());
    timeout(KEY_WAIT_MAX, work).await.unwrap_or_else(unavailable)
}

async fn open(node: &Node, key: &KeyAddress) -> Result<(NodeInstance, u64), Declined> {
    let (locator, _) = declared(node, key)?;
    match locator.locate(&key.id, Need::Started).await {
        Ok(location) => Ok((location.pid.instance().clone(), location.pid.serial())),
        Err(error) if error.is_no_resident() => Err(no_resident(key)),
        Err(error) => Err(declined(&error)),
    }
}

/// Every host has all checkpoints, so this works even if the resident's own node is frozen.
async fn checkpoint(node: &Node, key: &KeyAddress) -> Result<Option<Encoded>, Declined> {
    declared_residents(node, key)?;
    let mut hosts = service::hosts(node, &key.kind);
    hosts.sort_by_key(|host| !host.is_local());

    let why = "no host has the list of residents yet: try again";
    let mut failure = Declined::new("Unavailable", why);
    for host in hosts {
        match node.pid::<Host>(&host).last_checkpoint(key.id.clone()).await {
            Ok(LastCheckpoint::Found(state)) => return Ok(Some(state)),
            Ok(LastCheckpoint::NotRecorded) => return Ok(None),
            Ok(LastCheckpoint::NoResident) => return Err(no_resident(key)),
            Ok(LastCheckpoint::NotDeclared) => {
                let why =
                    format!("the residents {:?} are declared without `checkpoints`", key.kind);
                return Err(Declined::new("NotDeclared", why));
            }
            Ok(LastCheckpoint::Unknown) => {}
            Err(error) => {
                failure = Declined::new(error.kind(), format!("{}: {error}", host.node()));
            }
        }
    }
    Err(failure)
}

async fn stop(node: &Node, key: &KeyAddress) -> Result<bool, Declined> {
    let locator = declared_residents(node, key)?;
    let request = node.platform().random();
    let stop = |host: &Pid<Host>| host.stop_resident(key.id.clone(), request);
    let answered = locator.ask(&key.id, stop).await.map_err(|error| declined(&error))?;
    answered.value.map_err(|rejection| rejection_error(rejection, &key.kind, &key.id).into())
}

async fn evacuate(node: &Node) -> Result<(), Declined> {
    let name = node.name();
    // Children come first, so that a resident which moves does not place its new ones on this node.
    let both = async {
        node.evacuate_children().await;
        node.evacuate_keys().await
    };
    match timeout(EVACUATION_WAIT_MAX, both).await {
        Ok(Ok(())) => Ok(()),
        Ok(Err(KeyedError::Unavailable(kind))) => {
            let why = format!(
                "{name} keeps hosting {kind:?}, because no other node takes those actors, or `resume` has cancelled the evacuation; children and other keyed actor types may have left, and `resume` lets the node take them again"
            );
            Err(Declined::new("Unavailable", why))
        }
        Ok(Err(KeyedError::Undelivered)) => {
            let why = format!(
                "the keyed actors have left {name}, but not all of its casts were delivered: `report problems` shows those that were dropped, and another `evacuate` waits for those that are still queued"
            );
            Err(Declined::new("Undelivered", why))
        }
        Ok(Err(error)) => Err(error.into()),
        Err(_) => {
            let why = format!(
                "{name} is not empty after {EVACUATION_WAIT_MAX:?}, and its evacuation continues: `top` shows the actors that are stuck, and another `evacuate` waits again"
            );
            Err(Declined::new("Timeout", why))
        }
    }
}

fn is_host(node: &Node) -> bool {
    service::of(node).read(|state| state.own_hosts().next().is_some())
}

/// Fails at once for a kind that no connected node hosts, because an operator has probably mistyped it.
fn declared(node: &Node, key: &KeyAddress) -> Result<(KeyLocator, Shape), Declined> {
    let any_actor = "";
    let locator = KeyLocator::new(node, &key.kind, any_actor);
    locator.check_key(&key.id)?;

    let Some(shape) = service::shape(node, &key.kind) else {
        let (name, kind) = (node.name(), &key.kind);
        let why = format!(
            "neither {name} nor its peers host a keyed actor type named {kind:?}; `placed` lists the types"
        );
        return Err(Declined::new("Unavailable", why));
    };
    let shape = shape.map_err(|mismatch| KeyedError::Mismatch(mismatch.to_string()))?;
    Ok((locator, shape))
}

fn declared_residents(node: &Node, key: &KeyAddress) -> Result<KeyLocator, Declined> {
    let (locator, shape) = declared(node, key)?;
    if !shape.has_residents {
        let why = format!("the keyed actors {:?} are not declared as residents", key.kind);
        return Err(Declined::new("Mismatch", why));
    }
    Ok(locator)
}

fn no_resident(key: &KeyAddress) -> Declined {
    let why = format!(
        "there is no resident {:?}: it was never started, has finished, or was stopped",
        key.to_string()
    );
    Declined::new("NoResident", why)
}

fn declined(error: &RefError) -> Declined {
    Declined::new(error.kind(), error)
}
