//! The load that makes senders wait while an event begins.

use starlings::actors::Actor as _;
use starlings::prelude::*;
use starlings_fixtures::DEADLINE;
use tokio::sync::oneshot;

use crate::addresses::Address;
use crate::case::{Run, Step, wait_until, within};
use crate::worker::Worker;

/// How many casts a burst has beyond the mailbox's capacity. They also fill the queue of a `Ref`.
const EXCESS_COUNT: usize = 300;

/// How many casts a remote producer sends. It is paused and resumed about six times meanwhile.
pub(crate) const PRODUCED_COUNT: usize = 6000;

/// The size of the casts that keep a connection busy.
const BULK_BYTES: usize = 48 << 10;

/// The load on the worker or on its connections.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Pressure {
    /// No load.
    None,
    /// A burst fills the worker's mailbox.
    FullMailbox,
    /// A peer refills the mailbox for a long time, and must not starve the other senders.
    RemoteProducer,
    /// Each peer sends bulk to another actor on the worker's node, and the worker's messages have mixed sizes.
    BusyConnection,
}

impl Pressure {
    /// The pressures that are combined with every event.
    pub const COMMON: &[Self] = &[Self::None, Self::FullMailbox, Self::BusyConnection];

    pub(crate) fn applies_to(self, address: Address) -> bool {
        match self {
            Self::None | Self::FullMailbox => true,
            Self::RemoteProducer => address == Address::Pid,
            Self::BusyConnection => address.node_names().len() > 1,
        }
    }
}

impl Run<'_> {
    /// Returns once the pressure has taken effect. The worker must be held.
    pub(crate) async fn apply_pressure(&mut self) -> Step {
        let home = self.nodes.home();
        match self.case.pressure {
            Pressure::None => {}
            Pressure::FullMailbox => {
                let route = self.random.pick(&self.deployment.routes);
                self.senders.burst(&route, Worker::CAPACITY + EXCESS_COUNT);
                self.until_full().await?;
            }
            Pressure::RemoteProducer => {
                let remote = self.deployment.routes.last().unwrap();
                self.senders.burst(remote, PRODUCED_COUNT);
                self.until_full().await?;
            }
            Pressure::BusyConnection => {
                let sink = home.spawn::<Sink>(()).timeout(DEADLINE).await.unwrap();
                for peer in self.nodes.peers() {
                    let (on_full, is_full) = oneshot::channel();
                    self.floods.push(peer.task(flood(peer.pid(sink.any()), on_full)));
                    within("the connection is full", is_full).await?.unwrap();
                }
            }
        }
        Ok(())
    }

    pub(crate) async fn end_floods(&mut self) {
        for flood in self.floods.drain(..) {
            flood.abort();
            assert!(flood.await.unwrap_err().is_cancelled(), "a flood has failed");
        }
    }

    async fn until_full(&self) -> Step {
        let is_full = || {
            let info = self.nodes.home().actor_info(&self.first).unwrap();
            info.mailbox_len >= info.mailbox_capacity
        };
        wait_until("the mailbox is full", is_full).await
    }
}

async fn flood(sink: Pid<Sink>, on_full: oneshot::Sender<()>) {
    let bulk = "x".repeat(BULK_BYTES);
    while sink.swallow(bulk.clone()).is_ok() {}
    on_full.send(()).unwrap();
    loop {
        sink.waiting().swallow(bulk.clone()).await.unwrap();
    }
}

struct Sink;

#[actor(name = "conservation.sink")]
impl Sink {
    fn init() -> Self {
        Self
    }

    #[cast]
    fn swallow(&self, _bulk: String) {}
}
