//! A generic actor with a resource, conditional and local methods, an owned child and a stream, on another node.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use starlings::StartNodeError;
use starlings::actors::{ItemStream, Items, SendItemError, StreamError};
use starlings::prelude::*;
use starlings::supervision::StartChildError;
use tokio::sync::oneshot;

type Outcome<T = ()> = Result<T, Box<dyn std::error::Error>>;

trait Prices: Clone + Send + Sync + 'static {
    fn cents(&self, count: u32) -> u32;
}

#[derive(Clone)]
struct Flat(u32);

impl Prices for Flat {
    fn cents(&self, count: u32) -> u32 {
        self.0 * count
    }
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Receipt {
    cents: u32,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    note: Option<String>,
}

struct Journal<T>(Vec<T>);

#[actor]
impl<T: Clone> Journal<T> {
    fn init() -> Self {
        Self(Vec::new())
    }

    #[cast]
    fn write(&mut self, entry: T) {
        self.0.push(entry);
    }

    #[call]
    fn entries(&self) -> Vec<T> {
        self.0.clone()
    }
}

struct Shop<P> {
    prices: P,
    journal: Ref<Journal<u32>>,
}

#[actor(name = "shapes.shop", evolve = true)]
impl<P: Prices> Shop<P> {
    async fn init(#[local] prices: P, cx: &mut Cx<Self>) -> Result<Self, StartChildError> {
        Ok(Self { prices, journal: cx.child((), |child| child.transient()).await? })
    }

    #[cfg(any())]
    #[call]
    fn left_out(&self) -> NoSuchType {}

    #[cfg(not(any()))]
    #[call]
    fn sell(&mut self, count: u32, note: Option<String>) -> Receipt {
        let cents = self.prices.cents(count);
        self.journal.write(cents).expect("the journal has room");
        Receipt { cents, note }
    }

    #[call(stream)]
    async fn sales(&self, out: &Items<u32>) -> Result<(), SendItemError> {
        for cents in self.journal.entries().await.expect("the journal runs") {
            out.send(cents).await?;
        }
        Ok(())
    }

    #[call]
    #[local]
    fn prices(&self) -> Arc<P> {
        Arc::new(self.prices.clone())
    }
}

#[remote(name = "shapes.quote")]
fn quote(count: u32, #[local] prices: Flat) -> u32 {
    prices.cents(count)
}

struct Session;

#[actor]
impl Session {
    fn init(opened: oneshot::Sender<()>) -> Self {
        let _ = opened.send(());
        Self
    }
}

#[tokio::main]
async fn main() -> Outcome {
    let builder = |name| Node::builder(name).listen("127.0.0.1:0").cookie("example cookie");
    let host = || builder("host@localhost").spawnable::<Shop<Flat>>().function(quote);
    assert!(matches!(host().start().await, Err(StartNodeError::NotProvided(_))));
    let (host, client) = (host().provide(Flat(5)).start().await?, builder("client@localhost"));
    let client = client.start().await?;
    client.connect(host.name(), host.address().as_deref()).await?;
    assert_eq!(host.provided::<Flat>()?.0, 5);
    assert_eq!(client.on(host.name()).run(quote, 3).await?, 15);

    let shop = client.on(host.name()).spawn::<Shop<Flat>>(()).await?;
    assert_eq!(shop.sell(2, None).await?, Receipt { cents: 10, note: None });
    let mut sales: ItemStream<u32> = shop.sales().await?;
    let first: Option<Result<u32, StreamError>> = sales.next().await;
    assert_eq!((first, sales.next().await), (Some(Ok(10)), None));
    assert!(matches!(shop.prices().await, Err(CallError::BadMessage(_))));
    assert_eq!(host.pid::<Shop<Flat>>(shop.any()).prices().await?.0, 5);

    let (child, notes) = spec::<Journal<String>>(()).with_ref::<Journal<String>>(&client);
    let (opened, is_open) = oneshot::channel();
    let session = spec_once::<Session>(opened);
    Supervisor::one_for_one().child(child).child(session).start(&client).await?;
    is_open.await?;
    notes.write("open".to_owned())?;
    assert_eq!(notes.entries().await?, ["open"]);

    client.shutdown().await;
    host.shutdown().await;
    Ok(())
}
