//! Opens a cache that a node's builder has declared, as a step in the start of the node's own services.

use starlings_runtime::{ChildSpec, Cx, ExitReason, actor, spec};

use super::OpenCaches as _;

/// Returns a child that opens a cache, so that its later siblings start only once the cache is open.
#[must_use]
pub fn opening_child(name: &str) -> ChildSpec {
    spec::<Opener>(name.to_owned()).id(format!("open-cache/{name}")).temporary()
}

#[derive(Debug)]
struct Opener;

#[actor(built_in = true, crate = starlings_runtime, spawnable = false)]
impl Opener {
    async fn init(name: String, cx: &mut Cx<Self>) -> Result<Self, ExitReason> {
        // No peer is admitted before the node's services have started.
        cx.node().open_cache(&name).without_waiting().await?;
        // The child declines to start, so its supervisor leaves it out.
        Err(ExitReason::Normal)
    }
}
