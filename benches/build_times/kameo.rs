//! One local actor with kameo.

use kameo::prelude::*;

#[derive(Actor)]
struct Counter(i64);

struct Add(i64);

impl Message<Add> for Counter {
    type Reply = i64;

    async fn handle(&mut self, Add(amount): Add, _: &mut Context<Self, i64>) -> i64 {
        self.0 += amount;
        self.0
    }
}

#[tokio::main]
async fn main() {
    let counter = Counter::spawn(Counter(40));
    assert_eq!(counter.ask(Add(2)).await.ok(), Some(42));
}
