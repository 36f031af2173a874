//! Starts a service of this crate when a node first uses it, without making the caller wait.

use std::sync::{Arc, Once};
use std::task::{Context, Waker};

use starlings_replication::internal::proto::Machine;
use starlings_replication::internal::services::open_service;
use starlings_replication::{Driver, Effects, Service};
use starlings_runtime::Node;
use starlings_runtime::internal::services::{Lasting, NodeForServices, Problem};

/// A node's only driver of one type.
struct Started<M: Machine, E: Effects<M>> {
    driver: Arc<Driver<M, E>>,
    once: Once,
}

/// Returns the driver of a service. The first call creates it with `make`, and starts its server as the child `id`.
pub(crate) fn driver_of<M: Machine, E: Effects<M>>(
    node: &Node,
    id: &'static str,
    make: impl FnOnce() -> (M, E),
) -> Arc<Driver<M, E>> {
    let started = node.extension(|| {
        let (machine, effects) = make();
        let driver = Driver::new(node, format!("starlings.{id}"), 1, machine, effects);
        Started { driver, once: Once::new() }
    });
    started.once.call_once(|| start(node, id, Arc::clone(&started.driver)));
    Arc::clone(&started.driver)
}

/// Returns the driver of a service, if the node has used it.
pub(crate) fn find<M: Machine, E: Effects<M>>(node: &Node) -> Option<Arc<Driver<M, E>>> {
    node.find_extension::<Started<M, E>>().map(|started| Arc::clone(&started.driver))
}

fn start<M: Machine, E: Effects<M>>(node: &Node, id: &'static str, driver: Arc<Driver<M, E>>) {
    // The caller may be a thread outside of the runtime.
    let _runtime = node.platform().runtime().enter();
    crate::reports::add(node);
    // Opening before the server runs tells the machine of its peers at once, so that the first event is queued for them.
    open_service(node, &(Arc::clone(&driver) as Arc<dyn Service>));
    let own = node.clone();
    let mut starting = Box::pin(async move {
        let child = Driver::child(id, move |_| Arc::clone(&driver));
        if let Err(error) = starlings_replication::start(&own, child).await
            && !own.is_closing()
        {
            starlings_runtime::report_error!(
                own,
                Problem::error("ServiceNotStarted", id, &error).lasting(Lasting::UntilRestart),
                "cannot start the service for topics or presence, so it does not reach other nodes: restart the node",
                service = id,
                %error
            );
        }
    });
    // The first poll sends the request to the supervisor. A shutdown that follows at once therefore finds the server
    // running, and waits for it to send what was published.
    if starting.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending() {
        node.task(starting);
    }
}
