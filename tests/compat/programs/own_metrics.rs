//! A program's own metrics and readiness checks, with and without the runner.

use starlings::prelude::*;
use starlings_observer::Observer;
use starlings_runner::Runner;

fn add_own(observer: Observer, node: Node) -> Observer {
    let observer = observer.ready("printer", move || node.whereis("printer").is_some());
    observer.metrics("orders", || "shop_orders_total 7".to_owned())
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let runner = Runner::new("shop").without_store().configure_observer(add_own);
    let node = runner.start_on(Node::builder("shop@localhost")).await?;

    let observing = add_own(Observer::new("127.0.0.1:0"), node.clone()).start(&node).await?;
    assert!(observing.metrics().await.contains("\nshop_orders_total 7\n"));
    node.shutdown().await;
    Ok(())
}
