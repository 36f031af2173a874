//! A shop with an observer: `observed-node NAME [PEER ADDRESS]..`. It prints its address and the URL of its page. Tests
//! inject faults through its custom `make` command.

use std::error::Error;
use std::time::Duration;

use starlings::commands::Commands;
use starlings::inspection::Reports;
use starlings::prelude::*;
use starlings_jobs::prelude::*;
use starlings_observer::Observer;
use starlings_processes::shop::{COOKIE, Clerk, ClerkMethods as _};

type Failure = Box<dyn Error + Send + Sync>;

/// The number of worker threads.
const THREADS: usize = 2;

struct Prices;

#[actor(name = "shop.prices")]
impl Prices {
    fn init() -> Self {
        Self
    }

    #[call]
    fn get(&self, currency: String, amounts: Vec<u32>) -> Option<f64> {
        (currency == "EUR").then(|| 1.5 * f64::from(amounts.iter().sum::<u32>()))
    }

    #[call]
    async fn ask(
        &self,
        clerk: Pid<Clerk>,
        from: starlings::by_hand::Origin,
    ) -> (Pid<Clerk>, bool, String) {
        let from = from.instance().map(|it| it.node.to_string()).unwrap_or_default();
        (clerk.clone(), clerk.begun().await.is_ok(), from)
    }

    #[cast]
    async fn work(&self, ms: u64) {
        tokio::time::sleep(Duration::from_millis(ms)).await;
    }

    #[cast]
    fn fail(&self, why: String) -> Result<(), String> {
        Err(why)
    }
}

struct Ticker;

#[actor(name = "shop.ticker", capacity = 16, overflow = DropOldest)]
impl Ticker {
    fn init() -> Self {
        Self
    }

    #[cast]
    async fn tick(&self) {
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}

/// The connection of a client that keeps it busy with events. It has the client's cluster name.
struct Connection;

#[derive(Debug)]
struct Line;

#[actor(name = "shop.connection")]
impl Connection {
    fn init(client: String, cx: &mut Cx<Self>) -> Result<Self> {
        cx.node().names().claim(&client, &cx.pid()).without_waiting()?;
        cx.send_every(Duration::from_millis(1), || Line);
        Ok(Self)
    }

    #[info]
    async fn receive(&self, _line: Line) {
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
}

struct Cart;

#[actor(name = "shop.cart")]
impl Cart {
    fn init() -> Self {
        Self
    }
}

#[derive(Default, serde::Serialize, serde::Deserialize)]
struct Till;

#[actor(name = "shop.till", durable = Strict)]
impl Till {
    #[call]
    fn pay(&self, to: Ref<Self>, error: String, cx: &mut Cx<Self>) {
        cx.send(&to).book(error);
    }

    #[cast]
    fn book(&self, error: String) -> Result<(), String> {
        Err(error)
    }
}

/// Fails with this text in its first attempt.
#[remote(name = "shop.mail")]
fn mail(job: Job, error: String) -> Result<(), String> {
    if job.attempt() == 1 { Err(error) } else { Ok(()) }
}

#[tokio::main(worker_threads = 2)]
async fn main() -> Result<(), Failure> {
    let args: Vec<_> = std::env::args().skip(1).collect();
    let (name, peers) = args.split_first().ok_or("no name")?;
    let mut builder = Node::builder(name).cookie(COOKIE).listen("127.0.0.1:0").port_mapper(None);
    for [peer, address] in peers.as_chunks().0 {
        builder = builder.keep_connected(peer, address);
    }
    if std::env::var_os("OBSERVED_TABLES").is_some() {
        builder = builder.tables(TablesConfig::voters([name]).in_memory());
    }
    let misses = if std::env::var_os("OBSERVED_IMPATIENT").is_some() { 8 } else { 60 };
    let node = builder.heartbeat(Duration::from_secs(1), misses).start().await?;
    node.ready().await;
    let carts = (0..12).map(|at| spec::<Cart>(()).id(format!("cart-{at}")));
    let carts =
        carts.fold(Supervisor::one_for_one(), starlings::supervision::SupervisorSpec::child);
    let shop = Supervisor::one_for_one().name("shop").intensity(1000, Duration::from_secs(1));
    shop.child(spec::<Prices>(()).id("prices").name("prices"))
        .child(spec::<Ticker>(()).id("ticker").name("ticker"))
        .child(spec::<Clerk>(()).id("clerk").name("clerk").group("clerks"))
        .child(spec::<Clerk>(()).id("head").cluster_name("head"))
        .child(carts.into_child("carts"))
        .start(&node)
        .await?;
    Reports::of(&node).add_blocking("orders", &["order", "cents"], |_, rows| {
        rows.push(["A-1".into(), 1250_u64.into()]);
    });
    let commands = Commands::new().actor::<Prices>().add("make", "FAULT ..", "makes a fault", make);
    commands.allow(|peer, _| peer.as_str() != "guest@localhost").serve(&node).await?;
    let observer = Observer::new("127.0.0.1:0").live_within(Duration::from_secs(2));
    let url = observer.start(&node).await?.url();
    println!("{} {url}", node.address().ok_or("no address")?);
    // Run until the test closes stdin.
    tokio::task::spawn_blocking(|| std::io::stdin().lines().count()).await?;
    Ok(())
}

async fn make(node: Node, words: Vec<String>) -> Result<bool, Failure> {
    let here = node.on(node.name());
    match &words.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        ["backlog", count] => {
            let prices = here.named::<Prices>("prices").await?;
            (0..count.parse()?).try_for_each(|_: u32| prices.work(50))?;
        }
        ["drops"] => {
            let ticker = here.named::<Ticker>("ticker").await?;
            (0..1000).try_for_each(|_| ticker.tick())?;
        }
        ["block", ms] => (0..THREADS).try_for_each(|_| ms.parse().map(block))?,
        ["cache", count] => {
            let cache = node.open_cache("photos").await?;
            (0..count.parse()?)
                .try_for_each(|key: u32| cache.put(&key.to_string(), &"x".repeat(10_000)))?;
        }
        ["flood", peer] => {
            let prices = node.on(&peer.parse()?).named::<Prices>("prices").await?;
            tokio::spawn(async move {
                while prices.cast_wait(PricesMessage::Work { ms: 60_000 }).await.is_ok() {}
            });
        }
        ["load", peer, each] => {
            let clerk = node.on(&peer.parse()?).named::<Clerk>("clerk").await?;
            let (each, mut turns) =
                (each.parse()?, tokio::time::interval(Duration::from_millis(50)));
            tokio::spawn(async move {
                while (0..each).all(|_: u32| clerk.note().is_ok()) {
                    turns.tick().await;
                }
            });
        }
        ["crowd", count] => {
            for _ in 0..count.parse::<u32>()? {
                node.spawn::<Cart>(()).await?;
            }
        }
        ["group", name, count] => {
            for _ in 0..count.parse::<u32>()? {
                node.groups().join(name, &node.spawn::<Cart>(()).await?)?;
            }
        }
        ["name", name] => {
            node.names().claim(name, &node.spawn::<Cart>(()).await?).without_waiting()?;
        }
        ["users", prefix, count] => users(&node, prefix, count.parse()?).await?,
        ["client", name] => _ = node.spawn::<Connection>((*name).to_owned()).await?,
        ["delays", count] => {
            for _ in 0..count.parse::<u32>()? {
                let prices = node.spawn::<Prices>(()).await?;
                (0..2).try_for_each(|_| prices.work(600_000))?;
            }
        }
        ["dead_job", error] => {
            let queue = Supervisor::one_for_one().child(Queue::new("mail").into_child());
            queue.child(Worker::of("mail").job(mail).into_child()).start(&node).await?;
            node.queue("mail").add(mail, (*error).to_owned()).max_failures(1).await?;
            node.queue("mail").add(mail, String::new()).after(Duration::from_secs(3600)).await?;
        }
        ["poison", error] => poison(&node, error).await?,
        ["cut", peer] => return Ok(node.disconnect(&peer.parse()?)),
        ["panic"] => panic!("a panic requested by the test"),
        _ => return Err("no such fault".into()),
    }
    Ok(true)
}

/// Starts actors that each have a cluster name, and a group of the same name.
async fn users(node: &Node, prefix: &str, count: u32) -> Result<(), Failure> {
    for number in 0..count {
        let (name, user) = (format!("{prefix}{number}"), node.spawn::<Cart>(()).await?);
        node.names().claim(&name, &user).without_waiting()?;
        node.groups().join(&name, &user)?;
    }
    Ok(())
}

async fn poison(node: &Node, error: &str) -> Result<(), Failure> {
    let tills = Keyed::<Till>::default().into_child("tills");
    Supervisor::one_for_one().child(tills).start(node).await?;
    let sender = node.keyed::<Till>("tills").get("ann");
    for kind in ["tills", "absent"] {
        let call = sender.pay(node.keyed(kind).get("bob"), error.to_owned());
        call.idempotency_key(kind).await?;
    }
    Ok(())
}

/// Blocks one worker thread, after a delay that lets the command's reply go out.
fn block(ms: u64) {
    tokio::spawn(async move {
        tokio::time::sleep(Duration::from_secs(1)).await;
        let (_open, never) = std::sync::mpsc::sync_channel::<()>(0);
        let _ = never.recv_timeout(Duration::from_millis(ms));
    });
}
