//! One of three nodes that `tests/databases/upgrade.rs` upgrades: `ledger-node NUMBER HOST STORE`, where the store is a folder or
//! a Postgres URL. `.ci/upgrade` also builds this file against the previous release.
//!
//! Each number is entered in a ledger by a call, a reminder or a job, or in an account by a durable send, or it names a kept key.
//! The node reads the commands `load FIRST` and `list`, and shuts down at the end of its input. It prints `accepted N`, and
//! `found N` for each entry that it lists and each kept key that starts.

use std::collections::BTreeSet;
use std::error::Error;
use std::path::Path;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use starlings::prelude::*;
use starlings_jobs::prelude::*;
use starlings_postgres::Postgres;
use tokio::io::{AsyncBufReadExt as _, BufReader};

type Failure = Box<dyn Error + Send + Sync>;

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

#[derive(Default, Serialize, Deserialize)]
struct Account(BTreeSet<u64>);

#[actor(name = "test.account", durable = true)]
impl Account {
    #[call]
    fn transfer(&mut self, to: Ref<Self>, number: u64, cx: &mut Cx<Self>) {
        cx.send(&to).deposit(number);
    }

    #[call]
    fn deposit(&mut self, number: u64) {
        self.0.insert(number);
    }

    #[call]
    fn deposits(&self) -> BTreeSet<u64> {
        self.0.clone()
    }
}

fn account(node: &Node, number: u64) -> Ref<Account> {
    node.keyed("accounts").get((number % LEDGERS).to_string())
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
            let (from, to) = (account(node, number), account(node, number + 1));
            let request_id = number.to_string();
            from.transfer(to, number).idempotency_key(request_id.as_str()).await?;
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

async fn start(number: u16, host: &str, store: &str) -> Result<Node, Failure> {
    let name = |number: u16| format!("n{number}@test");
    let address = |number: u16| format!("{host}:{}", 4000 + number);
    let builder = Node::builder(&name(number)).cookie("the cookie of the ledgers");
    let mut builder = builder.port_mapper(None).listen(address(number));
    for peer in (0..3).filter(|peer| *peer != number) {
        builder = builder.keep_connected(name(peer), address(peer));
    }
    if store.starts_with("postgres:") {
        let postgres = Postgres::new(store)?;
        postgres.migrate().await?;
        builder = builder.store(postgres.clone()).jobs_in(postgres);
    } else {
        let file = Path::new(store).join(name(number));
        builder = builder.tables(TablesConfig::voters((0..3).map(name)).stored_in(file));
    }
    let node = builder.start().await?;
    node.ready().await;
    node.tables().ready().await?;
    Supervisor::one_for_one()
        .child(Queue::new("entries").into_child())
        .child(Reminders::new().deliver(|ledger: Ref<Ledger>, it| ledger.due(it)).into_child())
        .child(Keyed::<Ledger>::by(|key| key).into_child("ledgers"))
        .child(Keyed::<Account>::default().into_child("accounts"))
        .child(Worker::of("entries").job(enter).into_child())
        .start(&node)
        .await?;
    Ok(node)
}

#[tokio::main(worker_threads = 2)]
async fn main() -> Result<(), Failure> {
    let args: Vec<_> = std::env::args().skip(1).collect();
    let [number, host, store] = &args[..] else { return Err("bad usage".into()) };
    let node = start(number.parse()?, host, store).await?;
    let mut commands = BufReader::new(tokio::io::stdin()).lines();
    while let Some(command) = commands.next_line().await? {
        if let Some(first) = command.strip_prefix("load ") {
            let first: u64 = first.parse()?;
            for client in 0..CLIENTS {
                tokio::spawn(load(node.clone(), first + client));
            }
            continue;
        }
        for key in 0..LEDGERS {
            let entries = ledger(&node, key).entries().await.unwrap_or_default();
            let deposits = account(&node, key).deposits().await.unwrap_or_default();
            for number in entries.union(&deposits) {
                println!("found {number}");
            }
        }
    }
    node.shutdown().await;
    Ok(())
}
