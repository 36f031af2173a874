//! The serializable form of a child spec, which is sent to a supervisor on another node.

use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::adding::StartChildError;
use super::child::{ChildSpec, ChildStart};
use super::placement::Placement;
use crate::diagnostics::log_limit::LogRate;
use crate::identity::{NodeId, NodeInstance};
use crate::node::Node;
use crate::node::registry::OnConflict;
use crate::proto::supervision::{Backoff, Restart, Shutdown};
use crate::scheduling::BoxFuture;
use crate::spawn::encoded::{EncodedArgs, spawn_encoded_on};
use crate::spawn::names::SpawnNames;

const USE_SPEC_ON: &str = "create it with `spec_on`";

/// A [`ChildSpec`] as it is sent to another node, with encoded arguments.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct SentSpec {
    id: String,
    restart: Restart,
    shutdown: Shutdown,
    significant: bool,
    backoff: Option<Backoff>,
    handover: bool,
    placement: SentPlacement,
    start_timeout: Duration,
    name: Option<String>,
    group: Option<(Option<String>, String)>,
    pub(super) child: EncodedArgs,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
enum SentPlacement {
    Here,
    FirstOf(Vec<NodeId>),
    Spread,
}

impl ChildSpec {
    /// Converts the spec to its serializable form.
    pub(super) fn to_sent(&self, node: &Node) -> Result<SentSpec, StartChildError> {
        // Every field is named, so that a new option must be sent, refused or left out on purpose.
        let Self {
            id,
            restart,
            shutdown,
            significant,
            may_start_pending,
            attempts,
            backoff,
            handover,
            placement,
            start_timeout,
            names,
            on_conflict,
            encode,
            refs,
            // The encoded arguments name the type, and the receiver starts the child from them.
            type_name: _,
            start: _,
            // A spec that is a supervisor's has no `encode`.
            is_supervisor: _,
            // These are used only on this node.
            has_own_restart: _,
            durable_type: _,
            awaited: _,
        } = self;

        let refuse = |remedy| refuse_to_send(node, id, remedy);
        let placement = match placement {
            Some(Placement::Here) => SentPlacement::Here,
            Some(Placement::FirstOf(nodes)) => SentPlacement::FirstOf(nodes.clone()),
            Some(Placement::Spread) => SentPlacement::Spread,
            Some(Placement::Choose(_)) => return Err(refuse("remove `Placement::choose`")),
            Some(Placement::Labelled(_)) => return Err(refuse("remove `Placement::labelled`")),
            None => return Err(refuse(USE_SPEC_ON)),
        };
        if *on_conflict != OnConflict::Exit {
            return Err(refuse("remove `on_conflict`"));
        }
        if *may_start_pending {
            return Err(refuse("remove `may_start_pending`"));
        }
        if attempts.is_some() {
            return Err(refuse("remove `attempts`"));
        }
        if !refs.is_empty() {
            return Err(refuse("remove `with_ref`"));
        }

        let encode = encode.as_ref().ok_or_else(|| refuse(USE_SPEC_ON))?;
        let (name, group) = names.encode().ok_or_else(|| refuse("remove `strong_name`"))?;
        Ok(SentSpec {
            id: id.clone(),
            restart: *restart,
            shutdown: *shutdown,
            significant: *significant,
            backoff: backoff.as_deref().copied(),
            handover: *handover,
            placement,
            start_timeout: *start_timeout,
            name,
            group,
            child: encode().map_err(StartChildError::Failed)?,
        })
    }
}

impl SentSpec {
    pub(super) fn type_name(&self) -> &str {
        &self.child.type_name
    }

    /// Converts this into a spec for a local supervisor. `from` is the node that requested the child.
    pub(super) fn into_spec(self, from: NodeInstance) -> ChildSpec {
        let placement = match self.placement {
            SentPlacement::Here => Placement::Here,
            SentPlacement::FirstOf(nodes) => Placement::FirstOf(nodes),
            SentPlacement::Spread => Placement::Spread,
        };
        let type_name = self.child.type_name.clone();
        let child = Arc::new(self.child);
        let start = move |child_start: ChildStart| -> BoxFuture<'static, _> {
            let child = Arc::clone(&child);
            let from = child_start.node.peer(&from);
            Box::pin(async move {
                let ChildStart { node, target, options, .. } = child_start;
                let target = target.unwrap_or_else(|| node.name().clone());
                spawn_encoded_on(&node, &target, (&child, &from), options).await
            })
        };

        ChildSpec {
            id: self.id,
            restart: self.restart,
            shutdown: self.shutdown,
            significant: self.significant,
            backoff: self.backoff.map(Box::new),
            handover: self.handover,
            start_timeout: self.start_timeout,
            names: SpawnNames::decode((self.name, self.group)),
            ..ChildSpec::new(type_name, Some(placement), Arc::new(start))
        }
    }
}

/// Logs which option keeps a spec on this node. The error cannot say so, because programs match on its variant without fields.
fn refuse_to_send(node: &Node, child: &str, remedy: &'static str) -> StartChildError {
    if let Some(line) = node.admit_log_line(LogRate::CONDITION, "unsendable child", remedy) {
        tracing::warn!(node = %node.name(), child, remedy, omitted = line.omitted, "a child spec cannot be sent to a supervisor on another node");
    }
    StartChildError::StaysHere
}
