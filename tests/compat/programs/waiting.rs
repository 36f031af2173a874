//! Casts that wait for room, beside a program's own methods that are named `waiting`, and a spawn without a wait.

use std::time::Duration;

use starlings::actors::WaitingCast;
use starlings::prelude::*;

struct Counter(u32);

#[actor(name = "compat.counter", capacity = 1)]
impl Counter {
    fn init() -> Self {
        Self(0)
    }

    #[cast]
    fn add(&mut self, k: u32) {
        self.0 += k;
    }
}

fn by_ref(counter: &Ref<Counter>) -> WaitingCast<'_, Counter> {
    counter.waiting().add(1)
}

struct Line(u32);

#[actor(name = "compat.line")]
impl Line {
    fn init() -> Self {
        Self(0)
    }

    #[cast]
    fn join(&mut self) {
        self.0 += 1;
    }

    #[call]
    fn waiting(&self) -> u32 {
        self.0
    }
}

async fn own_by_ref(line: Ref<Line>) -> Result<u32, RefError> {
    line.waiting().await
}

mod extended {
    use super::*;

    trait Own {
        fn waiting(&self) -> bool {
            true
        }
    }

    impl Own for Pid<Counter> {}
    impl Own for Ref<Counter> {}

    fn own(pid: Pid<Counter>, by_ref: Ref<Counter>) -> bool {
        pid.waiting() && by_ref.waiting()
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let node = Node::builder("waiting@localhost").start().await?;
    let counter = node.spawn::<Counter>(()).start();
    for _ in 0..100 {
        counter.waiting().add(1).await?;
    }
    counter.waiting().add(1).timeout(Duration::from_secs(60)).await?;

    let line = node.spawn::<Line>(()).await?;
    (*line).waiting().join().await?;
    assert_eq!(line.waiting().await?, 1);
    node.shutdown().await;
    Ok(())
}
