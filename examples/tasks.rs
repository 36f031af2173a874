//! Background tasks: an actor keeps handling messages while its tasks compute, block or fail, and is notified once of
//! each outcome.

use std::collections::BTreeMap;
use std::time::Duration;

use starlings::prelude::*;
use starlings::{TaskDone, TaskRef};

/// Counts the primes below a number in a background task, and replies to the caller when the task is done.
struct Primes {
    asked: BTreeMap<TaskRef, Reply<Result<usize, String>>>,
}

#[actor]
impl Primes {
    fn init() -> Self {
        Self { asked: BTreeMap::new() }
    }

    /// Stores the reply handle and returns, so that the actor does not wait for the task.
    #[call]
    fn below(&mut self, n: usize, reply: Reply<Result<usize, String>>, cx: &mut Cx<Self>) {
        let task = cx.task_blocking(move || {
            assert!(n > 1, "there are none below 2");
            (2..n).filter(|n| (2..*n).take_while(|d| d * d <= *n).all(|d| n % d != 0)).count()
        });
        self.asked.insert(task, reply);
    }

    /// Starts a task that would never finish, and cancels it.
    #[call]
    fn give_up(&mut self, cx: &mut Cx<Self>) -> bool {
        let task = cx.task(std::future::pending::<usize>());
        cx.cancel_task(task)
    }

    #[call]
    fn under_way(&self) -> usize {
        self.asked.len()
    }

    #[info]
    fn done(&mut self, done: TaskDone<usize>) {
        if let Some(reply) = self.asked.remove(&done.task) {
            reply.send(done.result.map_err(|reason| reason.to_string()));
        }
    }
}

/// Runs on its own thread, so its handlers may block. When its mailbox is full, the oldest message is dropped.
struct Printer(Vec<String>);

#[actor(thread = true, capacity = 2, overflow = DropOldest)]
impl Printer {
    fn init() -> Self {
        Self(Vec::new())
    }
    #[cast]
    fn print(&mut self, line: String) {
        self.0.push(line);
    }
    #[call]
    fn block(&mut self, until: std::sync::mpsc::Receiver<()>) -> bool {
        until.recv_timeout(Duration::from_secs(10)).is_ok()
    }
    #[call]
    fn printed(&self) -> Vec<String> {
        self.0.clone()
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let node = Node::builder("a@localhost").start().await?;
    let primes = node.spawn::<Primes>(()).await?;

    let questions = [100_000, 10, 1].map(|n| primes.below(n).send());
    println!("the actor still replies: {} tasks are running", primes.under_way().await?);
    for answer in questions {
        match answer.await? {
            Ok(count) => println!("{count} primes"),
            Err(why) => println!("the task failed: {why}"),
        }
    }
    assert_eq!(primes.under_way().await?, 0);
    assert!(primes.give_up().await?);

    // The printer blocks only its own thread.
    let printer = node.spawn::<Printer>(()).await?;
    let (unblock, until) = std::sync::mpsc::channel();
    let blocked = printer.block(until).send();
    while node.actor_info(printer.any()).is_some_and(|info| info.handled == 0) {
        tokio::task::yield_now().await;
    }
    for line in ["one", "two", "three", "four"] {
        printer.print(line.to_owned())?;
    }
    unblock.send(())?;
    assert!(blocked.await?);
    println!(
        "printed: {:?}; messages dropped: {}",
        printer.printed().await?,
        node.counters().read().overflows
    );
    assert_eq!(printer.printed().await?, ["three", "four"]);
    node.shutdown().await;
    Ok(())
}
