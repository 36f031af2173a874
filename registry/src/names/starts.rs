//! The starts of `find_or_start`, each of which is shared by all the callers on one node.
//!
//! A start runs in a task of its own, so that it does not fail with the caller that began it. It is listed from before its actor
//! has the name until the outcome is known, so no local caller gets the pid of an actor whose `init` then fails.

use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;
use starlings_runtime::ordered::OrdMap;
use starlings_runtime::service::{CapturedTrace, RouteChanges};
use starlings_runtime::{Actor, AnyPid, ExitReason, Spawn, SpawnError};
use tokio::sync::watch;
use tokio::time::sleep;

use super::{Names, NamesError, RESOLVE_MAX};
use crate::key::Key;
use crate::proto::names::NameError;

type Outcome = Result<AnyPid, NamesError>;

/// The starts that are in progress in one scope, by name.
#[derive(Debug, Default)]
pub(super) struct Starts(Mutex<OrdMap<Key, watch::Receiver<Option<Outcome>>>>);

/// Keeps a start listed until it is dropped.
struct Listed {
    names: Names,
    name: Key,
}

impl Drop for Listed {
    fn drop(&mut self) {
        self.names.0.effects().starts.0.lock().remove(&self.name);
    }
}

impl Names {
    /// Implements [`Names::find_or_start`].
    pub(super) async fn find_or_share_start<A: Actor>(
        &self,
        name: &str,
        spawn: Spawn<A>,
    ) -> Outcome {
        let (mut receiver, new_start) = {
            let mut starts = self.0.effects().starts.0.lock();
            if let Some(receiver) = starts.get(name) {
                (receiver.clone(), None)
            } else if let Some(owner) = self.whereis(name) {
                return Ok(owner);
            } else {
                let name = Key::new(name)?;
                let (sender, receiver) = watch::channel(None);
                starts.insert(name.clone(), receiver.clone());
                (receiver, Some((sender, Listed { names: self.clone(), name })))
            }
        };

        if let Some((sender, listed)) = new_start {
            self.0.node().run(CapturedTrace::current().run(async move {
                let outcome = listed.names.start(&listed.name, spawn).await;
                // A caller that retries after an error must not find this start.
                drop(listed);
                sender.send_replace(Some(outcome));
            }));
        }

        // The task ends without an outcome only if its runtime is shutting down.
        let outcome = receiver.wait_for(Option::is_some).await.ok().and_then(|done| done.clone());
        outcome.unwrap_or(Err(SpawnError::ShuttingDown.into()))
    }

    /// Starts an actor with a name, and returns the name's owner, which is another actor if that has claimed it meanwhile.
    async fn start<A: Actor>(&self, name: &Key, spawn: Spawn<A>) -> Outcome {
        let claimed = Arc::new(OnceLock::new());
        let claim = {
            let (names, name, claimed) = (self.clone(), name.clone(), Arc::clone(&claimed));
            move |pid: &AnyPid| match claimed.get_or_init(|| names.claim_for_start(&name, pid)) {
                Ok(()) => Ok(()),
                Err(_) => Err(SpawnError::NameTaken(name.to_string())),
            }
        };
        let spawned = spawn.before_init(claim).await;

        let started = match (claimed.get().cloned(), spawned) {
            (Some(Err(error)), _) => Err(error),
            (_, Err(error)) => Err(error.into()),
            (Some(Ok(())), Ok(pid)) => Ok(pid.any().clone()),
            (None, Ok(pid)) => self.claim_for_remote(name, pid.any().clone()).await,
        };
        match started {
            // The actor may have lost a conflict during its `init`.
            Ok(pid) => Ok(self.whereis(name.as_str()).unwrap_or(pid)),
            Err(NamesError::Refused(NameError::Taken { owner })) => Ok(owner),
            Err(error) => Err(error),
        }
    }

    fn claim_for_start(&self, name: &Key, pid: &AnyPid) -> Result<(), NamesError> {
        unless_own(self.register(name.as_str(), pid), pid)
    }

    /// Names an actor that was started on another node, or else stops it.
    async fn claim_for_remote(&self, name: &Key, pid: AnyPid) -> Outcome {
        let node = self.0.node();
        if let Err(error) = unless_own(self.claim(name.as_str(), &pid).await, &pid) {
            let host = node.clone();
            node.run(
                async move { host.stop_within(&pid, ExitReason::Shutdown, RESOLVE_MAX).await },
            );
            return Err(error);
        }

        // The answer can overtake the claim. A caller that came in between would start a second actor.
        if self.0.check_open().is_ok() {
            let changes = &self.0.effects().changes;
            tokio::select! {
                biased;
                _ = changes.until(RouteChanges::route_of(name.as_str()), || self.whereis(name.as_str())) => {}
                _ = node.monitor(&pid) => {}
                () = sleep(RESOLVE_MAX) => {}
            }
        }
        Ok(pid)
    }
}

/// Accepts that the actor has the name already, because its spawn has the same `cluster_name` or its `init` has registered it.
fn unless_own(claimed: Result<(), NamesError>, pid: &AnyPid) -> Result<(), NamesError> {
    match claimed {
        Err(NamesError::Refused(NameError::Taken { owner })) if owner == *pid => Ok(()),
        other => other,
    }
}
