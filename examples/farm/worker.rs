//! What the coordinator and the hosts share: the worker, and the interface of the engine that it uses.

use std::ops::Range;
use std::sync::Arc;

use starlings::actors::Items;
use starlings::prelude::*;

pub(crate) const COOKIE: &str = "an example secret";

/// Only the hosts implement this.
pub(crate) trait Engine: Send + Sync {
    fn render(&self, frame: u32) -> std::io::Result<String>;
}

pub(crate) struct Worker(Arc<dyn Engine>);

#[actor(name = "farm.worker", thread = true)]
impl Worker {
    fn init(#[local] engine: Arc<dyn Engine>) -> Self {
        Self(engine)
    }

    /// Ends at the first error of the engine, or when the caller drops the stream.
    #[call(stream)]
    async fn render(&self, frames: Range<u32>, out: &Items<String>) -> anyhow::Result<()> {
        for frame in frames {
            out.send(self.0.render(frame)?).await?;
        }
        Ok(())
    }
}
