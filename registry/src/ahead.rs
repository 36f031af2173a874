//! Lets the joins and names of a scope reach a peer before the program's later messages.

use std::sync::OnceLock;

use serde::Serialize;
use serde::de::DeserializeOwned;
use starlings_replication::internal::proto::facts::Facts;
use starlings_replication::internal::services::AheadLog;
use starlings_runtime::Node;
use starlings_runtime::internal::services::Ahead;

use crate::proto::FactKey;

/// The log of one scope, which is added to its node at the scope's first step.
#[derive(Debug)]
pub(crate) struct ScopeLog {
    service: String,
    log: OnceLock<AheadLog>,
}

impl ScopeLog {
    /// Returns `None` for the library's own scopes, which need no order with the program's messages.
    pub(crate) fn new<V>(kind: &str, scope: &str, facts: &mut Facts<FactKey, V>) -> Option<Self>
    where
        V: PartialEq + Serialize + DeserializeOwned,
    {
        if scope.starts_with("starlings.") {
            return None;
        }
        facts.record_recent();
        Some(Self { service: format!("starlings.{kind}/{scope}"), log: OnceLock::new() })
    }

    pub(crate) fn update<V>(&self, node: &Node, facts: &mut Facts<FactKey, V>)
    where
        V: PartialEq + Serialize + DeserializeOwned,
    {
        let log = self.log.get_or_init(|| AheadLog::new(Ahead::of(node), self.service.clone()));
        log.update(facts);
    }
}
