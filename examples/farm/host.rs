//! A machine of the render farm, which renders two frames at a time. Usage: `farm_host NAME ADDRESS`.

mod actors;

use std::sync::Arc;
use std::time::Duration;

use actors::{COOKIE, Engine, Frame};
use starlings::prelude::*;

struct Gpu(String);

impl Engine for Gpu {
    #[expect(clippy::disallowed_methods, reason = "rendering blocks its thread")]
    fn render(&self, frame: u32) -> std::io::Result<String> {
        std::thread::sleep(Duration::from_millis(100));
        Ok(format!("frame {frame} from {}", self.0))
    }
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let [_, name, address] = &std::env::args().collect::<Vec<_>>()[..] else {
        anyhow::bail!("usage: farm_host NAME ADDRESS");
    };
    let builder = Node::builder(name).listen(address).cookie(COOKIE).spawnable_up_to::<Frame>(2);
    let node = builder.provide::<Arc<dyn Engine>>(Arc::new(Gpu(name.clone()))).start().await?;
    println!("listening on {}", node.address().unwrap_or_default());

    // After Ctrl-C, the host takes no more frames, and finishes those that it has.
    tokio::signal::ctrl_c().await?;
    node.evacuate_children().await;
    starlings::until(Duration::from_secs(60), async || node.placed_children().is_empty()).await?;
    node.shutdown().await;
    Ok(())
}
