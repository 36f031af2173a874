//! The routers' answers to the kernel.

use crate::node::Node;
use crate::node::ports::RoutingPort;
use crate::pid::AnyPid;
use crate::remote::peer::Peer;
use crate::routing::address::Routing;
use crate::routing::reservation::ChildAddress;

pub(crate) struct Routers;

impl RoutingPort for Routers {
    fn has_queued_casts(&self, node: &Node) -> bool {
        node.any_router(&|router| {
            router.deliverable() > 0 || (router.queued() > 0 && router.is_supervised())
        })
    }

    fn is_routing_to(&self, node: &Node, is_wanted: &dyn Fn(u64) -> bool) -> bool {
        let Some(routing) = node.find_extension::<Routing>() else { return false };
        let is_wanted = |pid: &AnyPid| pid.is_local() && is_wanted(pid.serial());
        routing.driven_local_routers().iter().any(|router| {
            if let Some(pool) = router.pool() {
                return pool.peek(router, &is_wanted).is_some();
            }
            let location = router.context.locator.locate_now(&router.key);
            location.is_some_and(|found| is_wanted(&found.pid))
        })
    }

    fn release_names(&self, node: &Node, peer: &Peer) {
        for name in peer.reserved_names.take_all() {
            ChildAddress::LocalName(name).wake_routers(node);
        }
    }
}
