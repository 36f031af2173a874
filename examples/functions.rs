//! Remote function calls (RPC), and calls to a named actor on many nodes at once.

use std::time::Duration;

use starlings::RunError;
use starlings::prelude::*;

/// Returns the price of a cart. The `Result` is an ordinary return value, separate from the call's own `RunError`.
#[remote(name = "example.total")]
fn total(prices: Vec<u32>, discount: u32) -> Result<u32, String> {
    let sum: u32 = prices.iter().sum();
    sum.checked_sub(discount).ok_or_else(|| format!("{discount} is more than {sum}"))
}

/// Returns the name of the node that runs it. The caller does not pass `node`: the executing node supplies it.
#[remote(name = "example.whereabouts")]
fn whereabouts(node: &Node) -> NodeId {
    node.name().clone()
}

#[remote(name = "example.slow")]
async fn slow() {
    std::future::pending::<()>().await;
}

struct Stock(u32);

#[actor(name = "example.stock")]
impl Stock {
    fn init(pieces: u32) -> Self {
        Self(pieces)
    }

    #[call]
    fn left(&self) -> u32 {
        self.0
    }
}

/// Forwards calls to the stock on another node, without waiting for the reply.
struct Desk {
    stock: Pid<Stock>,
}

#[actor(name = "example.desk")]
impl Desk {
    fn init(stock: Pid<Stock>) -> Self {
        Self { stock }
    }

    #[call]
    fn left(&self, reply: Reply<u32>) {
        reply.forward(self.stock.left());
    }
}

async fn start(name: &str) -> Result<Node, Box<dyn std::error::Error>> {
    let builder = Node::builder(name).listen("127.0.0.1:0").cookie("example cookie");
    Ok(builder.function(total).function(whereabouts).function(slow).start().await?)
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let nodes = [start("a@localhost").await?, start("b@localhost").await?];
    let [a, b] = &nodes;
    a.connect_to(b.name()).at(b.address().ok_or("b is not listening")?).await?;

    let there = a.on(b.name());
    let price = there.run(total, (vec![30, 20], 8)).await?;
    println!("{} says that it costs {price:?}", b.name());
    assert_eq!(price, Ok(42));
    assert_eq!(total::here(vec![1], 2), there.run(total, (vec![1], 2)).await?, "same result");

    let everywhere = [b.name().clone(), a.name().clone(), "c@localhost".parse()?];
    let places = a.multi_run(&everywhere, whereabouts, ()).await;
    println!("the result from each node: {places:?}");
    let no_connection = RunError::NoConnection(everywhere[2].clone());
    assert_eq!(places, [Ok(b.name().clone()), Ok(a.name().clone()), Err(no_connection)]);

    let late = there.run(slow, ()).timeout(Duration::from_millis(50)).await;
    assert_eq!(late, Err(RunError::Timeout));
    println!(
        "the caller's deadline has passed: {late:?}; it may have run: {}",
        !RunError::Timeout.is_retry_safe()
    );

    // `spawn_fn` runs a function as an actor, whose pid can be monitored and killed.
    let running = there.spawn_fn(slow, ()).await?;
    let end = a.monitor(&running);
    a.kill(&running);
    let down = end.await;
    println!("{} exited: {}", down.pid, down.reason);
    assert_eq!(down.reason, ExitReason::Killed);

    a.spawn::<Stock>(3).name("stock").await?;
    let stock = b.spawn::<Stock>(4).name("stock").await?;
    let second = Duration::from_secs(1);
    let left = a.multi_call(&everywhere, "stock", second, |stock: &Pid<Stock>| stock.left()).await;
    println!("left on each node: {left:?}");
    let no_connection = CallError::NoConnection(everywhere[2].clone());
    assert_eq!(left, [Ok(4), Ok(3), Err(no_connection)]);

    let desk = a.spawn::<Desk>(a.pid(stock.any())).await?;
    assert_eq!(desk.left().await?, 4);
    println!("the desk forwarded the call");

    for node in &nodes {
        node.shutdown().await;
    }
    Ok(())
}
