//! One of three nodes that `tests/databases/upgrade.rs` upgrades. `.ci/upgrade` also builds this file against the previous release.
//!
//! Each number is entered in a ledger by a call, a reminder or a job, or in an account by a durable send, or it names a kept key.
//! An account also sends the number to an archive. No node hosts archives at first, so those messages wait throughout the upgrade.
//! The node prints `found N` for each kept key that starts, and shuts down at the end of its input.
//!
//! | Command | Effect | Prints |
//! |---|---|---|
//! | `load N` | submits numbers from N on | `accepted` |
//! | `archive 0` | hosts archives | |
//! | `repeat N` | repeats a transfer with its request ID | `repeated`, after `doubled` if it has run twice |
//! | `list 0` | lists all entries | `found` or `archived`, after `misplaced` if a send was lost, doubled or overtaken |

use std::collections::BTreeSet;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use starlings::prelude::*;
use starlings_jobs::prelude::*;
use starlings_processes::trio::{self, Failure};
use tokio::io::{AsyncBufReadExt as _, BufReader};

const LEDGERS: u64 = 31;
const CLIENTS: u64 = 5;

/// Long enough for reminders and jobs to be waiting at each restart.
const DELAY: Duration = Duration::from_secs(3);

struct Ledger(BTreeSet<u64>);

#[actor(name = "test.ledger")]
impl Ledger {
    async fn init(key: String, cx: &mut Cx<Self>) -> Result<Self, TableError> {
        if let Some(number) = key.strip_prefix("kept-") {
            println!("found {number}");
        }
        Ok(Self(cx.saved().await?.unwrap_or_default()))
    }

    #[call]
    fn enter(&mut self, number: u64, cx: &mut Cx<Self>) -> Result<(), TableError> {
        self.0.insert(number);
        cx.persist(&self.0)
    }

    #[call]
    async fn enter_later(&self, number: u64, cx: &mut Cx<Self>) -> Result<(), TableError> {
        cx.remind(&number.to_string(), DELAY, &number).await?;
        Ok(())
    }

    #[call]
    fn due(&mut self, reminder: Reminder, cx: &mut Cx<Self>) -> Result<(), TableError> {
        self.enter(reminder.read()?, cx)
    }

    #[call]
    fn entries(&self) -> BTreeSet<u64> {
        self.0.clone()
    }
}

fn ledger(node: &Node, number: u64) -> Ref<Ledger> {
    node.keyed("ledgers").get((number % LEDGERS).to_string())
}

/// Each account and each archive has one sender.
#[derive(Default, Serialize, Deserialize)]
struct Account {
    sent: Vec<u64>,
    deposits: Vec<Deposit>,
}

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
struct Deposit {
    number: u64,
    /// How many the sender has sent before.
    index: usize,
}

#[actor(name = "test.account", durable = Strict, idempotency_secs = 3600)]
impl Account {
    /// Returns whether this is the first run for the number.
    #[call]
    fn transfer(&mut self, to: Ref<Self>, number: u64, cx: &mut Cx<Self>) -> bool {
        let is_first = !self.sent.contains(&number);
        let deposit = Deposit { number, index: self.sent.len() };
        let archive = account(cx.node(), "archives", number);
        self.sent.push(number);
        cx.send(&to).deposit(deposit);
        cx.send(&archive).deposit(deposit);
        is_first
    }

    #[call]
    fn deposit(&mut self, deposit: Deposit) {
        self.deposits.push(deposit);
    }

    #[call]
    fn deposits(&self) -> Vec<Deposit> {
        self.deposits.clone()
    }
}

fn account(node: &Node, kind: &str, number: u64) -> Ref<Account> {
    node.keyed(kind).get((number % LEDGERS).to_string())
}

#[remote(name = "test.enter")]
async fn enter(_job: Job, number: u64, node: &Node) -> Result<(), String> {
    let answer = ledger(node, number).enter(number).await;
    answer.map_err(|error| error.to_string())?.map_err(|error| error.to_string())
}

async fn submit(node: &Node, number: u64) -> Result<(), Failure> {
    match number % CLIENTS {
        0 => ledger(node, number).enter(number).await??,
        1 => ledger(node, number).enter_later(number).await??,
        2 => drop(node.queue("entries").add(enter, number).after(DELAY).await?),
        3 => {
            let (from, to) =
                (account(node, "accounts", number), account(node, "accounts", number + 1));
            let request_id = number.to_string();
            if !from.transfer(to, number).idempotency_key(request_id.as_str()).await? {
                println!("doubled {number}");
            }
        }
        _ => node.keyed::<Ledger>("ledgers").keep(&format!("kept-{number}")).await?,
    }
    Ok(())
}

async fn load(node: Node, first: u64) {
    for number in (0..).map(|round| first + round * CLIENTS) {
        match submit(&node, number).await {
            Ok(()) => println!("accepted {number}"),
            Err(error) => eprintln!("{} could not submit {number}: {error}", node.name()),
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

async fn repeat(node: &Node, number: u64) {
    while let Err(error) = submit(node, number).await {
        eprintln!("{} could not repeat {number}: {error}", node.name());
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    println!("repeated {number}");
}

async fn list(node: &Node) {
    for key in 0..LEDGERS {
        for number in ledger(node, key).entries().await.unwrap_or_default() {
            println!("found {number}");
        }
        for (kind, word) in [("accounts", "found"), ("archives", "archived")] {
            let deposits = account(node, kind, key).deposits().await.unwrap_or_default();
            for (index, deposit) in deposits.iter().enumerate() {
                if deposit.index != index {
                    println!("misplaced {}", deposit.number);
                }
                println!("{word} {}", deposit.number);
            }
        }
    }
}

#[tokio::main(worker_threads = 2)]
async fn main() -> Result<(), Failure> {
    let node = trio::start().await?;
    Supervisor::one_for_one()
        .child(Queue::new("entries").into_child())
        .child(Reminders::new().deliver(|ledger: Ref<Ledger>, it| ledger.due(it)).into_child())
        .child(Keyed::<Ledger>::by(|key| key).into_child("ledgers"))
        .child(Keyed::<Account>::default().into_child("accounts"))
        .child(Worker::of("entries").job(enter).into_child())
        .start(&node)
        .await?;

    let mut commands = BufReader::new(tokio::io::stdin()).lines();
    while let Some(command) = commands.next_line().await? {
        let (word, number) = command.split_once(' ').ok_or("a command must have a number")?;
        let number: u64 = number.parse()?;
        match word {
            "load" => {
                for client in 0..CLIENTS {
                    tokio::spawn(load(node.clone(), number + client));
                }
            }
            "archive" => {
                let archives = Keyed::<Account>::default().into_child("archives");
                Supervisor::one_for_one().child(archives).start(&node).await?;
            }
            "repeat" => repeat(&node, number).await,
            "list" => list(&node).await,
            _ => return Err(format!("unknown command `{word}`").into()),
        }
    }
    node.shutdown().await;
    Ok(())
}
