//! Earlier names and forms, which released programs still use.

use std::any::Any;
use std::sync::Arc;
use std::time::Duration;

use crate::remote::delivery::EncodedMessage;
use crate::service::{Check, Handoff};
use crate::{Actor, AnyPid, ChildSpec, Cx, MethodKey, Node, Spawn};
// `#[deprecated]` has no effect on a re-export.
#[doc(hidden)]
pub use crate::{Escaped as Plain, RegistryPort as JoinGroup};

impl<A: Actor> Cx<A> {
    /// The earlier name of [`Self::set_local_restart_state`].
    #[doc(hidden)]
    #[deprecated = "renamed to `set_local_restart_state`"]
    pub fn hand_over<T: Any + Send>(&self, value: T) {
        self.set_local_restart_state(value);
    }

    /// The earlier name of [`Self::take_local_restart_state`].
    #[doc(hidden)]
    #[deprecated = "renamed to `take_local_restart_state`"]
    #[must_use]
    pub fn handed_over<T: Any + Send>(&self) -> Option<T> {
        self.take_local_restart_state()
    }
}

impl Node {
    /// The runtime of [`Node::service_platform`].
    #[doc(hidden)]
    #[deprecated(since = "0.1.3", note = "use `service_platform`")]
    #[must_use]
    pub fn service_thread(&self) -> tokio::runtime::Handle {
        self.service_platform().runtime().clone()
    }

    /// The runtime of [`Node::platform`].
    #[doc(hidden)]
    #[deprecated(since = "0.1.3", note = "use `platform`, or `task` to start a task")]
    #[must_use]
    pub fn program_threads(&self) -> tokio::runtime::Handle {
        self.platform().runtime().clone()
    }

    /// Like [`Node::deliver_to_all`] for one actor. Returns `false` if it does not exist.
    #[doc(hidden)]
    pub fn deliver_checked(
        &self,
        pid: &AnyPid,
        key: MethodKey,
        check: Check<'_>,
        payload: &[u8],
    ) -> bool {
        let Some(cell) = self.cell_of(pid) else { return false };
        self.deliver_to_cells(std::iter::once(cell), EncodedMessage { key, check, payload });
        true
    }

    /// Like `deliver_checked`, but compares only the key of the method.
    #[doc(hidden)]
    #[deprecated(since = "0.1.3", note = "use `deliver_checked`")]
    pub fn deliver_encoded(&self, pid: &AnyPid, key: MethodKey, payload: &[u8]) -> bool {
        self.deliver_checked(pid, key, Check::default(), payload)
    }
}

impl<A: Actor> Spawn<A> {
    /// Makes a local child the actor of a key. When the node shuts down, the spawner must stop that child.
    #[doc(hidden)]
    #[deprecated(since = "0.1.3", note = "use `Node::start_hosted`")]
    pub fn hosted(mut self, handoff: Arc<Handoff>, start_timeout: Duration) -> Self {
        self.options.handoff = Some(handoff);
        self.options.timeout = start_timeout;
        self
    }
}

impl ChildSpec {
    /// The earlier name of [`Self::keep_local_restart_state`].
    #[doc(hidden)]
    #[deprecated = "renamed to `keep_local_restart_state`"]
    #[must_use]
    pub fn handover(self) -> Self {
        self.keep_local_restart_state()
    }
}
