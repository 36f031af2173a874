//! A service in two builds. The later build adds a field, two messages and an enum variant.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;
use starlings::actors::AnyPid;
use starlings::pipe::MemoryNetwork;
use starlings::prelude::*;
use starlings::until;
use starlings_fixtures::DEADLINE;
use starlings_replication::internal::proto::batch::{Batch, Message, Need, encode};
use starlings_replication::internal::proto::facts::{Changed, Facts};
use starlings_replication::internal::proto::{Input, Machine, Output};
use starlings_replication::{Driver, Effects, Service, cast, child};
use starlings_runtime::NodeInstance;

const SHOP: &str = "test.shop";

/// A message of both builds: a number, to which the later build adds a name.
const GREETING: u32 = 3;
/// A message that only the later build sends.
const HINT: u32 = 4;
const ORDER: u32 = 5;

/// A price in the earlier build.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, serde::Deserialize)]
enum Price {
    Fixed(u32),
}

/// A price in the later build.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, serde::Deserialize)]
enum LaterPrice {
    Fixed(u32),
    Between(u32, u32),
}

/// Reads the messages of a build; `None` if it does not know one.
type Read = fn(&Message<'_>) -> Option<String>;

fn read(message: &Message<'_>) -> Option<String> {
    let (number, _) = message.read::<u32>().filter(|_| message.number == GREETING)?;
    Some(format!("greeting {number}"))
}

fn read_later(message: &Message<'_>) -> Option<String> {
    let (number, rest) = message.read::<u32>()?;
    match message.number {
        GREETING if rest.is_empty() => Some(format!("greeting {number} of nobody")),
        GREETING => message.read::<(u32, String)>().map(|((_, name), _)| format!("of {name}")),
        HINT | ORDER => Some(format!("order {number}")),
        _ => None,
    }
}

/// The state machine of either build.
#[derive(Debug)]
struct Shop<P> {
    prices: Facts<String, P>,
    /// The prices of the other node.
    known: BTreeMap<String, P>,
    heard: Vec<String>,
    read: Read,
}

impl<P> Machine for Shop<P>
where
    P: Clone + PartialEq + Serialize + DeserializeOwned + Debug + Send + 'static,
{
    type Event = ();

    fn handle(&mut self, now: Duration, input: Input<'_>, outbox: &mut Vec<Output<()>>) {
        let mut inner = Vec::new();
        if !self.prices.handle(now, &input, &mut inner)
            && let Input::Received { from, message } = &input
        {
            match (self.read)(message) {
                Some(heard) => self.heard.push(heard),
                None => outbox.extend(Output::unknown(from, message)),
            }
        }
        for output in inner {
            match output.event() {
                Ok(Changed { key, value: Some(price), .. }) => drop(self.known.insert(key, price)),
                Ok(Changed { key, value: None, .. }) => drop(self.known.remove(&key)),
                Err(other) => outbox.push(other),
            }
        }
    }

    fn deadline(&self) -> Option<Duration> {
        self.prices.deadline()
    }

    fn lacks(&self, peer: &NodeInstance) -> bool {
        self.prices.lacks(peer)
    }
}

#[derive(Debug)]
struct Quiet;

impl<M: Machine> Effects<M> for Quiet {
    fn on_event(&self, _: &Node, _: &mut M, _: M::Event) {}
}

type Running<P> = Arc<Driver<Shop<P>, Quiet>>;

/// A node that runs a build of the service.
async fn start<P>(network: &MemoryNetwork, name: &str, read: Read) -> (Node, Running<P>)
where
    Shop<P>: Machine,
    P: PartialEq + Serialize + DeserializeOwned,
{
    let builder = Node::builder(&format!("{name}@localhost")).cookie("builds");
    let builder = builder.pipe(network.pipe(name)).listen(format!("memory:{name}"));
    let node = builder.start().await.unwrap();
    let home = node.bind(&AnyPid::unbound(node.instance().clone(), 0));
    let (known, heard) = Default::default();
    let shop = Shop { prices: Facts::new(home), known, heard, read };
    let shop = Driver::new(&node, SHOP.to_owned(), 1, shop, Quiet);
    let service = Arc::clone(&shop);
    let server = child("shop", move |_| Arc::clone(&service) as Arc<dyn Service>);
    node.spawn::<Supervisor>(Supervisor::one_for_one().child(server)).await.unwrap();
    (node, shop)
}

fn set<P>(shop: &Running<P>, prices: &[(&str, P)])
where
    Shop<P>: Machine,
    P: Clone + PartialEq + Serialize + DeserializeOwned,
{
    shop.apply(|shop, _, _| {
        for (key, price) in prices {
            shop.prices.put((*key).to_owned(), Some(price.clone())).unwrap();
        }
    });
}

/// Waits until a node knows these prices of the other one, and has heard these messages.
async fn knows<P>(shop: &Running<P>, prices: &[(&str, P)], heard: &[&str])
where
    Shop<P>: Machine,
    P: Clone + PartialEq + Debug,
{
    let prices = prices.iter().map(|(key, price)| ((*key).to_owned(), price.clone())).collect();
    let is_so = |shop: &Shop<P>| shop.known == prices && shop.heard == heard;
    let came = until(DEADLINE, async || shop.read(is_so)).await;
    shop.read(|shop| assert!(came.is_ok(), "expected {prices:?} and {heard:?} in {shop:?}"));
}

/// Captures the log output.
#[derive(Clone, Default)]
struct Log(Arc<Mutex<Vec<u8>>>);

impl io::Write for Log {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().unwrap().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Log {
    /// Returns the service's log lines about this peer.
    fn about(&self, peer: &Node) -> Vec<String> {
        let text = String::from_utf8(self.0.lock().unwrap().clone()).unwrap();
        let words = [format!("service={SHOP:?}"), format!("peer={}", peer.name())];
        let lines = text.lines().filter(|line| words.iter().all(|word| line.contains(word)));
        lines.map(ToOwned::to_owned).collect()
    }
}

/// Goal: a cluster can be upgraded node by node, even to a build whose services send additional data.
// promise: node.builds: Names, groups and the mesh work between this release and later ones. A node skips data that it
// does not understand.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_build_that_says_more_works_with_the_one_before() {
    let log = Log::default();
    let writer = log.clone();
    let subscriber = tracing_subscriber::fmt().with_ansi(false).with_writer(move || writer.clone());
    subscriber.init();
    let network = MemoryNetwork::default();
    let (before, old) = start::<Price>(&network, "before", read).await;
    let (after, new) = start::<LaterPrice>(&network, "after", read_later).await;
    set(&old, &[("tea", Price::Fixed(3))]);
    set(&new, &[("milk", LaterPrice::Fixed(1)), ("cake", LaterPrice::Between(4, 5))]);
    set(&new, &[("coffee", LaterPrice::Fixed(2))]);
    before.connect(after.name(), after.address().as_deref()).await.unwrap();
    knows(&new, &[("tea", LaterPrice::Fixed(3))], &[]).await;
    knows(&old, &[("coffee", Price::Fixed(2)), ("milk", Price::Fixed(1))], &[]).await;
    // The earlier build cannot decode the new price of coffee, and must drop the outdated one.
    set(&new, &[("coffee", LaterPrice::Between(2, 3)), ("juice", LaterPrice::Fixed(4))]);
    knows(&old, &[("juice", Price::Fixed(4)), ("milk", Price::Fixed(1))], &[]).await;

    let tell = |from: &Node, to: &Node, bytes| cast(from, to.name(), SHOP, bytes).unwrap();
    tell(&before, &after, Batch::of(GREETING, Need::Required, &1_u32));
    let mut all = Batch::default();
    all.push(HINT, Need::Optional, &[1]);
    all.push(GREETING, Need::Required, &encode(&(2_u32, "Ada")));
    tell(&after, &before, all.into_bytes());
    for number in [3_u32, 4] {
        tell(&after, &before, Batch::of(ORDER, Need::Required, &number));
        tell(&after, &before, Batch::of(GREETING, Need::Required, &(number, "Ada")));
    }
    knows(&new, &[("tea", LaterPrice::Fixed(3))], &["greeting 1 of nobody"]).await;
    let prices = [("juice", Price::Fixed(4)), ("milk", Price::Fixed(1))];
    knows(&old, &prices, &["greeting 2", "greeting 3", "greeting 4"]).await;

    until(DEADLINE, async || !log.about(&before).is_empty()).await.unwrap();
    let [refused] = &log.about(&before)[..] else { panic!("{:?}", log.about(&before)) };
    assert!(refused.contains("WARN") && refused.contains(&format!("number={ORDER}")), "{refused}");
    let [left_out, unknown] = &log.about(&after)[..] else { panic!("{:?}", log.about(&after)) };
    assert!(left_out.contains("were ignored"), "{left_out}");
    assert!(unknown.contains(&format!("number={ORDER}")), "{unknown}");
}
