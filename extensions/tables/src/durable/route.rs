//! Reaches the hidden method of a durable actor, even from a node that does not have the actor's type.

use starlings_runtime::{AnyPid, Node, NodeId, RefError};

use super::control;
use super::ledger::Address;
use super::receiver::Receiver;
use super::upkeep::Upkeep;
use super::wire::{Request, Response};

#[derive(Clone)]
pub(super) enum Route {
    Direct(Receiver),
    /// Through a node that has the type.
    Via(NodeId),
}

impl Route {
    /// Returns `None` if neither this node nor a host that answers has the actor type.
    pub(super) async fn find(node: &Node, actor: &str, hosts: &[AnyPid]) -> Option<Self> {
        if let Some(receiver) = Upkeep::receiver(node, actor) {
            return Some(Self::Direct(receiver));
        }

        for host in hosts {
            if control::ask_for_type(node, host.node(), actor).await == Ok(true) {
                return Some(Self::Via(host.node().clone()));
            }
        }
        None
    }

    pub(super) async fn ask(
        &self,
        node: &Node,
        to: &Address,
        request: &Request,
    ) -> Result<Response, RefError> {
        match self {
            Self::Direct(receiver) => receiver.ask(node, to.parts(), request).await,
            Self::Via(host) => control::ask_to_forward(node, host, to, request).await,
        }
    }
}
