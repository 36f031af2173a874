//! Starts a node, and connects its kernel to the layers above.

use crate::node::Node;
use crate::node::parts::NodeParts;
use crate::node::ports::Ports;
use crate::platform::Platform;
use crate::routing::port::Routers;
use crate::shutdown::port::NodeShutdown;
use crate::supervisor::port::Supervisors;

const PORTS: Ports =
    Ports { routing: &Routers, supervisors: &Supervisors, shutdown: &NodeShutdown };

impl NodeParts {
    /// Starts the node, without a transport. Its actors run on the current tokio runtime. If that runtime is dropped
    /// before the node shuts down, the actors are killed, and the node releases its resources.
    ///
    /// # Panics
    /// Panics if called outside of a tokio runtime.
    #[must_use]
    pub fn start(self) -> Node {
        self.start_on(Platform::current())
    }

    /// Like [`NodeParts::start`], on a platform that may be simulated.
    #[must_use]
    pub fn start_on(self, platform: Platform) -> Node {
        let node = self.assemble(platform, &PORTS);
        node.release_on_runtime_drop();
        node
    }
}
