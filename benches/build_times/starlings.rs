//! One local actor with Starlings.

use starlings::prelude::*;

struct Counter(i64);

#[actor]
impl Counter {
    fn init(start: i64) -> Self {
        Self(start)
    }

    #[call]
    fn add(&mut self, amount: i64) -> i64 {
        self.0 += amount;
        self.0
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let node = Node::builder("hello@localhost").start().await?;
    let counter = node.spawn::<Counter>(40).await?;
    assert_eq!(counter.add(2).await?, 42);
    Ok(())
}
