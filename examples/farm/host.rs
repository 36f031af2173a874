//! A machine of the render farm, on which the coordinator spawns workers. Usage: `farm_host NAME ADDRESS`.

mod worker;

use std::sync::Arc;
use std::time::Duration;

use starlings::prelude::*;
use worker::{COOKIE, Engine, Worker};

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
    let builder = Node::builder(name).listen(address).cookie(COOKIE).spawnable::<Worker>();
    let node = builder.provide::<Arc<dyn Engine>>(Arc::new(Gpu(name.clone()))).start().await?;
    println!("listening on {}", node.address().unwrap_or_default());
    std::future::pending().await
}
