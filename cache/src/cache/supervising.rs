//! Keeps the actors of the open caches running: a server for each cache, and a saver for each file.
//!
//! ```text
//!   caches (one_for_one)
//!   ├── custodian      restarts the others after a restart of `caches`
//!   ├── server/NAME
//!   └── file/NAME
//! ```
//!
//! These actors hold no state, and whether they run does not decide whether a cache is open. Any of them may be killed or
//! stopped, any number of times: reads and writes continue, and replication and saving catch up afterwards. The supervisor
//! never gives up, because one failing cache would then stop the actors of all others; delays limit the restarts instead.

use std::future::ready;
use std::sync::OnceLock;
use std::time::Duration;

use parking_lot::Mutex;
use starlings_replication::Service;
use starlings_replication::internal::services::{detached_child, step_child};
use starlings_runtime::internal::ordered::OrdMap;
use starlings_runtime::internal::services::{Lasting, NodeForServices, Problem, RetryPolicy};
use starlings_runtime::{
    ChildError, ChildSpec, ExitReason, Node, Pid, StartChildError, Supervisor, SupervisorSpec,
};

use super::CacheError;
use super::name_locks::NameLocks;
use super::open::OpenCache;

/// The local name of the supervisor.
const SUPERVISOR: &str = "starlings.caches";

/// How long to wait for a killed server to exit. A server has many await points, so it takes longer only if its thread is
/// blocked.
const ENDING_MAX: Duration = Duration::from_secs(5);

/// The caches whose actors should be running, including those that are being opened or closed.
#[derive(Debug, Default)]
struct Supervised {
    caches: Mutex<OrdMap<String, OpenCache>>,
    /// Held only while actors start or stop, so that a server can be restarted while its cache is closing.
    name_locks: NameLocks,
    /// Set when the first cache is opened, so that the linker leaves the cache out of a program that opens none.
    restore: OnceLock<fn(&Node, String)>,
}

/// The supervisor of the servers of open caches, a child of the supervisor of the node's own services.
#[must_use]
pub(super) fn children() -> ChildSpec {
    let custodian = step_child(|node| {
        restore_all(&node);
        Box::pin(ready(Ok(())))
    });

    // Giving up on one cache would stop all others, so delays limit the restarts instead.
    let supervisor =
        SupervisorSpec::one_for_one().intensity(usize::MAX, RetryPolicy::TRANSIENT.max);
    supervisor.name(SUPERVISOR).child(custodian.id("custodian")).into_child("caches")
}

/// Starts the actors of a cache, and keeps them running until [`stop`]. After an error, none of them runs.
pub(super) async fn start(node: &Node, open: &OpenCache) -> Result<(), CacheError> {
    let supervised = node.extension(Supervised::default);
    supervised.restore.get_or_init(|| spawn_restore);
    let name = open.cache.name();
    let guard = supervised.name_locks.join(name).await;
    supervised.caches.lock().insert(name.to_owned(), open.clone());
    let started = start_children(node, open).await;
    drop(guard);
    if started.is_err() {
        stop(node, open).await;
    }
    started
}

/// Stops the actors of a cache.
pub(super) async fn stop(node: &Node, open: &OpenCache) {
    let supervised = node.extension(Supervised::default);
    let _guard = supervised.name_locks.join(open.cache.name()).await;
    // If the supervisor has exited, or exits meanwhile, its children exit with it.
    if let Some(supervisor) = supervisor(node) {
        for role in Role::ALL {
            let _ = supervisor.terminate_child(role.id(open)).await;
            let _ = supervisor.delete_child(role.id(open)).await;
        }
    }
    supervised.caches.lock().remove(open.cache.name());
}

/// What an actor does for its cache.
#[derive(Debug, Clone, Copy)]
enum Role {
    Server,
    Saver,
}

impl Role {
    const ALL: [Self; 2] = [Self::Server, Self::Saver];

    /// The role comes first, so no name of a cache can produce the id of another child.
    fn id(self, open: &OpenCache) -> String {
        let role = match self {
            Self::Server => "server",
            Self::Saver => "file",
        };
        format!("{role}/{}", open.cache.name())
    }

    /// `None` if the cache needs no such actor.
    fn child(self, open: &OpenCache) -> Option<ChildSpec> {
        let child = match self {
            Self::Server => detached_child(open.cache.service()),
            Self::Saver => open.saver()?,
        };
        Some(child.id(self.id(open)).backoff(RetryPolicy::TRANSIENT.backoff()))
    }
}

fn supervisor(node: &Node) -> Option<Pid<Supervisor>> {
    Some(node.pid(&node.whereis(SUPERVISOR)?))
}

/// Starts the actors of a cache that the supervisor does not have yet.
async fn start_children(node: &Node, open: &OpenCache) -> Result<(), CacheError> {
    let supervisor = supervisor(node).ok_or(CacheError::NotStarted(ExitReason::NoProc))?;
    for role in Role::ALL {
        let Some(child) = role.child(open) else { continue };
        match supervisor.start_child(child).await {
            Ok(_) | Err(StartChildError::Refused(ChildError::AlreadyPresent(_))) => {}
            Err(error) => return Err(CacheError::NotStarted(ExitReason::error(error))),
        }
    }
    Ok(())
}

fn spawn_restore(node: &Node, name: String) {
    node.run(restore(node.clone(), name));
}

/// Gives the actors of a cache to a supervisor that has been restarted.
async fn restore(node: Node, name: String) {
    let supervised = node.extension(Supervised::default);
    let _guard = supervised.name_locks.join(&name).await;
    let Some(open) = supervised.caches.lock().get(&name).cloned() else { return };
    if start_children(&node, &open).await.is_ok() {
        return;
    }
    // The previous server was killed with its supervisor, but holds the local name until it has exited.
    if let Some(ending) = node.whereis(Service::name(&*open.cache.driver)) {
        let _ = tokio::time::timeout(ENDING_MAX, node.monitor(&ending)).await;
    }
    if let Err(error) = start_children(&node, &open).await {
        let problem = Problem::error("CacheStopped", &name, &error).lasting(Lasting::UntilRestart);
        starlings_runtime::report_error!(node, problem, "cannot restart the internal actors of a cache", cache = name, %error);
    }
}

/// Restores the actors of all caches when their supervisor starts.
fn restore_all(node: &Node) {
    let supervised = node.extension(Supervised::default);
    let names: Vec<_> = supervised.caches.lock().keys().cloned().collect();
    if let Some(restore) = supervised.restore.get() {
        for name in names {
            restore(node, name);
        }
    }
}
