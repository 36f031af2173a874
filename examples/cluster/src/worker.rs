use starlings::prelude::*;
use starlings::{NameError, NamesError};

/// Runs on every node. It joins the process group, opens a replica of the cache, and serves the example's calls.
pub(crate) struct Worker;

#[actor(name = "cluster.worker")]
impl Worker {
    async fn init(cx: &mut Cx<Self>) -> Result<Self, ExitReason> {
        cx.node().groups().join("workers", &cx.pid())?;
        cx.node().open_cache("prices").await?;
        Ok(Self)
    }

    #[call]
    async fn meet(&self, peer: NodeId, address: String, cx: &mut Cx<Self>) -> Result<(), String> {
        cx.node().connect_to(&peer).at(address).await.map_err(|error| error.to_string())
    }

    /// Registers a cluster name. If the name is taken, waits until its owner exits.
    #[call]
    async fn claim(&self, name: String, cx: &mut Cx<Self>) -> Result<(), String> {
        loop {
            match cx.node().names().claim(&name, &cx.pid()).await {
                Err(NamesError::Refused(NameError::Taken { owner })) => {
                    cx.node().monitor(&owner).await;
                }
                outcome => return outcome.map_err(|error| error.to_string()),
            }
        }
    }

    #[call]
    fn set(&self, key: String, price: u32, cx: &mut Cx<Self>) -> bool {
        cx.node().cache("prices").and_then(|cache| cache.put(&key, &price)).is_ok()
    }

    #[call]
    fn read(&self, key: String, cx: &mut Cx<Self>) -> Option<u32> {
        cx.node().cache("prices").ok()?.get(&key).ok()?
    }

    /// Never replies, to show what happens to calls that are in flight when their node dies.
    #[call]
    async fn ponder(&self) {
        std::future::pending::<()>().await;
    }
}
