//! The example `stored_carts` on 20 processes with Postgres and no voters, while processes are killed.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::process::Stdio;
use std::time::Duration;

use starlings::until;
use starlings_fixtures::DEADLINE;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, Lines};
use tokio::process::{Child, ChildStdout, Command};
use tokio::time::sleep;

use crate::servers::{PostgresServer, url};

const CUSTOMERS: u32 = 100;

struct Shop {
    process: Child,
    lines: Lines<BufReader<ChildStdout>>,
}

impl Shop {
    async fn open(number: usize, url: &str) -> Self {
        let mut command = Command::new(starlings_processes::binary::example("stored_carts"));
        command.args([&format!("stored-carts-{number}@localhost"), url]).kill_on_drop(true);
        let mut process = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let mut lines = BufReader::new(process.stdout.take().unwrap()).lines();
        assert_eq!(lines.next_line().await.unwrap().as_deref(), Some("ready"));
        Self { process, lines }
    }

    async fn ask(&mut self, line: String) -> Option<String> {
        self.process.stdin.as_mut()?.write_all(format!("{line}\n").as_bytes()).await.unwrap();
        self.lines.next_line().await.unwrap()?.strip_prefix("ok: ").map(str::to_owned)
    }
}

// promise: store.saved: A state that was acknowledged survives the loss of any number of nodes.
#[tokio::test(flavor = "multi_thread")]
async fn twenty_processes_lose_no_acknowledged_item_when_they_are_killed() {
    let Some(server) = PostgresServer::start_empty().await else { return };
    let url = url(server.address);
    let mut shops = Vec::new();
    for number in 0..20 {
        shops.push(Shop::open(number, &url).await);
    }
    let ([one, other], victims) = shops.split_first_chunk_mut().unwrap();
    let (bought, count, is_over) = (RefCell::new(BTreeSet::new()), Cell::new(0), Cell::new(false));
    let buy = async |shop: &mut Shop| {
        while !is_over.get() {
            let item = count.replace(count.get() + 1);
            if shop.ask(format!("customer{} {item}", item % CUSTOMERS)).await.is_some() {
                bought.borrow_mut().insert(item);
            }
            sleep(Duration::from_millis(1)).await;
        }
    };
    let kill = async {
        for (round, chunk) in victims.chunks_mut(6).enumerate() {
            let wanted = bought.borrow().len() + 2 * CUSTOMERS as usize;
            until(DEADLINE, async || bought.borrow().len() >= wanted).await.unwrap();
            for (index, shop) in chunk.iter_mut().enumerate() {
                shop.process.kill().await.unwrap();
                *shop = Shop::open(2 + 6 * round + index, &url).await;
            }
        }
        is_over.set(true);
    };
    tokio::join!(buy(one), buy(other), kill);

    // A process that has never seen a cart finds them all in the database.
    for mut shop in shops {
        shop.process.kill().await.unwrap();
    }
    let mut shop = Shop::open(20, &url).await;
    let mut found = Vec::new();
    for customer in 0..CUSTOMERS {
        let items = shop.ask(format!("customer{customer}")).await.unwrap();
        found.extend(items.split_terminator(", ").map(|item| item.parse::<u32>().unwrap()));
    }
    let distinct: BTreeSet<_> = found.iter().copied().collect();
    assert_eq!(distinct.len(), found.len(), "an item was added twice");
    assert_eq!(bought.borrow().difference(&distinct).collect::<Vec<_>>(), [&0; 0]);
}
